import { notReady } from '../base/errors.js';
import { Transfers } from '../client/artifacts/transfers.js';
import { ClusterNetwork } from '../client/client-network.js';
import type { ClusterEntry } from '../discovery/connection-string.js';
import type { Deadline } from '../link/deadline.js';
import type { LogMark } from '../link/log-mark.js';
import { Schedulers } from '../link/schedulers.js';
import { watchLoop } from '../link/watchdog/watch-loop.js';
import { payloadBytesMax } from '../model/artifact-limits.js';
import type { ClientIdentity } from '../net/rpc/connection.js';
import type { Address } from '../runtime/net.js';
import type { Runtime } from '../runtime/runtime.js';
import { BatchClass } from '../storage/batch/header.js';
import type { NewRecord } from '../storage/batch/record.js';
import type { PayloadStore } from './attempts/attempt-artifacts.js';
import type { AppLocation, OwnerLink, SessionConnection, WatchedSession } from './owner-link.js';

/** Rejects with TOO_LARGE if the artifact exceeds `bytesMax`. */
export type LoadPayload = (app: string, digest: string, bytesMax: number) => Promise<Uint8Array>;

/** If a worker's event loop is blocked for this long, its unstarted runs are reassigned to other workers. */
const stallMs = 1_000;

/**
 * The `OwnerLink` that connects a worker to a cluster over the network. Each session has a connection of its own.
 * Requests outside a session share connections.
 */
export class ClusterLink implements OwnerLink {
  readonly payloads: PayloadStore;
  /** Size limit for arguments that are loaded from an artifact. An attempt fails if that artifact is larger. */
  argumentsBytesMax: number = payloadBytesMax;
  /** What `payloads` loads with. The HTTP API wraps it. */
  loadPayload: LoadPayload;
  readonly #runtime: Runtime;
  readonly #self: ClientIdentity;
  readonly #app: string;
  readonly #network: ClusterNetwork;
  readonly #schedulers: Schedulers;
  readonly #nameServers: readonly Address[];
  /** The schedulers that the registry listed at the last call of `locate`. */
  #known: readonly Address[] = [];
  /** The deadline of the pending call of `locate`. */
  #lookup: Deadline | undefined;

  /** See `WorkerOptions` for `discoveryCache`. */
  constructor(
    runtime: Runtime,
    { servers, credentials }: ClusterEntry,
    app: string,
    workerId: string,
    discoveryCache?: string,
  ) {
    this.#runtime = runtime;
    this.#nameServers = servers;
    this.#self = { clientId: workerId, kind: 'worker', credentials };
    this.#app = app;
    this.#network = new ClusterNetwork(runtime, servers, this.#self, discoveryCache);
    this.#schedulers = new Schedulers(this.#network);
    const transfers = new Transfers(this.#network.artifacts);
    this.loadPayload = (...artifact) => transfers.load(...artifact);
    this.payloads = {
      load: (digest, from = app) => this.loadPayload(from, digest, this.argumentsBytesMax),
      store: (bytes, to = app) => transfers.store(to, bytes),
    };
  }

  /** See `Schedulers.workDuringUpgrade`. */
  workDuringUpgrade(): this {
    this.#schedulers.workDuringUpgrade();
    return this;
  }

  get problem(): Error | undefined {
    return this.#lookup?.cause;
  }

  async locate(silent?: Address, extraShard?: number): Promise<AppLocation> {
    if (silent !== undefined) this.#schedulers.avoid(silent);
    const deadline = (this.#lookup = this.#schedulers.queryDeadline());
    const { app, owner } = await (extraShard === undefined
      ? this.#schedulers.locate(this.#app, { verb: 'work', needsLoad: true, create: true, deadline })
      : this.#schedulers.locateIn(this.#app, extraShard, { verb: 'work', needsLoad: true, deadline }));
    this.#lookup = undefined;
    this.#network.schedulers().then(
      (known) => {
        this.#known = known;
      },
      () => {},
    );
    if (owner === undefined) throw notReady(`shard ${app.shard} has no owner now`, 100);
    return { ...app, owner };
  }

  dial(owner: Address): Promise<SessionConnection> {
    return this.#network.dialer.dial(owner);
  }

  async append({ jobsTopicId, shard }: AppLocation, records: readonly NewRecord[], mark?: LogMark): Promise<number> {
    const offsets = await this.#network.sender.sendAll(jobsTopicId, shard, records, BatchClass.WORKER, mark);
    return offsets.at(-1)!;
  }

  watch({ owner, shard, appId }: AppLocation, watched: WatchedSession, memory: SharedArrayBuffer): () => void {
    const session = { ...watched, shard, appId, workerId: this.#self.clientId };
    return watchLoop(this.#runtime, {
      memory,
      stallMs,
      self: this.#self,
      server: owner,
      others: this.#known,
      nameServers: this.#nameServers,
      nodes: this.#network.dialer.known.facts,
      session,
    });
  }

  close(): Promise<void> {
    this.#schedulers.close();
    return this.#network.close();
  }
}
