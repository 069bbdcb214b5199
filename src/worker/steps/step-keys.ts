/** The idempotency keys of steps. */
import { uuidV5, uuidV8 } from '../../base/uuids.js';
import type { JournalStart } from './journal-link.js';

/** The namespace of a run's keys. */
export function idempotencyBase({ shard, originRun, originMs }: JournalStart): string {
  return uuidV8(`${shard}:${originRun}:${originMs}`);
}

/** An HTTP worker gets the base and computes this itself, so it is a function that each UUID library has. */
export function stepKey(start: JournalStart, name: string): string {
  return uuidV5(idempotencyBase(start), name);
}
