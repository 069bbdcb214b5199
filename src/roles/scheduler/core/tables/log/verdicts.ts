import { BoundedMap } from '../../../../../base/bounded-map.js';
import { ErrorCode } from '../../../../../base/errors.js';
import type { ReasonCode } from '../../../../../base/reason-sentences.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';

/** Says whether a client's change was accepted or refused. Examples of changes: JobPut, JobDelete, AppLimits. */
export interface Verdict {
  readonly accepted: boolean;
  /** The `ErrorCode` of a refusal, or 0. */
  readonly code: number;
  readonly message: string;
  /** The reason whose sentence `message` is, or 'otherTask' for a signal's `keyConflict`. Checkpoints don't store it. */
  readonly hint?: ReasonCode | 'otherTask';
  /** The dead conversation because of which a signal was refused. The core doesn't know its shard, so `message` lacks the id. */
  readonly deadLetter?: number;
  /** The part of `message` that an erasure removes at once. A CONFLICT that names a run's key must set it. */
  readonly quote?: string;
}

const verdictsMax = 10_000;
const erasedRefusal = 'the call was refused, and an erasure or expiry has removed the reason: call again to see it';

/**
 * Remembers whether recent changes, for example to a job or an app, were accepted or refused, so that the clients that
 * made them can look up the outcome. Keyed by the offset of the change's record.
 */
export class Verdicts {
  readonly #verdicts = new BoundedMap<number, Verdict>(verdictsMax, 'drop oldest');
  readonly #watchers = new Map<number, () => void>();

  get(offset: number): Verdict | undefined {
    return this.#verdicts.get(offset);
  }

  /** True if the record at `offset` may have had a verdict that was dropped to make room for newer ones. */
  mayHaveDropped(offset: number): boolean {
    return this.#verdicts.size >= verdictsMax && offset < this.#verdicts.keys().next().value!;
  }

  set(offset: number, verdict: Verdict): void {
    this.#verdicts.set(offset, verdict);
    this.#watchers.get(offset)?.();
    this.#watchers.delete(offset);
  }

  /** Calls `decided` when the change at `offset` gets its verdict. Replaces an earlier callback for it. */
  watch(offset: number, decided: () => void): void {
    this.#watchers.set(offset, decided);
  }

  /** Removes the `quote` from every verdict, because a verdict doesn't say which run its key belongs to. */
  dropKeys(): void {
    for (const [offset, verdict] of this.#verdicts) {
      if (verdict.quote === undefined) continue;
      const { quote, message, ...rest } = verdict;
      this.#verdicts.set(offset, {
        ...rest,
        message: quote === message ? erasedRefusal : message.replace(quote, '[erased]'),
      });
    }
  }

  /** A refusal can quote any value of a run or job, and doesn't say whose. Only its code and its hint stay. */
  dropMessages(before: number): void {
    for (const [offset, { accepted, code, message, hint }] of this.#verdicts) {
      if (accepted || offset >= before || message === erasedRefusal) continue;
      this.#verdicts.set(offset, { accepted, code, message: erasedRefusal, ...(hint && { hint }) });
    }
  }

  *saved(): Generator<taskd.SavedVerdict.$Properties> {
    for (const [offset, verdict] of this.#verdicts)
      yield { offset, ...(verdict.code === ErrorCode.CONFLICT && { quote: '' }), ...verdict };
  }

  restore({ offset, accepted, code, message, hint, deadLetter, quote: saved }: taskd.SavedVerdict): void {
    // Releases up to 0.6 saved no quote, so any part of their conflicts may be a key.
    const quote = saved ?? (code === ErrorCode.CONFLICT ? message : '');
    this.set(offset, {
      accepted,
      code,
      message,
      ...(hint !== '' && { hint: hint as ReasonCode }),
      ...(deadLetter != null && { deadLetter }),
      ...(quote !== '' && { quote }),
    });
  }
}
