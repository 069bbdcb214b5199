import type { ReadyQueue } from '../../tables/apps/ready-queue.js';
import { Rendezvous } from './rendezvous.js';
import type { Session } from './session.js';
import { SessionTree } from './session-tree.js';
import { type Condition, type SessionIndex, Shortlist } from './shortlist.js';

/** See `SessionTable`. */
export interface Availability {
  isResponsive(session: Session, monoMs: number): boolean;
  hasRoomAt(session: Session, queue: ReadyQueue, monoMs: number): boolean;
}

/** The sessions of a pool (see pools.ts) that its runs prefer equally. Each shortlist is built when it is first needed. */
export class Tier {
  readonly #queue: ReadyQueue;
  readonly #availability: Availability;
  readonly #sessions = new Set<Session>();
  readonly #lists: Shortlist[] = [];
  #serving: Shortlist<SessionTree> | undefined;
  #responsive: Shortlist<SessionTree> | undefined;
  #hashed: Shortlist<Rendezvous> | undefined;
  #free: Shortlist<SessionTree> | undefined;
  #collecting: Shortlist<SessionTree> | undefined;
  #hasBatches = false;

  constructor(queue: ReadyQueue, availability: Availability) {
    this.#queue = queue;
    this.#availability = availability;
  }

  add(session: Session): void {
    this.#sessions.add(session);
    this.#hasBatches ||= session.batchOf(this.#queue) !== undefined;
    for (const list of this.#lists) list.offer(session, session.attachedMs);
    session.tiers.add(this);
  }

  delete(session: Session): void {
    this.#sessions.delete(session);
    for (const list of this.#lists) list.delete(session);
    session.tiers.delete(this);
  }

  /** Removes the sessions' references to this tier, which is unusable afterwards. */
  release(): void {
    for (const { tiers, parkedIn } of this.#sessions) {
      tiers.delete(this);
      for (const list of this.#lists) parkedIn.delete(list);
    }
  }

  /** Call this when the session's rank has fallen. */
  rerank(session: Session): void {
    this.#free?.rerank(session);
  }

  /** The connected workers that aren't draining. */
  serving(monoMs: number): Shortlist<SessionTree> {
    return (this.#serving ??= this.#list(new SessionTree(), monoMs, (each) => each.isCurrent && !each.isDraining));
  }

  responsive(monoMs: number): Shortlist<SessionTree> {
    return (this.#responsive ??= this.#listResponsive(new SessionTree(), monoMs));
  }

  hashed(monoMs: number): Shortlist<Rendezvous> {
    return (this.#hashed ??= this.#listResponsive(new Rendezvous(), monoMs));
  }

  free(monoMs: number): Shortlist<SessionTree> {
    return (this.#free ??= this.#list(new SessionTree(), monoMs, (each, atMs) => this.#isFree(each, atMs)));
  }

  /** The free workers at which a batch waits for more runs. Undefined if no worker has ever taken batches. */
  collecting(monoMs: number): Shortlist<SessionTree> | undefined {
    if (!this.#hasBatches) return undefined;
    return (this.#collecting ??= this.#list(
      new SessionTree(),
      monoMs,
      (each, atMs) => each.batchOf(this.#queue)?.isCollecting(atMs) === true && this.#isFree(each, atMs),
    ));
  }

  #isFree(session: Session, monoMs: number): boolean {
    return this.#availability.hasRoomAt(session, this.#queue, monoMs);
  }

  #listResponsive<Index extends SessionIndex>(index: Index, monoMs: number): Shortlist<Index> {
    return this.#list(index, monoMs, (each, atMs) => this.#availability.isResponsive(each, atMs));
  }

  #list<Index extends SessionIndex>(index: Index, monoMs: number, condition: Condition): Shortlist<Index> {
    const list = new Shortlist(index, condition);
    for (const session of this.#sessions) list.offer(session, monoMs);
    this.#lists.push(list);
    return list;
  }
}
