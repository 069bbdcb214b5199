import { httpDeliveryTimeoutMs } from '../../base/limits.js';
import { isAmple } from '../../base/pool-sizes.js';
import { TaskdClient } from '../../client/client.js';
import { formatConnectionString } from '../../discovery/connection-string.js';
import { parseServers } from '../../discovery/name-servers.js';
import type { AccessControl } from '../../net/rpc/access.js';
import type { Address, Credentials } from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';
import { ClusterLink } from '../../worker/cluster-link.js';
import { StandInDriver } from '../../worker/stand-in-driver.js';
import { NameServerClient } from '../operations/name-servers.js';
import type { ProviderSettings } from '../sign-in/provider-file.js';
import { SignIn } from '../sign-in/sign-in.js';
import { HttpApi } from './api.js';
import { HttpPools } from './request-memory.js';
import { heldBytesMax, loadingStandIns, runStandIns } from './stand-ins.js';

interface Protection {
  readonly access: AccessControl;
  readonly credentials: Credentials;
  /** The hash of the cluster's certificate authority. */
  readonly authority: string;
}

/**
 * Creates the HTTP API of a server. The API connects to the cluster as an ordinary client, and authenticates with the
 * HTTP caller's token.
 */
export function clusterApi(
  runtime: Runtime,
  nameServers: readonly Address[],
  protection: Protection | undefined,
  { workerSilentMs, provider }: { workerSilentMs?: number | undefined; provider?: ProviderSettings | undefined } = {},
): HttpApi {
  const serversFor = (token: string | undefined): string | readonly Address[] => {
    if (token === undefined) return nameServers;
    return formatConnectionString({ servers: nameServers, credentials: { ...protection!.credentials, token } });
  };
  const pools = new HttpPools(runtime);
  return new HttpApi({
    pools,
    access: protection?.access,
    signIn:
      protection &&
      new SignIn({
        access: protection.access,
        authority: protection.authority,
        names: new NameServerClient({ servers: nameServers, credentials: protection.credentials }),
        provider,
        logger: runtime.logger,
        clock: runtime.clock,
      }),
    connect: (token) => {
      const client = new TaskdClient({
        servers: serversFor(token),
        runtime,
        deliveryTimeoutMs: httpDeliveryTimeoutMs,
      }).workDuringUpgrade();
      client.payloads.loadedBytesMax = heldBytesMax;
      if (!isAmple(runtime)) {
        client.payloads.runsThrough = runStandIns(pools);
        client.payloads.pageBytesMax = heldBytesMax;
      }
      client.runs.signals.sender.keepsOrder = false;
      client.shardLog.via = 'HTTP API';
      return { client, names: new NameServerClient(parseServers(serversFor(token))) };
    },
    createDriver: (token, worker, profile) => {
      const { app, processors, slots, placement, steps, undoesSteps, prefetch = 0, jobSet } = profile;
      const servers = serversFor(token);
      const link = new ClusterLink(runtime, parseServers(servers), app, worker.id).workDuringUpgrade();
      link.loadPayload = loadingStandIns(link.loadPayload, pools);
      return new StandInDriver(runtime, link, {
        app,
        workerId: worker.id,
        incarnation: worker.succession ? 1 : runtime.clock.wallMs(),
        succession: worker.succession,
        lookahead: worker.lookahead,
        processors: new Map(processors.map((name) => [name, worker.processorOf(name)])),
        batches: worker.batches,
        declarations: profile.declarations ?? [],
        jobSet,
        isResuming: profile.resumes !== undefined,
        prepare: worker.preparations.prepare,
        slots,
        ...placement,
        prefetch,
        takesSteps: steps === true,
        takesMarks: undoesSteps === true,
        software: profile.software ?? '',
        mayStart: worker.mayStart,
        sessionEnded: worker.sessionEnded,
      });
    },
    ...(workerSilentMs === undefined ? {} : { workerSilentMs }),
    logger: runtime.logger,
    clock: runtime.clock,
  });
}
