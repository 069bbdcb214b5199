/**
 * Implements `emit` for one execution, in the thread of its processor. No value is lost silently:
 * - A value that is refused at once makes its call reject. If no code looks at that promise, the step or attempt fails.
 * - A value that the scheduler refuses later makes all further calls reject, and the attempt fail.
 * - The execution ends only when its values are stored. See `Attempt.cleanUp`.
 */

import { ErrorCode, TaskdError } from '../../base/errors.js';
import { neverRetried } from '../../base/thrown.js';
import {
  type OutputValue,
  outputBytes,
  outputPageBytes,
  outputRefusal,
  outputRunBytesMax,
} from '../../model/run-output.js';
import { neverUnhandled } from '../../runtime/node/unhandled.js';
import { AttemptStopped } from '../attempts/run-error.js';
import type { Refusal } from '../steps/journal-link.js';
import type { OutputLink } from './output-link.js';

const accepted = Promise.resolve();

/** A rejected promise that doesn't end the process, and knows whether code has looked at it. */
class Rejection extends Promise<never> {
  isSeen = false;

  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  static of(error: unknown): Rejection {
    const rejection = new Rejection((_, reject) => reject(error));
    rejection.catch(() => {});
    rejection.isSeen = false;
    return rejection;
  }

  // biome-ignore lint/suspicious/noThenProperty: it is a promise, and `await` calls this method of a subclass
  override then<A = never, B = never>(
    fulfilled?: ((value: never) => A | PromiseLike<A>) | null,
    rejected?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.isSeen = true;
    return super.then(fulfilled, rejected);
  }
}

export class Emitter {
  readonly link: OutputLink;
  /** How much the run may emit after the values that were added. Too high until the first answer. */
  #roomBytes = outputRunBytesMax;
  #addedBytes = 0;
  #storedBytes = 0;
  #flushing: Promise<void> | undefined;
  /** Why the link stores no more values. */
  #broken: Error | undefined;
  /** The first refused call that no code had looked at by the next one. */
  #refused: { readonly rejection: Rejection; readonly error: unknown } | undefined;
  /** The errors of the calls that were refused at once. */
  #refusals: WeakSet<object> | undefined;

  constructor(link: OutputLink) {
    this.link = link;
  }

  /** Never throws. `encode` may throw. `mayWait`: a full buffer makes the caller wait. */
  emit(encode: () => OutputValue, mayWait: () => boolean): Promise<void> {
    try {
      if (this.#broken !== undefined) throw this.#broken;
      const value = encode();
      const refusal = outputRefusal(value, this.#roomBytes);
      if (refusal !== undefined) throw errorOf(refusal);
      const isFirst = this.#addedBytes === 0;
      this.#roomBytes -= outputBytes(value);
      this.#addedBytes += outputBytes(value);
      this.link.add(value);
      const isFull = this.#addedBytes - this.#storedBytes >= outputPageBytes;
      // The first answer says how much room earlier executions have left.
      if (isFirst || isFull) void this.#flushOnce();
      if (isFull && mayWait()) return this.#whenStored();
      return accepted;
    } catch (error) {
      if (error instanceof Error) (this.#refusals ??= new WeakSet()).add(error);
      const rejection = Rejection.of(error);
      if (this.#refused?.rejection.isSeen !== false) this.#refused = { rejection, error };
      return rejection;
    }
  }

  /** True if a call of `emit` has rejected with this error. */
  hasRefusedWith(error: unknown): boolean {
    return error instanceof Error && (error === this.#broken || this.#refusals?.has(error) === true);
  }

  /** Returns the error of a value that was lost without the processor's knowledge, and forgets it. */
  takeUnseen(): { readonly error: unknown } | undefined {
    const refused = this.#refused;
    this.#refused = undefined;
    return refused?.rejection.isSeen === false ? refused : undefined;
  }

  /** Call this after `close`. Returns why the attempt must fail, or undefined. */
  takeFailure(): { readonly error: unknown } | undefined {
    return this.#broken === undefined ? this.takeUnseen() : { error: this.#broken };
  }

  /** Resolves after `cleaned`, when all values are stored, or one is refused. */
  async close(cleaned: Promise<void> | undefined): Promise<void> {
    while (this.#storedBytes < this.#addedBytes && this.#broken === undefined) await this.#flushOnce();
    await cleaned;
    // The link also has the values from a thread or process, which may have died.
    await this.link.flush();
  }

  #flushOnce(): Promise<void> {
    const bytes = this.#addedBytes;
    return (this.#flushing ??= this.link.flush().then(({ roomBytes, refusal }) => {
      this.#flushing = undefined;
      if (refusal !== undefined) {
        this.#broken ??= neverUnhandled(errorOf(refusal));
        return;
      }
      this.#storedBytes = bytes;
      // Later values may be stored already, or be repeats that take no room. So this is exact only if there are none.
      this.#roomBytes = bytes === this.#addedBytes ? roomBytes : Math.min(this.#roomBytes, roomBytes);
    }));
  }

  async #whenStored(): Promise<void> {
    const bytes = this.#addedBytes;
    while (this.#storedBytes < bytes) {
      if (this.#broken !== undefined) throw this.#broken;
      await this.#flushOnce();
    }
  }
}

/** The promise of a call that comes too late. Nothing is left that could fail if no code looks at it. */
export function tooLateToEmit(error: Error): Promise<never> {
  return Rejection.of(neverUnhandled(error));
}

function errorOf({ code, message }: Refusal): Error {
  if (code === ErrorCode.CONFLICT) return new AttemptStopped('lease-lost', message);
  const error = new TaskdError(code, message);
  const isLimit = code === ErrorCode.QUOTA || code === ErrorCode.TOO_LARGE;
  // Another attempt would reach the limit too.
  return isLimit ? neverRetried(error) : error;
}
