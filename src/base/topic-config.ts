/** The settings of a topic, with their defaults and limits. Clients and brokers use the same checks. */

import { shown } from './options.js';
import { dayMs } from './typed-numbers.js';

/** The settings that were set for a topic. An absent setting has its default. */
export interface TopicConfig<D = number> {
  /** Delete a segment when its newest record is older than this: 1 s to 100 years, or 0 for never. Default: 7 days. */
  readonly retentionMs?: D;
  /**
   * Delete a partition's oldest segment if the later segments hold at least this many bytes (1 MiB or more). 0, the
   * default: no limit.
   */
  readonly retentionBytes?: number;
  /**
   * How long the broker may delay syncing records to disk. With 0, the default, the broker answers a produce request
   * once the records are on disk. Above 0, it answers without waiting for the sync, so a power loss can lose the newest
   * records. At most 60,000. Replicated brokers always use 0, and refuse requests to set a higher value.
   */
  readonly flushIntervalMs?: D;
  /**
   * The delay before each retry of a record that a consumer has failed to process. There is one retry per delay.
   * Give 1 to 32 delays of 1 ms to 1 year. Default: 1 s, 10 s, 1 min, 10 min.
   */
  readonly retryDelaysMs?: readonly D[];
}

/** A topic's effective settings: each has the value that was set, or else its default. */
export type FullTopicConfig = Required<TopicConfig>;
export type TopicSetting = keyof TopicConfig;

const yearMs = 365 * dayMs;

export const topicConfigDefaults: FullTopicConfig = {
  retentionMs: 7 * dayMs,
  retentionBytes: 0,
  flushIntervalMs: 0,
  retryDelaysMs: [1_000, 10_000, 60_000, 600_000],
};
export const topicSettings: readonly TopicSetting[] = Object.keys(topicConfigDefaults) as TopicSetting[];

export const retentionMsMin = 1_000;
const retentionMsMax = 100 * yearMs;
const retentionBytesMin = 1024 * 1024;
export const flushIntervalMsMax = 60_000;
export const topicRetriesMax = 32;

/** Fills in the defaults. Internal topics have no retention limit by default, because taskd trims them explicitly. */
export function fullTopicConfig(config: TopicConfig, internal: boolean): FullTopicConfig {
  const defaults = internal ? { ...topicConfigDefaults, retentionMs: 0 } : topicConfigDefaults;
  return { ...defaults, ...config };
}

/** Returns what is wrong with the first invalid setting, or undefined if all are valid. */
export function topicConfigProblem(config: TopicConfig): string | undefined {
  const { retentionMs, retentionBytes, flushIntervalMs, retryDelaysMs } = config;
  if (retentionMs !== undefined && retentionMs !== 0 && !isWithin(retentionMs, retentionMsMin, retentionMsMax)) {
    return `retentionMs is ${retentionMs}: give 0 to keep records forever, or ${retentionMsMin} to ${retentionMsMax}`;
  }
  if (
    retentionBytes !== undefined &&
    retentionBytes !== 0 &&
    !isWithin(retentionBytes, retentionBytesMin, Number.MAX_SAFE_INTEGER)
  ) {
    return `retentionBytes is ${retentionBytes}: give 0 for no limit, or at least ${retentionBytesMin} for each partition`;
  }
  if (flushIntervalMs !== undefined && !isWithin(flushIntervalMs, 0, flushIntervalMsMax)) {
    return `flushIntervalMs is ${flushIntervalMs}: give 0 to sync before each answer, or up to ${flushIntervalMsMax}`;
  }

  if (retryDelaysMs === undefined) return undefined;
  if (!Array.isArray(retryDelaysMs))
    return `retryDelaysMs is ${shown(retryDelaysMs)}: give an array, such as [1000, 60000]`;
  if (retryDelaysMs.length === 0) return 'retryDelaysMs is empty: give at least one delay';
  if (retryDelaysMs.length > topicRetriesMax) {
    return `retryDelaysMs has ${retryDelaysMs.length} entries; at most ${topicRetriesMax} are allowed`;
  }
  const at = retryDelaysMs.findIndex((delay) => !isWithin(delay, 1, yearMs));
  return at < 0
    ? undefined
    : `retryDelaysMs contains ${shown(retryDelaysMs[at])}: each delay must be 1 to ${yearMs} ms`;
}

function isWithin(value: number, min: number, max: number): boolean {
  return Number.isSafeInteger(value) && value >= min && value <= max;
}
