import { appendFileSync, readFileSync } from 'node:fs';
import type { Note, Witness } from '../../../test/sim/budgets/notes.js';

/** This clock is the same in all processes of a machine. */
const nowMs = (): number => Number(process.hrtime.bigint() / 1_000n) / 1_000;

/** Appends notes to a file that all processes share. A kill loses none of them. */
export function fileWitness(file: string, name: string): Witness {
  return {
    name,
    nowMs,
    note: (fact) => appendFileSync(file, `${JSON.stringify({ ...fact, by: name, atMs: nowMs() })}\n`),
  };
}

export function readNotes(file: string): Note[] {
  const lines = readFileSync(file, 'utf8').split('\n').slice(0, -1);
  return lines.map((line) => JSON.parse(line) as Note);
}
