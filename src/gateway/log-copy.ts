import type { Answer } from './executor-client.js';
import { logPageIn } from './wire.js';

/** A Java executor reads the whole file for each call, so copying ends here. */
const copiedCharactersMax = 8 * 1024 * 1024;

export interface LogEnds {
  read(fromLine: number): Promise<Answer>;
  write(text: string, lastLine: number): void;
  /** Called once if the log is too large. Nothing is read after that. */
  gaveUp(why: string): void;
}

/** Copies the log of one attempt from its executor, each line once. */
export class LogCopy {
  readonly #ends: LogEnds;
  #copiedLines: number;
  #characters = 0;
  #hasGivenUp = false;
  #reading: Promise<void> = Promise.resolve();

  constructor(copiedLines: number, ends: LogEnds) {
    this.#ends = ends;
    this.#copiedLines = copiedLines;
  }

  get hasLines(): boolean {
    return this.#copiedLines > 0;
  }

  /** Copies the new lines, after any read that is in progress. The next call repeats a read that has failed. */
  copy(): Promise<void> {
    this.#reading = this.#reading.then(() => this.#read());
    return this.#reading;
  }

  async #read(): Promise<void> {
    while (!this.#hasGivenUp) {
      const fromLine = this.#copiedLines + 1;
      const answer = await this.#ends.read(fromLine);
      if (answer.kind === 'too-large') return this.#giveUp(answer.message);
      const page = answer.kind === 'reply' ? logPageIn(answer, fromLine) : undefined;
      if (page === undefined) return;
      this.#copiedLines = page.lastLine;
      this.#characters += Math.max(page.text.length, page.lastLine - fromLine);
      this.#ends.write(page.text, page.lastLine);
      if (this.#characters > copiedCharactersMax) this.#giveUp(`it has more than ${copiedCharactersMax} characters`);
      if (!page.isFull) return;
    }
  }

  #giveUp(why: string): void {
    this.#hasGivenUp = true;
    this.#ends.gaveUp(why);
  }
}
