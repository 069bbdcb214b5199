/**
 * Finds the artifacts that a list leaves out, because erased runs have named them and they wait for a wipe. Anybody who
 * may list artifacts may also read them, so their digests would give away the erased values. Nothing is changed here.
 */
import { digestBytes } from '../../../base/digest.js';
import { namedArtifactsMax } from '../../../model/artifact-limits.js';
import type { Clock } from '../../../runtime/clock.js';
import { orAfter } from '../../../runtime/waiting.js';
import type { ArtifactStore } from './artifact-store.js';
import { type ArtifactFile, type ArtifactTable, releasedMs } from './artifact-table.js';
import { type FindNamed, rowsOf, staysAfterErasure } from './collector.js';

/** How long a list waits to learn which of these artifacts something else names. After that, it leaves them all out. */
const namedMsMax = 3_000;

/** Returns the app's artifacts that no wipe has released yet, in the form that `Collector.release` takes. */
export type FindErased = (app: string) => Promise<ReadonlyMap<string, number>>;

/** Returns file numbers, all of which are in the table. */
export async function findUnlisted(
  clock: Clock,
  store: ArtifactStore,
  table: ArtifactTable,
  { findErased, findNamed }: { readonly findErased: FindErased; readonly findNamed: FindNamed },
): Promise<Set<number>> {
  const erased = await findErased(table.app);
  const usualMs = clock.wallMs() + store.usualLeaseMsMax;
  const untilMs = clock.monotonicMs() + namedMsMax;
  const seen = new Set<number>();
  const unnamed = new Set<number>();
  let next = Array.from(erased, ([hex, ms]): [digests: Uint8Array, endedMs: number] => [Buffer.from(hex, 'hex'), ms]);
  while (next.length > 0) {
    const files: [ArtifactFile, endedMs: number][] = [];
    for (const [digests, endedMs] of next) {
      for (const row of rowsOf(table, digests)) {
        if (seen.has(table.numbers[row]!) || staysAfterErasure(table, row, endedMs, usualMs)) continue;
        seen.add(table.numbers[row]!);
        files.push([table.file(row), endedMs]);
      }
    }
    if (files.length === 0) break;
    const asked = Buffer.concat(
      files.map(([{ digest }]) => digest),
      Math.min(files.length, namedArtifactsMax) * digestBytes,
    );
    const answer = findNamed(table.app, asked).catch(() => undefined);
    const named = await orAfter(clock, untilMs - clock.monotonicMs(), answer, () => undefined);
    next = [];
    for (const [i, [file, endedMs]] of files.entries()) {
      if (named?.[i] === 1) continue;
      unnamed.add(file.number);
      const kind = table.holders.get(table.rowOf(file));
      const digests = kind && (await store.namedBy(table, file, kind));
      if (digests !== undefined) next.push([digests, endedMs]);
    }
  }
  // Look for released artifacts last, because the history forgets an artifact once a wipe has released it.
  const unlisted = new Set<number>();
  for (let row = 1; row < table.end; row++) {
    const number = table.numbers[row]!;
    if (number !== 0 && (table.keepUntilMs[row] === releasedMs || unnamed.has(number))) unlisted.add(number);
  }
  return unlisted;
}
