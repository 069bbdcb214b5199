/** Collects the output of a run into passages of text, and keeps only the newest. */

import { readArguments } from './arguments.js';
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
  /** The last value, if it is a string that is shown in quotes. */
  #quoted: string | undefined;
  #isAfterString = false;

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
      [this.#quoted, this.#isAfterString] = [undefined, false];
    }
    const text =
      typeof value === 'string'
        ? this.#joined(last, value)
        : `${this.#isInLine && last.text ? '\n' : ''}${jsonText(value)}\n`;
    this.#isAfterString = typeof value === 'string';
    if (!this.#isAfterString) this.#quoted = undefined;
    if (text !== '') this.#isInLine = !text.endsWith('\n');
    last.text += text;
    this.#characters += text.length;
    this.#trim();
  }

  /** Returns the text to add for a string. One that looks like another value has quotes, until a second string joins it. */
  #joined(last: Passage, value: string): string {
    const earlier = this.#quoted;
    this.#quoted = !this.#isAfterString && readArguments(value).form === 'json' ? value : undefined;
    if (this.#quoted !== undefined) return jsonText(value);
    if (earlier === undefined) return value;
    const kept = last.text.slice(0, -jsonText(earlier).length);
    this.#characters -= last.text.length - kept.length;
    last.text = kept;
    return earlier + value;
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
