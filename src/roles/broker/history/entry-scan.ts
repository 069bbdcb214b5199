/** All work that the history does for each byte of a run. A busy server does it on a second thread. */
import { digestsIn } from '../../../base/digest.js';
import type { Computation } from '../../../runtime/compute.js';
import { Entry } from './entry.js';
import { groupRuns, Signer, signatureBytesMax } from './run-text.js';

const signer = new Signer();

/**
 * Scans consecutive entries of a block, from the beginning of a group on. `positionBytes` has their part of the index's
 * column `positions`. Returns the signature of each group, and then one byte, which is 1 if there is an artifact digest.
 */
export function scanEntries(entries: Uint8Array, positionBytes: Uint8Array): Uint8Array {
  const positions = new Uint32Array(positionBytes.buffer, positionBytes.byteOffset, positionBytes.length / 4);
  const count = positions.length - 1;
  const result = new Uint8Array(Math.ceil(count / groupRuns) * signatureBytesMax + 1);
  // The reader of fields stays fast if it sees no Buffer.
  const plain = new Uint8Array(entries.buffer, entries.byteOffset, entries.length);
  for (let row = 0; row < count; row += groupRuns) {
    signGroup(plain, positions.subarray(row, row + groupRuns + 1), positions[0]!);
    signer.write(result, (row / groupRuns) * signatureBytesMax);
  }
  result[result.length - 1] = digestsIn(entries).next().done ? 0 : 1;
  return result;
}

/** `entries` begins at the position `first`. */
function signGroup(entries: Uint8Array, positions: Uint32Array, first: number): void {
  const entry = new Entry();
  const words = new DataView(entries.buffer);
  signer.clear();
  for (let i = 0; i + 1 < positions.length; i++) {
    entry.read(entries, (positions[i]! - first) | 0, (positions[i + 1]! - first) | 0);
    signer.add(entry, words, entries.byteOffset);
  }
}

export const entryScan: Computation = { module: new URL('./entry-scan.js', import.meta.url).href, run: scanEntries };
