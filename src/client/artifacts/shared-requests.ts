import { mayRepeat } from '../../base/errors.js';
import type { Deadline } from '../../link/deadline.js';
import { transferRangesMax } from '../../model/artifact-limits.js';
import type { Clock } from '../../runtime/clock.js';

/** Sends one request for all `items`, and resolves with an answer for each. */
export type SendShared<T, A> = (app: string, items: readonly T[], deadline: Deadline) => Promise<readonly A[]>;

interface Member<T, A> {
  readonly item: T;
  readonly deadline: Deadline;
  resolve(answer: A): void;
  reject(error: unknown): void;
}

interface Group<T, A> {
  readonly members: Member<T, A>[];
  bytes: number;
}

/**
 * Joins the calls that one turn of the event loop makes for an app into few requests. If a shared request fails, each of
 * its calls goes on alone. So no call fails because of another one's item or deadline.
 */
export class SharedRequests<T, A> {
  readonly #clock: Clock;
  readonly #bytesMax: number;
  readonly #send: SendShared<T, A>;
  /** The groups that take more members, by app. */
  readonly #open = new Map<string, Group<T, A>>();

  /** `bytesMax` limits the items of one request. */
  constructor(clock: Clock, bytesMax: number, send: SendShared<T, A>) {
    this.#clock = clock;
    this.#bytesMax = bytesMax;
    this.#send = send;
  }

  add(app: string, item: T, bytes: number, deadline: Deadline): Promise<A> {
    const open = this.#open.get(app);
    const hasRoom =
      open !== undefined && open.members.length < transferRangesMax && open.bytes + bytes <= this.#bytesMax;
    const group = hasRoom ? open : this.#begin(app);
    group.bytes += bytes;
    return new Promise((resolve, reject) => group.members.push({ item, deadline, resolve, reject }));
  }

  #begin(app: string): Group<T, A> {
    const group: Group<T, A> = { members: [], bytes: 0 };
    this.#open.set(app, group);
    this.#clock.defer(() => {
      if (this.#open.get(app) === group) this.#open.delete(app);
      void this.#request(app, group.members);
    });
    return group;
  }

  async #request(app: string, members: readonly Member<T, A>[]): Promise<void> {
    const { deadline } = members.reduce((a, b) => (b.deadline.leftMs < a.deadline.leftMs ? b : a));
    const items = members.map(({ item }) => item);
    try {
      const answers = await this.#send(app, items, deadline);
      for (const [i, member] of members.entries()) member.resolve(answers[i]!);
    } catch (error) {
      for (const member of members) {
        if (members.length === 1 || (member.deadline === deadline && deadline.hasPassed)) member.reject(error);
        else {
          // If its own time is up too, the call must still say why.
          if (mayRepeat(error)) member.deadline.failed(error);
          void this.#request(app, [member]);
        }
      }
    }
  }
}
