/** Measures parsed JSON in about the characters of its text, to charge work before it is done. */

/** The size of `json` down to `depth` levels of members. */
export function nearSize(json: unknown, depth: number): number {
  if (typeof json === 'string') return 1 + json.length;
  if (typeof json !== 'object' || json === null || depth === 0) return 1;
  return sumOf(json, (member) => nearSize(member, depth - 1));
}

/** Measures each object once, so the size of JSON whose parts are shared is known without writing it. */
export class JsonSizes {
  readonly #ofObjects = new Map<object, number>();

  of(json: unknown): number {
    if (typeof json !== 'object' || json === null) return nearSize(json, 0);
    let size = this.#ofObjects.get(json);
    if (size === undefined) this.#ofObjects.set(json, (size = sumOf(json, (member) => this.of(member))));
    return size;
  }
}

function sumOf(json: object, sizeOf: (member: unknown) => number): number {
  let size = 1;
  if (Array.isArray(json)) for (const item of json) size += sizeOf(item);
  else for (const [key, field] of Object.entries(json)) size += key.length + sizeOf(field);
  return size;
}
