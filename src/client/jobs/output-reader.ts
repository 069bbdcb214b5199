/** Reads the output of one run, without its children. */
import type { Run } from '../../model/run.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { cursorText, readCursor } from './output-cursor.js';
import { answerMs, OutputPosition } from './output-position.js';
import type { WaitSources } from './run-lookup.js';
import type { EncodedOutput, OutputPage, WatchStart } from './run-output.js';

/** @internal */
export class OutputReader {
  readonly #run: Run;
  readonly #position: OutputPosition;

  constructor(sources: WaitSources, run: Run) {
    this.#run = run;
    this.#position = new OutputPosition(sources, run.id);
  }

  /** Throws INVALID unless `after` is a cursor of this run. */
  resume(after: unknown): void {
    const [index, offset, phase = 0] = readCursor(this.#run, after, false)[0]!;
    this.#position.restore(index!, offset!, phase);
  }

  /** The number of values before the reader's position. */
  get index(): number {
    return this.#position.index;
  }

  get cursor(): string {
    const { index, offset, phase } = this.#position;
    return cursorText(this.#run, [phase === 0 ? [index, offset] : [index, offset, phase]], false);
  }

  /** Moves to where a watch with `from` begins. Resolves with the offset where its log lines begin. */
  async start(from: WatchStart, signal: AbortSignal | undefined): Promise<number> {
    return (await this.#position.start(from, signal)).linesOffset;
  }

  /** Returns the next values, and moves behind them. If the run has no more, waits up to `waitMs` for one. */
  async page(waitMs: number, signal: AbortSignal | undefined): Promise<OutputPage> {
    const position = this.#position;
    // A short wait could end before the values that exist are read, so it begins only after a look at them.
    for (let wait = waitMs >= answerMs; ;) {
      const answer = await (wait ? position.poll({}, waitMs, signal) : position.ask({}, signal));
      if (answer === undefined) return { values: [], isComplete: false, next: this.cursor };
      const values: EncodedOutput[] = position.enter(answer) ? [{ type: 'expired' }] : [];
      for (const value of answer.values as taskd.OutputValue[]) values.push(position.pass(value, () => this.cursor));
      position.leave(answer);
      const isAtEnd = position.index === answer.count;
      const isComplete = isAtEnd && answer.hasEnded;
      if (values.length > 0 || isComplete || (isAtEnd && waitMs === 0))
        return { values, isComplete, next: this.cursor };
      wait = isAtEnd;
    }
  }
}
