import { invalid } from '../../base/errors.js';
import { deliveryTimeoutMs } from '../../base/limits.js';
import { checkOptions, type OptionNames, shown } from '../../base/options.js';
import type { Duration } from '../../base/time-options.js';
import { Compression } from '../../storage/batch/body.js';

/** The options of `client.producer`: how it batches, buffers and compresses records. */
export interface ProducerOptions {
  /**
   * Once a batch reaches this many bytes, it is sent without waiting for `lingerMs`. If too many earlier batches are
   * still in flight, it can't be sent yet, and keeps growing beyond this size. Default 64 KiB.
   */
  readonly batchBytes?: number;
  /**
   * How long a batch waits for more records while another batch of its partition is unacknowledged. If all earlier
   * batches are acknowledged, the batch is sent immediately. In milliseconds, 0 to 5. Default 2.
   */
  readonly lingerMs?: Duration;
  /** Maximum time from a call of `send` until its promise settles, retries included. Default 2 minutes. */
  readonly deliveryTimeoutMs?: Duration;
  /**
   * Size of the buffer for records that are not acknowledged yet. When it is full, further sends wait for room. Default
   * 64 MiB.
   *
   * The records that wait for room have a separate, fixed limit of 64 MiB. Beyond that limit, sends reject with BUSY.
   */
  readonly bufferBytesMax?: number;
  /** Compression of batches, on the network and on disk. Default 'none'. */
  readonly compression?: 'none' | 'gzip';
}

const producerOptions: OptionNames<ProducerOptions> = {
  batchBytes: true,
  lingerMs: true,
  deliveryTimeoutMs: true,
  bufferBytesMax: true,
  compression: true,
};

/** The validated options, with defaults applied. */
export interface ProducerSettings {
  readonly batchBytes: number;
  readonly lingerMs: number;
  readonly deliveryTimeoutMs: number;
  readonly bufferBytesMax: number;
  readonly compression: Compression;
}

const kib = 1024;
const mib = 1024 * kib;
const compressions: Readonly<Record<string, Compression>> = { none: Compression.NONE, gzip: Compression.GZIP };

/** Throws INVALID for an invalid option. The message lists the allowed values. */
export function producerSettings(given: ProducerOptions): ProducerSettings {
  const options = checkOptions(given, 'the producer', producerOptions);
  const name = options.compression ?? 'none';
  const compression = Object.hasOwn(compressions, name) ? compressions[name] : undefined;
  if (compression === undefined) throw invalid(`compression is ${JSON.stringify(name)}: choose 'none' or 'gzip'`);
  return {
    batchBytes: within('batchBytes', options.batchBytes ?? 64 * kib, 1, mib),
    lingerMs: within('lingerMs', options.lingerMs ?? 2, 0, 5),
    deliveryTimeoutMs: within('deliveryTimeoutMs', options.deliveryTimeoutMs ?? deliveryTimeoutMs, 1, 24 * 3_600_000),
    bufferBytesMax: within('bufferBytesMax', options.bufferBytesMax ?? 64 * mib, kib, Number.MAX_SAFE_INTEGER),
    compression,
  };
}

function within(name: string, value: number, min: number, max: number): number {
  if (typeof value === 'number' && value >= min && value <= max) return value;
  throw invalid(`${name} is ${shown(value)}: give a number from ${min} to ${max}`);
}
