import { appendFileSync, readFileSync } from 'node:fs';

/**
 * - `did`: a side effect. The value is the step's idempotency key.
 * - `reached`, `got`: the code has begun an operation, or has its outcome.
 * - `happened`: the event with this index is over.
 */
type Kind = 'did' | 'reached' | 'got' | 'happened';

/**
 * What has happened in one story: a file with a line of JSON for each note, which all processes share. Access is
 * synchronous, so a note adds no `await` to the flow.
 */
export class Notes {
  readonly #file: string;

  constructor(file: string) {
    this.#file = file;
  }

  add(kind: Kind, name: string | number, value: unknown = null): void {
    appendFileSync(this.#file, `${JSON.stringify({ kind, name, value })}\n`);
  }

  all(kind: Kind): { readonly name: string; readonly value: unknown }[] {
    const lines = readFileSync(this.#file, 'utf8').split('\n').slice(0, -1);
    return lines.map((line) => JSON.parse(line)).filter((note) => note.kind === kind);
  }

  values(kind: Kind, name: string | number): unknown[] {
    return this.all(kind).flatMap((note) => (note.name === name ? [note.value] : []));
  }

  count(kind: Kind, name: string | number): number {
    return this.values(kind, name).length;
  }
}
