import type { Session } from './session.js';

/** The heap is rebuilt once it holds more than `size / 2 + closedMin` closed sessions. */
const closedMin = 16;

/**
 * The sessions that can accept runs from one ready queue, in a binary heap. The session with the lowest key is at the
 * top: it has received the fewest runs relative to its weight. Each lease raises the key of its session. The heap
 * caches the keys, and refreshes a stale key only when its session reaches the top.
 */
export class SessionHeap {
  #sessions: Session[] = [];
  #keys: number[] = [];
  /** Number of closed sessions in the heap. */
  #closed = 0;

  get size(): number {
    return this.#sessions.length;
  }

  /** `session` must not be in the heap. */
  push(session: Session): void {
    let at = this.#sessions.length;
    this.#sessions.push(session);
    this.#keys.push(session.key);
    while (at > 0) {
      const parent = (at - 1) >> 1;
      if (this.#keys[parent]! <= session.key) break;
      this.#move(parent, at);
      at = parent;
    }
    this.#put(at, session, session.key);
  }

  /**
   * Call this when a session in this heap was closed. The session stays in the heap until it reaches the top, or until
   * more than half of the sessions are closed.
   */
  closed(): void {
    if (++this.#closed <= this.#sessions.length / 2 + closedMin) return;
    const open = this.#sessions.filter((session) => !session.isClosed);
    this.#sessions = [];
    this.#keys = [];
    this.#closed = 0;
    for (const session of open) this.push(session);
  }

  /**
   * Returns the lowest-key session that satisfies `mayLease`. Sessions rejected along the way are removed from the heap
   * and passed to the `left` callback.
   */
  pick(mayLease: (session: Session) => boolean, left: (session: Session) => void): Session | undefined {
    while (this.#sessions.length > 0) {
      const top = this.#sessions[0]!;
      if (!mayLease(top)) {
        this.#popTop();
        left(top);
      } else if (top.key > this.#keys[0]!) {
        this.#sink(0, top, top.key);
      } else {
        return top;
      }
    }
    return undefined;
  }

  #popTop(): void {
    const session = this.#sessions.pop()!;
    const key = this.#keys.pop()!;
    if ((this.#sessions[0] ?? session).isClosed) this.#closed--;
    if (this.#sessions.length > 0) this.#sink(0, session, key);
  }

  #sink(at: number, session: Session, key: number): void {
    const size = this.#sessions.length;
    for (;;) {
      let child = at * 2 + 1;
      if (child >= size) break;
      if (child + 1 < size && this.#keys[child + 1]! < this.#keys[child]!) child++;
      if (this.#keys[child]! >= key) break;
      this.#move(child, at);
      at = child;
    }
    this.#put(at, session, key);
  }

  #move(from: number, to: number): void {
    this.#put(to, this.#sessions[from]!, this.#keys[from]!);
  }

  #put(at: number, session: Session, key: number): void {
    this.#sessions[at] = session;
    this.#keys[at] = key;
  }
}
