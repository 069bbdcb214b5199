import { httpDeliveryTimeoutMs } from '../../base/limits.js';
import { TaskdClient } from '../../client/client.js';
import { formatConnectionString } from '../../discovery/connection-string.js';
import { parseServers } from '../../discovery/name-servers.js';
import type { AccessControl } from '../../net/rpc/access.js';
import type { Address, Credentials } from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';
import { ClusterLink } from '../../worker/cluster-link.js';
import { WorkerDriver } from '../../worker/worker-driver.js';
import { NameServerClient } from '../operations/name-servers.js';
import type { ProviderSettings } from '../sign-in/provider-file.js';
import { SignIn } from '../sign-in/sign-in.js';
import { bodyBytesMax, HttpApi } from './api.js';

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
  return new HttpApi({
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
      const client = new TaskdClient({ servers: serversFor(token), runtime, deliveryTimeoutMs: httpDeliveryTimeoutMs });
      // Limit the size of the payloads that are loaded from artifacts, here and in `createDriver`. Converting larger
      // payloads to JSON would block the event loop.
      client.payloads.loadedBytesMax = bodyBytesMax;
      client.shardLog.via = 'HTTP API';
      return { client, names: new NameServerClient(parseServers(serversFor(token))) };
    },
    createDriver: (token, worker, { app, processors, slots, placement, steps }) => {
      const link = new ClusterLink(runtime, parseServers(serversFor(token)), app, worker.id);
      link.argumentsBytesMax = bodyBytesMax;
      return new WorkerDriver(runtime, link, {
        app,
        workerId: worker.id,
        incarnation: runtime.clock.wallMs(),
        processors: new Map(processors.map((name) => [name, worker.processorOf(name)])),
        slots,
        ...placement,
        prefetch: 0,
        takesSteps: steps === true,
        mayStart: worker.mayStart,
        sessionEnded: worker.sessionEnded,
      });
    },
    ...(workerSilentMs === undefined ? {} : { workerSilentMs }),
    logger: runtime.logger,
    clock: runtime.clock,
  });
}
