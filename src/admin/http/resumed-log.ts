import type { Clock, Timer } from '../../runtime/clock.js';
import type { TaskContext } from '../../worker/processors/processor.js';
import type { JournalStart } from '../../worker/steps/journal-link.js';

const keptMsMax = 1_000;
const keptLengthMax = 64 * 1_024;

interface Line {
  readonly text: string;
  readonly progress: number | undefined;
}

/** True if an earlier execution of the same attempt has logged the first lines. */
export function isResumed({ seenEntries = 0, length, wasSuspended, isNewAttempt }: JournalStart): boolean {
  return (seenEntries > 0 || (length === 0 && wasSuspended === true)) && !isNewAttempt;
}

/**
 * Keeps back the first log lines of a resumed execution, until the HTTP worker's next request shows whether an earlier
 * execution has written them. In doubt the lines are written, but only the last progress, so that it doesn't go back.
 */
export class ResumedLog {
  readonly #clock: Clock;
  readonly #context: TaskContext;
  /** Undefined once lines are written at once. */
  #kept: Line[] | undefined;
  #length = 0;
  #timer: Timer | undefined;

  constructor(clock: Clock, context: TaskContext, isResumed: boolean) {
    this.#clock = clock;
    this.#context = context;
    this.#kept = isResumed ? [] : undefined;
  }

  write(line: Line): void {
    const { text, progress } = line;
    if (this.#kept !== undefined) {
      this.#kept.push(line);
      this.#length += text.length + 1;
      this.#timer ??= this.#clock.timer(keptMsMax, () => this.release());
      if (this.#length > keptLengthMax) this.release();
    } else if (progress === undefined) this.#context.log(text);
    else this.#context.progress(progress, text);
  }

  /** Drops the kept lines, because the code is at a place that an earlier execution has reached. */
  drop(): void {
    this.#kept &&= [];
    this.#length = 0;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Writes the kept lines, and keeps no more. */
  release(): void {
    const lines = this.#kept ?? [];
    this.#kept = undefined;
    this.drop();
    const last = lines.findLast(({ progress }) => progress !== undefined);
    for (const line of lines) if (line.progress === undefined || line === last) this.write(line);
  }
}
