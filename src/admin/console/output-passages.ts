/** Collects the output of a run into passages of text, and keeps only the newest. */

import type { RunOutput } from './generated/api.js';
import { jsonText } from './json.js';

export const charactersMax = 200_000;
export const passagesMax = 500;

/** Successive values of one passage. */
export interface Passage {
  /** Counts the passages of the run from 0. */
  readonly index: number;
  readonly attempt: number;
  readonly step: string | undefined;
  /** Strings follow each other without a gap, as a model's tokens do. Any other value is a line of JSON. */
  text: string;
  /** What a discard names. */
  readonly passage: number;
  isDiscarded: boolean;
}

export class OutputPassages {
  readonly passages: Passage[] = [];
  /** True if the beginning of the output was dropped. */
  isCut = false;
  /** True if the server no longer has the beginning. */
  hasExpired = false;
  /** Where the next page begins. */
  cursor: string | undefined;
  #characters = 0;
  #isInLine = false;

  add({ type, value, cursor, attempt = 0, step, passage = 0 }: RunOutput): void {
    const { passages } = this;
    if (type === 'expired') {
      this.hasExpired = true;
      return;
    }
    this.cursor = cursor;
    if (type === 'discard') {
      for (const earlier of passages) earlier.isDiscarded ||= earlier.passage === passage;
      return;
    }
    let last = passages.at(-1);
    if (last?.passage !== passage) {
      last = { index: (last?.index ?? -1) + 1, attempt, step, text: '', passage, isDiscarded: false };
      passages.push(last);
    }
    const text = typeof value === 'string' ? value : `${this.#isInLine && last.text ? '\n' : ''}${jsonText(value)}\n`;
    if (text !== '') this.#isInLine = !text.endsWith('\n');
    last.text += text;
    this.#characters += text.length;
    this.#trim();
  }

  #trim(): void {
    const { passages } = this;
    while (passages.length > passagesMax || this.#characters > charactersMax) {
      const first = passages[0]!;
      // Cut a tenth more than necessary, so that the text isn't copied for each token.
      const excess = passages.length > passagesMax ? first.text.length : this.#characters - 0.9 * charactersMax;
      this.#characters -= Math.min(excess, first.text.length);
      first.text = first.text.slice(excess);
      if (first.text === '') passages.shift();
      this.isCut = true;
    }
  }
}
