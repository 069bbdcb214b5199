/**
 * A server that skipped a record of a newer release would go on with a wrong state, so it stops. That holds only for the
 * records of servers. A client's record of an unknown type is void, also for a newer server under the same rules, so no
 * client can stop a cluster.
 */
import { ErrorCode, TaskdError } from '../../base/errors.js';
import { ownRelease } from '../../model/releases.js';
import type { Runtime } from '../../runtime/runtime.js';
import { BatchClass } from '../batch/header.js';
import type { CommittedBatch } from './task-log.js';

/** Returns false if the batch must not be replayed. The server is then stopping. */
export type BatchCheck = (batch: CommittedBatch) => boolean;

/** `types` is the enum of the record types of the log `name`. */
export function knownTypes(runtime: Runtime, name: string, types: object): BatchCheck {
  const known = new Set<unknown>(Object.values(types));
  return ({ batchClass, records }) => {
    const unknown = batchClass === BatchClass.OWNER ? records.find(({ type }) => !known.has(type)) : undefined;
    if (unknown !== undefined) stopAtNewerData(runtime, unknownRecord(name, unknown.offset, unknown.type));
    return unknown === undefined;
  };
}

function unknownRecord(name: string, offset: number, type: number): TaskdError {
  const what = `${name} has a record of the unknown type ${type} at offset ${offset}`;
  const text = `${what}, so it needs a newer release than ${ownRelease.name}: start the release that wrote it`;
  return new TaskdError(ErrorCode.UNSUPPORTED_VERSION, text);
}

export function stopAtNewerData({ logger, process }: Runtime, { message }: TaskdError): void {
  logger.error({ reason: message }, 'this server must stop');
  process.halt('outdated');
}
