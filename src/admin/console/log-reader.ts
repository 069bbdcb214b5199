/** Reads the log of a run for the console. It keeps no lines, only the places from which a part can be read again. */

import { get, pathOf } from './api.js';
import type { LogLine, LogPage } from './generated/api.js';
import { plainText } from './plain-text.js';
import { messageText } from './texts.js';

/** A line whose `text` is safe to show. */
export interface Line extends LogLine {
  /** The position in the whole log, from 0. */
  readonly index: number;
}

/** A place in the log, between two of the server's pages. */
export interface Place {
  /** The server's cursor. Undefined at the beginning. */
  readonly after: string | undefined;
  /** Number of lines before this place, and how many of them match the search. */
  readonly lines: number;
  readonly matches: number;
}

export interface Page {
  readonly matches: readonly Line[];
  /** The latest progress in the page, whether or not its line matches. */
  readonly progress: number | undefined;
  readonly next: Place;
  /** True if the log has no more lines at present. */
  readonly isAtEnd: boolean;
  /** True if the log will never have more lines. */
  readonly isComplete: boolean;
}

export const beginning: Place = { after: undefined, lines: 0, matches: 0 };
/** The reader remembers a place after about this many lines. */
const placeLines = 1_000;
const waitMs = '20000';

function textOf({ text, progress, source }: LogLine): string {
  const shown = plainText(source === 'cut' || source === 'stderr' ? messageText(text) : text);
  return progress === null ? shown : `${Math.round(progress * 100)} % ${shown}`;
}

export class LogReader {
  /** Matches the searched text in any case, and captures it. Undefined without a search: all lines match then. */
  readonly pattern: RegExp | undefined;
  readonly #id: string;
  readonly #places: Place[] = [beginning];

  constructor(id: string, search: string) {
    this.#id = id;
    this.pattern = search === '' ? undefined : new RegExp(`(${search.replace(/[$()*+.?[\\\]^{|}]/g, '\\$&')})`, 'i');
  }

  /** Reads the page that begins at `from`. With `isWaiting`, waits a while for new lines if there are none. */
  async page(from: Place, signal: AbortSignal, isWaiting = false): Promise<Page> {
    const path = pathOf(['runs', this.#id, 'logs'], { after: from.after, waitMs: isWaiting ? waitMs : undefined });
    const { lines, next: after } = await get<LogPage>(path, signal);
    const matches = lines
      .map((line, i) => ({ ...line, text: textOf(line), index: from.lines + i }))
      .filter(({ text }) => this.pattern?.test(text) ?? true);
    const next = {
      after: after ?? undefined,
      lines: from.lines + lines.length,
      matches: from.matches + matches.length,
    };
    const isComplete = after === null;
    if (!isComplete && next.lines >= this.#places.at(-1)!.lines + placeLines) this.#places.push(next);
    const progress = lines.findLast((line) => line.progress !== null)?.progress ?? undefined;
    return { matches, progress, next, isComplete, isAtEnd: isComplete || lines.length === 0 };
  }

  /** Reads the matching lines from position `from` up to, but not including, `to`. Positions count only matches. */
  async between(from: number, to: number, signal: AbortSignal): Promise<Line[]> {
    const found: Line[] = [];
    for (let place = this.#places.findLast(({ matches }) => matches <= from)!; ;) {
      const { matches, next, isAtEnd } = await this.page(place, signal);
      for (const line of matches.slice(Math.max(0, from - place.matches), to - place.matches)) found.push(line);
      if (isAtEnd || next.matches >= to) return found;
      place = next;
    }
  }
}
