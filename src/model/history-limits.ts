/** Limits for the history of ended runs. Shared by schedulers, brokers and clients. */
import { assert } from '../base/errors.js';
import { metaBytesMax } from '../base/limits.js';

const KIB = 1024;
const MIB = 1024 * KIB;

/** A run's entry in the history has this much of its arguments and of its result. Larger ones are in its details. */
export const historyPayloadBytesMax: number = 8 * KIB;
/** A piece of a run's details has at most this size. One entry of a journal always fits. */
export const historyPieceBytes: number = 256 * KIB;
/** Once the details of a run have this size, the values of its further steps are left out. */
export const historyValuesBytesMax: number = 32 * MIB;
/**
 * Retention limit of taskd.history, in bytes. The limit can be low, because the broker copies new runs from this topic
 * to its history files within seconds.
 */
export const historyTopicBytes: number = 256 * MIB;

/** Maximum number of runs in one page of search results. */
export const historyPageMax: number = 1_000;
/** A page ends once it reaches this size. */
export const historyPageBytes: number = 512 * KIB;

assert(
  historyPageBytes + 8 * historyPayloadBytesMax < metaBytesMax,
  'a full page plus one more run must fit in a frame',
);
