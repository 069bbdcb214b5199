/**
 * Only a shard's state says whether an addition frees memory, as a signal does for which a run waits. So a broker without
 * a scheduler in its process asks one. An append can't wait, so the producer gets BUSY, and its retry finds the answer.
 */
import { digestOf, hexOf } from '../base/digest.js';
import { busy } from '../base/errors.js';
import type { TypedRecord } from '../model/state-growth.js';
import type { Caller } from '../net/rpc/caller.js';
import { taskd } from '../net/wire/generated/messages.js';
import { checkRoom } from '../net/wire/methods.js';
import type { Clock } from '../runtime/clock.js';

const deadlineMs = 3_000;
/** An answer that no retry has fetched is dropped after this long. */
const keptMs = 5_000;
const questionsMax = 16;

export class RoomChecks {
  readonly #clock: Clock;
  /** Both are keyed by the digest of the request. The oldest answer is first. */
  readonly #questions = new Set<string>();
  readonly #answers = new Map<string, { readonly hasRoom: boolean; readonly untilMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Throws BUSY while the scheduler is being asked. Returns false if it has refused the records, or doesn't answer. */
  hasRoom(scheduler: Caller, shard: number, records: readonly TypedRecord[]): boolean {
    for (const [key, { untilMs }] of this.#answers) {
      if (untilMs > this.#clock.monotonicMs()) break;
      this.#answers.delete(key);
    }
    const types = records.map(({ type }) => type ?? 0);
    const request = { shard, types, values: records.map(({ value }) => new Uint8Array(value ?? [])) };
    const key = hexOf(digestOf(taskd.CheckRoomRequest.encode(request).finish()));
    const answer = this.#answers.get(key);
    this.#answers.delete(key);
    if (answer !== undefined) return answer.hasRoom;
    if (!this.#questions.has(key) && this.#questions.size < questionsMax) {
      this.#questions.add(key);
      scheduler.call(checkRoom, request, { deadlineMs }).then(
        () => this.#answered(key, true),
        () => this.#answered(key, false),
      );
    }
    throw busy('memory is full, and a scheduler is checking whether this command needs more: try again', 20);
  }

  #answered(key: string, hasRoom: boolean): void {
    this.#questions.delete(key);
    this.#answers.set(key, { hasRoom, untilMs: this.#clock.monotonicMs() + keptMs });
  }
}
