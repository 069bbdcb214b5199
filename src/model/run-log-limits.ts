/**
 * Limits for run logs: the lines that processors log, which are stored in the topic taskd.run-logs. Workers enforce the
 * per-line and per-attempt limits; schedulers enforce the topic's limits.
 *
 * Logging never blocks a run. When a limit is reached, lines are dropped, and an extra line reports how many.
 */

import { assert } from '../base/errors.js';
import { metaBytesMax } from '../base/limits.js';
import { dayMs } from '../base/typed-numbers.js';

const KIB = 1024;
const MIB = 1024 * KIB;

/** Longest line, as UTF-8. The rest of a longer line is cut off. */
export const logLineBytesMax: number = 8 * KIB;
/** Lines that one attempt may write per second. */
export const logLinesPerSecondMax: number = 1_000;
/** Bytes that one attempt may write. Of the lines after this limit, only the last are kept (see `logTailBytes`). */
export const logAttemptBytesMax: number = 1 * MIB;
/** If an attempt's last lines exceed a limit, up to this many bytes of them are sent anyway when the attempt ends. */
export const logTailBytes: number = 64 * KIB;
/** Maximum bytes that a worker buffers across all its runs, for example while it is disconnected. */
export const logWaitingBytesMax: number = 8 * MIB;
/** Interval at which a worker sends log lines. */
export const logSendMs: number = 100;
/** Maximum bytes that a worker sends in each period of `logSendMs`. */
export const logSendBytesMax: number = 256 * KIB;
/** Maximum bytes per send for a running attempt that has exceeded a limit. More would delay other runs' lines. */
export const logFloodSendBytes: number = 16 * KIB;
/** Maximum bytes sent to the scheduler but not yet acknowledged. */
export const logUnconfirmedBytesMax: number = 1 * MIB;
/** Maximum bytes of log lines in one *part*, which is one record of the topic. */
export const logPartBytesMax: number = 64 * KIB;

/** Number of partitions of the topic taskd.run-logs. All lines of a run are in the same partition. The last has copies. */
export const logPartitions: number = 8;
export const logRetentionMs: number = 30 * dayMs;
/** Retention size per partition. */
export const logRetentionBytes: number = 512 * MIB;
/** How much of an app's lines and output a scheduler copies in a day. The copies of 30 days take a quarter of their partition. */
export const logCopiedBytesMax: number = 4 * MIB;
/** Clients read a run's log in pages. A page ends once it reaches this size. */
export const logPageBytes: number = 256 * KIB;
/** Maximum bytes of the partition that are scanned for one page. */
export const logSearchBytesMax: number = 16 * MIB;
/**
 * When a scan for a run's lines finds a batch that looks too new to contain any, it continues for this many bytes. The
 * broker's clock may have been ahead when it appended that batch, so lines of the run may still follow.
 */
export const logPastEndBytes: number = 1 * MIB;
/** A worker can announce that more lines will follow. The run's log then counts as incomplete for at most this long. */
export const logMoreMs: number = 10_000;
/** Maximum number of concurrent page requests per scheduler, whether scanning or waiting. */
export const logReadersMax: number = 256;
/** Further places for requests that don't wait, so that followers can't lock them out. */
export const logReadersReserve: number = 64;

assert(logLineBytesMax < Math.min(logFloodSendBytes, logPartBytesMax), 'a line must fit in a part');
assert(logPartBytesMax <= logSendBytesMax, 'a part must fit in one send');
assert(logPageBytes + 2 * logPartBytesMax < metaBytesMax, 'a full page plus one more part must fit in a frame');
