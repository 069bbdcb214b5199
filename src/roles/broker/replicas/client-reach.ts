/**
 * Acts when clients can't reach the leader. A follower reports its stranded clients (see stranded-clients.ts) as a
 * problem, and names them to the leader. If they outnumber the leader's own clients, the leader drains itself, which
 * also moves the shards of its scheduler.
 *
 * It does so only while no other broker is drained. So clients that reach different brokers can't keep the leadership
 * moving.
 */
import type { HealthProblem } from '../../../model/health-problem.js';
import type { Connections } from '../../../net/rpc/connections.js';
import type { RpcServer } from '../../../net/rpc/server.js';
import type { Peer, ServiceRegistry } from '../../../net/rpc/service.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import { strandedClients } from '../../../net/wire/methods.js';
import { formatAddress } from '../../../runtime/net.js';
import type { Runtime } from '../../../runtime/runtime.js';
import type { Link } from './link.js';
import { canLead, isOnlyDrained } from './problems.js';
import { StrandedClients } from './stranded-clients.js';

const askMs = 2_000;
/** The leader drains itself once clients have been stranded for this long. A short fault of the network moves nothing. */
const drainAfterMs = 6_000;
const clientIdLengthMax = 256;

export interface ReachHost {
  readonly id: number;
  readonly links: readonly Link[];
  readonly connections: Connections;
  isServing(): boolean;
  /** Hands over to broker `to`, and drains this broker until it is resumed or restarted. */
  stepAside(to: number): Promise<void>;
}

const isClient = ({ kind }: Pick<Peer, 'kind'>): boolean => kind === 'client' || kind === 'worker';

export class ClientReach {
  readonly #runtime: Runtime;
  readonly #host: ReachHost;
  readonly #stranded = new StrandedClients();
  #leader: Link | undefined;
  #askedMs = Number.NEGATIVE_INFINITY;
  #isLogged = false;
  #isSteppingAside = false;

  constructor(runtime: Runtime, server: ServiceRegistry & Pick<RpcServer, 'peers'>, host: ReachHost) {
    this.#runtime = runtime;
    this.#host = host;
    server.onCall(strandedClients, (request, call) => call.reply({ count: this.#answer(request, server.peers) }));
  }

  /** Call this for each request with which a peer may be searching for the leader. */
  probed(peer: Peer): void {
    if (!isClient(peer) || peer.clientId.length > clientIdLengthMax) return;
    this.#stranded.probed(peer.clientId, this.#runtime.clock.monotonicMs());
  }

  /** Call this periodically. */
  check(leader: number | undefined): void {
    const { clock, logger } = this.#runtime;
    const nowMs = clock.monotonicMs();
    this.#leader = this.#host.links.find(({ id, isUp }) => id === leader && isUp);
    this.#stranded.follow(this.#leader?.id);
    if (this.#isLogged && this.#stranded.strandedMs(nowMs) === undefined) {
      this.#isLogged = false;
      logger.info({}, 'no client searches for the leader in vain any more');
    }
    if (this.#leader === undefined || nowMs - this.#askedMs < askMs) return;
    this.#askedMs = nowMs;
    const suspects = this.#stranded.suspects(nowMs);
    if (suspects.length > 0) void this.#ask(this.#leader, suspects, nowMs);
  }

  problems(): HealthProblem[] {
    const leader = this.#leader;
    if (leader === undefined || this.#stranded.strandedMs(this.#runtime.clock.monotonicMs()) === undefined) return [];
    const remedy = `open the network from the clients to ${formatAddress(leader.address)}, or run "taskctl cluster drain ${leader.id}"`;
    const text = `clients reach broker ${this.#host.id}, but not the leader, broker ${leader.id}: ${remedy}`;
    return [{ key: 'stranded', text, isShared: true }];
  }

  async #ask(leader: Link, clientIds: string[], nowMs: number): Promise<void> {
    const { clock, logger } = this.#runtime;
    const request = { from: this.#host.id, clientIds, strandedMs: Math.round(this.#stranded.strandedMs(nowMs) ?? 0) };
    const caller = this.#host.connections.to(leader.address);
    const answer = await caller.call(strandedClients, request, { deadlineMs: askMs }).catch(() => undefined);
    if (!answer?.message.count) return;
    this.#stranded.confirm(leader.id, clock.monotonicMs());
    if (this.#isLogged || leader !== this.#leader) return;
    this.#isLogged = true;
    const fields = { leader: formatAddress(leader.address), clients: clientIds.slice(0, 5) };
    logger.error(fields, 'clients reach this broker, but not the leader: check the network from them to the leader');
  }

  /** On the leader: returns how many of the clients have no connection to it. */
  #answer({ from, clientIds, strandedMs }: taskd.StrandedClientsRequest, peers: readonly Peer[]): number {
    const { links } = this.#host;
    if (!this.#host.isServing()) return 0;
    const connected = new Set(peers.filter(isClient).map(({ clientId }) => clientId));
    const count = clientIds.filter((clientId) => !connected.has(clientId)).length;
    const mayMove = links.some((link) => link.id === from && canLead(link)) && !links.some(isOnlyDrained);
    if (count > connected.size && strandedMs >= drainAfterMs && mayMove) void this.#stepAside(from, count);
    return count;
  }

  async #stepAside(to: number, clients: number): Promise<void> {
    if (this.#isSteppingAside) return;
    this.#isSteppingAside = true;
    try {
      await this.#host.stepAside(to);
      const remedy = `open the network from the clients to this broker, then run "taskctl cluster resume ${this.#host.id}"`;
      this.#runtime.logger.error(
        { clients, remedy },
        'most clients cannot reach this broker, so it has drained itself',
      );
    } catch {
      // The follower keeps reporting the problem, and its next request is another try.
    }
    this.#isSteppingAside = false;
  }
}
