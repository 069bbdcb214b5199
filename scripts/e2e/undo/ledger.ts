/** The books of the services that the trips use. Each process appends to a file of its own, which outlasts a kill. */
import { appendFileSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** What a service has done for one idempotency key. */
export interface Effect {
  readonly key: string;
  readonly trip: number;
  /** The name under which the trip knows it. */
  readonly step: string;
}

type Line = Effect | { readonly undone: string };

export function write(folder: string, line: Line): void {
  appendFileSync(join(folder, String(process.pid)), `${JSON.stringify(line)}\n`);
}

/** A repeated request has no second effect. */
export function readEffects(folder: string): (Effect & { readonly isUndone: boolean })[] {
  // A kill can cut the last line short.
  const texts = readdirSync(folder).flatMap((name) =>
    readFileSync(join(folder, name), 'utf8').split('\n').slice(0, -1),
  );
  const lines = texts.map((text) => JSON.parse(text) as Line);
  const undone = new Set(lines.flatMap((line) => ('undone' in line ? [line.undone] : [])));
  const byKey = new Map(lines.flatMap((line) => ('key' in line ? [[line.key, line] as const] : [])));
  return Array.from(byKey.values(), (effect) => ({ ...effect, isUndone: undone.has(effect.key) }));
}
