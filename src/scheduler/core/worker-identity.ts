import { ByteInterner } from '../../base/byte-interner.js';
import { RunList } from './run-list.js';

/**
 * Identifies one process of a worker: a worker that is restarted gets a new incarnation, and so a new identity. A lease
 * belongs to one identity.
 */
export interface WorkerIdentity {
  readonly workerId: string;
  readonly bytes: Uint8Array;
  readonly incarnation: number;
  /**
   * This worker's leases that aren't attached to a session. This happens, for example, when the shard has moved to a
   * new scheduler and the worker hasn't reconnected yet.
   */
  readonly unclaimed: RunList;
}

const fromUtf8 = new TextDecoder();

/** An identity exists as long as a run or a session refers to it. */
export function workerIdentities(): ByteInterner<WorkerIdentity> {
  return new ByteInterner((bytes, incarnation) => ({
    workerId: fromUtf8.decode(bytes),
    bytes,
    incarnation,
    unclaimed: new RunList(),
  }));
}
