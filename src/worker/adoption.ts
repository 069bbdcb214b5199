import { assert } from '../base/errors.js';
import { noteBytesMax } from '../model/adoption.js';
import type { Random } from '../runtime/random.js';
import type { Attempt } from './attempts/attempt.js';
import { LeasePhase } from './lease-core.js';

/**
 * Makes a `StandInDriver` stand in for a worker outside the process, whose attempts go on when this process dies. Only one
 * process has the worker's session at a time. The others wait as standbys: their `start` resolves when they take over.
 *
 * The processor is called once for each attempt that this process may start, and for each that an earlier session has
 * begun (`adoption.earlier`). It must only watch the latter, which has no arguments. If its signal is aborted,
 * `attempt.stopCause` says why:
 * - `cancelled`, `timed-out`: stop the work.
 * - `lease-lost`: the attempt has ended, usually through `AdoptedLeases.report`. There are 10 s for the last log lines.
 * - `worker-stops`: leave the work alone, because another process takes over.
 */
export interface Adoption {
  /**
   * Returns what the next process needs to find the attempt, in at most 32 bytes. It is on disk before the processor is
   * called. Returns undefined if the attempt can't start yet: call `StandInDriver.wake` when that changes. The attempt
   * keeps its slot meanwhile, and goes back to the scheduler after 5 s.
   */
  noteOf(attempt: Attempt): Uint8Array | undefined;
  /** The attempt has got a note from `noteOf`, but its processor will not be called. */
  dropped?(attempt: Attempt): void;
  /**
   * How long the report of an attempt may be held up after a time without any session. An adopted attempt doesn't time
   * out before this time is over. It must be below `adoptedGraceMs`. Default: 0.
   */
  readonly reportDelayMs?: number;
}

/** What adoption adds to the `LeaseDriver` of one shard. */
export class Adopter {
  /** See `AttachRequest.adopter`. */
  readonly id: number;
  /** True once this process leaves its attempts to the next one, and so adopts no more. */
  isReleased = false;
  readonly #adoption: Adoption;
  /** The attempts that have a note, but whose processor has not been called. */
  readonly #waiting = new Set<Attempt>();
  /** The tokens for the next claim: see `ClaimRequest.unstarted`. */
  #unstarted: number[] = [];

  constructor(adoption: Adoption, random: Random) {
    this.id = 1 + Buffer.from(random.bytes(6)).readUIntBE(0, 6);
    this.#adoption = adoption;
  }

  /** Asks for the attempt's note, unless it has one. Returns true if it has one afterwards. */
  readonly hasNote = (attempt: Attempt): boolean => {
    if (attempt.adoption !== undefined) return true;
    const note = this.#adoption.noteOf(attempt);
    if (note === undefined) return false;
    assert(note.length <= noteBytesMax, 'a note fits into its limit');
    attempt.adoption = { note };
    this.#waiting.add(attempt);
    return true;
  };

  /** Call this before the attempt's processor is called. */
  started(attempt: Attempt): void {
    this.#waiting.delete(attempt);
  }

  /** Tells `Adoption.dropped` of the attempts that will not start. */
  sweep(): void {
    for (const attempt of this.#waiting) {
      if (attempt.phase === LeasePhase.FORGOTTEN || attempt.phase === LeasePhase.UNREPORTED) this.#drop(attempt);
    }
  }

  /** No waiting attempt starts after its session has ended. */
  sessionEnded(): void {
    for (const attempt of this.#waiting) {
      this.#unstarted.push(attempt.token);
      this.#drop(attempt);
    }
  }

  get unstarted(): number[] {
    return this.#unstarted;
  }

  /** From here on, the same tokens can be dispatched and started. */
  claimed(): void {
    this.#unstarted = [];
  }

  #drop(attempt: Attempt): void {
    this.#waiting.delete(attempt);
    this.#adoption.dropped?.(attempt);
  }
}
