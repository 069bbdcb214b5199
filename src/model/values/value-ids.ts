import { hash } from 'node:crypto';

/** V8 hashes a string of 16 KiB or more by its length, so a map would compare all strings of one length. */
const keyLengthMax = 10_000;

/** Numbers parsed JSON, so that equal values have the same number. The order of an object's fields doesn't count. */
export class ValueIds {
  readonly #byText = new Map<string, number>();
  readonly #ofObjects = new Map<object, number>();

  of(json: unknown): number {
    if (typeof json !== 'object' || json === null)
      return this.#ofText(typeof json === 'string' ? `"${json}` : String(json));
    let id = this.#ofObjects.get(json);
    if (id !== undefined) return id;
    const fieldText = ([key, each]: [string, unknown]): string => `${this.of(key)}:${this.of(each)}`;
    id = this.#ofText(
      Array.isArray(json) ? `[${json.map((each) => this.of(each))}` : `{${Object.entries(json).map(fieldText).sort()}`,
    );
    this.#ofObjects.set(json, id);
    return id;
  }

  #ofText(text: string): number {
    const key = text.length > keyLengthMax ? `#${hash('sha256', Buffer.from(text, 'utf16le'))}` : text;
    if (!this.#byText.has(key)) this.#byText.set(key, this.#byText.size);
    return this.#byText.get(key)!;
  }
}
