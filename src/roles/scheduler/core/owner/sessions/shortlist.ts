import type { Session, SessionFilter } from './session.js';

export interface SessionIndex {
  add(session: Session): void;
  /** Does nothing if the session is not in the index. */
  delete(session: Session): void;
}

export type Condition = (session: Session, monoMs: number) => boolean;

/**
 * Keeps those of its sessions in an index that meet a condition, such as having room for a run.
 *
 * A session may stop meeting the condition without notice. The first search that finds it then *parks* it: takes it out of
 * the index, until `SessionTable.makeAvailable` finds that it meets the condition again. So a lease changes no shortlist
 * but the one that was searched.
 */
export class Shortlist<Index extends SessionIndex = SessionIndex> {
  readonly #index: Index;
  readonly #condition: Condition;

  constructor(index: Index, condition: Condition) {
    this.#index = index;
    this.#condition = condition;
  }

  /** For a session that is new or parked. */
  offer(session: Session, monoMs: number): void {
    if (this.#condition(session, monoMs)) {
      session.parkedIn.delete(this);
      this.#index.add(session);
    } else session.parkedIn.add(this);
  }

  delete(session: Session): void {
    if (!session.parkedIn.delete(this)) this.#index.delete(session);
  }

  /** Call this when the session's rank has fallen. */
  rerank(session: Session): void {
    if (session.parkedIn.has(this)) return;
    this.#index.delete(session);
    this.#index.add(session);
  }

  /** Calls `find` with a filter that accepts the sessions which meet both the condition and `among`. */
  search<T>(monoMs: number, among: SessionFilter | undefined, find: (index: Index, accepts: SessionFilter) => T): T {
    const outdated: Session[] = [];
    const found = find(this.#index, (session) => {
      if (this.#condition(session, monoMs)) return among === undefined || among(session);
      outdated.push(session);
      return false;
    });
    for (const session of outdated) {
      this.#index.delete(session);
      session.parkedIn.add(this);
    }
    return found;
  }
}
