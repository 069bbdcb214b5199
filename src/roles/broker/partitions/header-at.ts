import { type BatchHeader, readHeader } from '../../../storage/batch/header.js';
import type { PartitionLog } from '../../../storage/log/partition-log.js';

/** Returns the header of the batch that holds `offset`. */
export async function headerAt(log: PartitionLog, offset: number): Promise<BatchHeader> {
  const [bytes] = await log.read(offset, 1);
  return readHeader(bytes!, 0) as BatchHeader;
}
