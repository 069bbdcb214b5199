/**
 * Finds a text in the fields of a run as people type it. Case doesn't matter, in any script. JSON is searched as it is
 * stored, with its strings unescaped, and as the console indents it. Color codes don't count.
 */

import type { taskd } from '../net/wire/generated/messages.js';
import { formatRunId } from './run-id.js';
import { splitPayload } from './values/trailer.js';

const lineBreak = Buffer.from('\n');
const colorCodes = new RegExp(`(?:${String.fromCharCode(27)}|\\\\u001b)\\[[0-9;?]*[A-Za-z]`, 'gi');
const escapes = /\\(?:u([\da-f]{4})|(["\\/bfnrt]))/gi;
const escaped: Readonly<Record<string, string>> = { b: '\b', f: '\f', n: '\n', r: '\r', t: '\t' };
const spacedPunctuation = /\s*([{}[\]:,])\s*/g;
const beyondAscii = /[^\0-\x7f]/;

function folded(text: string): string {
  if (!beyondAscii.test(text)) return text.toLowerCase();
  const lower = text.normalize('NFC').toLowerCase();
  return lower.replaceAll('ß', 'ss').replaceAll('ς', 'σ').replaceAll('ı', 'i').replaceAll('i\u0307', 'i');
}

const unspaced = (text: string): string => text.replace(spacedPunctuation, '$1');

/** The text as it is, as a JSON printer would escape it, and with no escapes. */
function formsOf(text: string): string[] {
  if (!text.includes('\\')) return [text];
  const meaning = (_: string, hex: string | undefined, letter: string): string =>
    hex === undefined ? (escaped[letter] ?? letter) : String.fromCharCode(Number.parseInt(hex, 16));
  const printed = text.replace(escapes, (whole, hex, letter) => {
    const character = meaning(whole, hex, letter);
    return character < ' ' || character === '"' || character === '\\'
      ? JSON.stringify(character).slice(1, -1)
      : character;
  });
  const plain = text.replace(escapes, meaning);
  return [text, printed, plain];
}

/** The digests of the artifacts that have the run's result and arguments. Only clients search these. */
export function payloadArtifacts({ resultArtifact, argumentsArtifact }: taskd.RunView.$Properties): string[] {
  return [resultArtifact || [], argumentsArtifact || []].flat();
}

export class TextSearch {
  /**
   * Parts of the text that the stored bytes of a match must have, apart from the case of A to Z, so that an index can
   * rule runs out. Each list has the possible spellings of one part.
   */
  readonly parts: readonly (readonly string[])[];
  readonly #text: string;
  /** Undefined if the text has no space beside the punctuation of JSON. */
  readonly #unspaced: string | undefined;

  constructor(text: string) {
    this.#text = folded(text);
    const compact = unspaced(this.#text);
    this.#unspaced = compact === this.#text ? undefined : compact;
    // The letter i may be stored as İ or ı, and an s may be half of a ß.
    const words = this.#text.split(/[^a-hj-z\d_.-]|s{2,}|^s|s$/);
    const caseless = this.#text.match(/\p{Lo}+/gu) ?? [];
    const asEscapes = (part: string): string =>
      part.replace(/[\s\S]/g, (each) => `\\u${each.charCodeAt(0).toString(16).padStart(4, '0')}`);
    this.parts = [
      ...words.filter((word) => word.length >= 3).map((word) => [word]),
      ...caseless.map((part) => [part, part.normalize('NFD'), asEscapes(part)]),
    ];
  }

  /** Searches the same fields as `textOf` in broker/history/run-text.ts. */
  isInRun(view: taskd.RunView.$Properties): boolean {
    const texts = [formatRunId(view.shard!, view.run!), view.job, view.processor, view.error];
    const lines = [
      ...texts.map((text) => Buffer.from(text ?? '')),
      ...[view.result, view.arguments].map((each) => splitPayload(each ?? new Uint8Array(0)).body),
    ];
    return this.isIn(Buffer.concat(lines.flatMap((line) => [line, lineBreak])));
  }

  /** `fields` is UTF-8. */
  isIn(fields: Buffer): boolean {
    const text = fields.toString();
    const shown = text.includes('[') ? text.replace(colorCodes, '') : text;
    return [...formsOf(shown), ...(shown === text ? [] : [text])].some((form) => {
      const lower = folded(form);
      return lower.includes(this.#text) || (this.#unspaced !== undefined && unspaced(lower).includes(this.#unspaced));
    });
  }
}
