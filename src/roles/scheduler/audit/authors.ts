/** Writes the author into the records that a scheduler stores for a client. See `Author` in proto/audit.proto. */
import { ErrorCode, TaskdError } from '../../../base/errors.js';
import { nameLengthMax } from '../../../base/limits.js';
import { authorHeaders, authorIn } from '../../../model/audit.js';
import type { Peer } from '../../../net/rpc/service.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { BatchBuilder } from '../../../storage/batch/builder.js';
import { type BatchHeader, batchClass, headerBytes, readHeader } from '../../../storage/batch/header.js';
import { type RecordHeader, readRecords, type StoredRecord } from '../../../storage/batch/record.js';
import { noBytes, tryDecode } from '../core/formats/hot-records.js';
import { isAuditedCommand } from '../core/replay/records/record-types.js';

/** `via` is what the client says about itself. */
export function authorOf({ principal, clientId }: Peer, via = ''): taskd.Author.$Properties {
  return { name: principal?.name ?? '', tokenId: principal?.id ?? '', via: (via || clientId).slice(0, nameLengthMax) };
}

/** The headers that name `peer` as the author. */
export function headersOf(peer: Peer, via = ''): RecordHeader[] {
  return authorHeaders(authorOf(peer, via));
}

/** True if `withAuthor` would change the record. */
export function needsAuthor({ type, headers, value = noBytes }: StoredRecord): boolean {
  if (headers.length > 0) return true;
  // A signal by key is routine, like a submission.
  if (type === taskd.RecordType.RUN_SIGNAL) return tryDecode(taskd.RunSignal, value)?.appId == null;
  return type !== taskd.RecordType.RUN_SUBMIT && isAuditedCommand(type);
}

/** True if `taskctl` has sent a single record. It doesn't mark all runs that it submits, such as the parent of a map. */
export function isTypedSubmit({ clientId }: Peer, payload: Uint8Array): boolean {
  if (!clientId.startsWith('taskctl-')) return false;
  const header = readHeader(payload, 0);
  return typeof header !== 'string' && header.length === payload.length && header.recordCount === 1;
}

/**
 * Returns a copy of the batches in which `peer` is the author of each command. Drops all headers that the client has
 * sent, so it can't name another author. The producer's sequence numbers stay, so a retry is still recognised.
 * `payload` must have valid batches.
 */
export function withAuthor(payload: Uint8Array, peer: Peer): Uint8Array {
  const isTyped = isTypedSubmit(peer, payload);
  const batches: Uint8Array[] = [];
  for (let at = 0; at < payload.length;) {
    const header = readHeader(payload, at) as BatchHeader;
    const builder = new BatchBuilder();
    readRecords(payload.subarray(at + headerBytes, at + header.length), 0, header.recordCount, (record) => {
      const headers = isTyped || needsAuthor(record) ? headersOf(peer, authorIn(record.headers)?.via) : [];
      if (!builder.append({ ...record, headers })) {
        throw new TaskdError(
          ErrorCode.TOO_LARGE,
          'the batch has no room for the names of its authors: send smaller batches',
        );
      }
    });
    batches.push(builder.finish({ ...header, batchClass: batchClass(header) }));
    at += header.length;
  }
  return Buffer.concat(batches);
}
