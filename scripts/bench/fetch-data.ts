const batchBytes = 64 * 1024;
const callsAtOnce = 16;

/** Writes what the fetch benchmark reads: `gigabytes` of records, each of `size` bytes. */
export async function fillPartition(
  gigabytes: number,
  size: number,
  append: (records: { value: Buffer }[]) => Promise<unknown>,
): Promise<void> {
  const records = Array.from({ length: Math.ceil(batchBytes / size) }, (_, i) => ({ value: Buffer.alloc(size, i) }));
  for (let bytes = 0; bytes < gigabytes * 1e9; bytes += callsAtOnce * records.length * size) {
    await Promise.all(Array.from({ length: callsAtOnce }, () => append(records)));
  }
}
