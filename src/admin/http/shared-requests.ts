import type { Clock } from '../../runtime/clock.js';
import { wokenWithin } from '../../runtime/waiting.js';
import { HttpProblem, problemOf, type Refused, refusedItem } from './problems.js';

/** How long a request is held if no answer is ready. */
const heldMsMax = 5_000;
/** Maximum number of a worker's items that are under way, or whose answers it has not fetched. */
const openItemsMax = 20_000;

export type ItemAnswer = { readonly id: number } & ({ readonly answer: unknown } | (Refused & { status: number }));

/**
 * The requests that an HTTP worker sends together, as *items*. An item's answer leaves with whichever of the worker's
 * requests is held when it is ready, so an item that waits holds back no other, and needs no connection of its own.
 */
export class SharedRequests {
  readonly #clock: Clock;
  #ready: ItemAnswer[] = [];
  #open = 0;
  #bug: unknown;
  #endHeld: (() => void) | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Throws if the worker may not add this many items. */
  checkRoom(count: number): void {
    if (this.#open + count <= openItemsMax) return;
    throw new HttpProblem(429, 'BUSY', `a worker may have ${openItemsMax} open items: fetch their answers first`);
  }

  /** Resolves when the item's answer is ready. */
  async add(id: number, handle: () => Promise<unknown>): Promise<void> {
    this.#open++;
    try {
      const refused = (error: unknown): ItemAnswer => ({ id, status: problemOf(error).status, ...refusedItem(error) });
      const answer = await handle().then((answer = null): ItemAnswer => ({ id, answer }), refused);
      if (this.#ready.push(answer) > 1) return;
    } catch (bug) {
      this.#open--;
      this.#bug = bug;
    }
    this.#endSoon();
  }

  /** Resolves with the answers that are ready, as soon as there are any, or when the worker sends its next request. */
  async answers(): Promise<ItemAnswer[]> {
    this.#endHeld?.();
    await wokenWithin(this.#clock, heldMsMax, (end) => {
      this.#endHeld = end;
      if (this.#ready.length > 0 || this.#bug !== undefined) this.#endSoon();
    });
    const [bug, answers] = [this.#bug, this.#ready];
    this.#bug = undefined;
    if (bug !== undefined) throw bug;
    this.#ready = [];
    this.#open -= answers.length;
    return answers;
  }

  /** Answers that become ready in one turn of the event loop leave together. */
  #endSoon(): void {
    this.#clock.defer(() => {
      if (this.#ready.length > 0 || this.#bug !== undefined) this.#endHeld?.();
    });
  }
}
