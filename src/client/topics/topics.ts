import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { peekedRecordsMax, peekedRecordsUsual } from '../../base/limits.js';
import { checkBoolean, integerIn } from '../../base/option-values.js';
import { checkOptions, type OptionNames, shown } from '../../base/options.js';
import type { Duration } from '../../base/time-options.js';
import {
  type FullTopicConfig,
  fullTopicConfig,
  type TopicConfig,
  type TopicSetting,
  topicConfigProblem,
} from '../../base/topic-config.js';
import { parseDelayedId } from '../../model/delay-level.js';
import { checkName } from '../../model/job-definition.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import {
  alterTopic,
  createTopic,
  deleteTopic,
  describeTopics,
  peekDelayed,
  peekLatest,
} from '../../net/wire/methods.js';
import { readTopicConfig, wireSettings, writeTopicConfig } from '../../net/wire/topic-config.js';
import { formatAddress } from '../../runtime/net.js';
import type { TopicSource } from '../client-network.js';
import {
  type DelayedRecords,
  type DelayedRecordsOptions,
  delayedRecordsOf,
  type LatestRecords,
  type LatestRecordsOptions,
  latestRecordsOf,
} from './peeked-records.js';

/** A topic and its settings. */
export interface TopicInfo {
  /** The number that stands for the topic in the protocol. A new topic with an old name gets a new number. */
  readonly topicId: number;
  /** The name by which producers and consumers refer to the topic. */
  readonly name: string;
  /** Number of partitions. They are numbered from 0. */
  readonly partitions: number;
  /** Number of brokers that keep a copy of each partition. */
  readonly replicas: number;
  /** True for taskd's own topics. Clients can't change or delete them. */
  readonly internal: boolean;
  /** The effective settings, defaults included. */
  readonly config: FullTopicConfig;
  /** The settings that were set explicitly for this topic. Unlike `config`, this omits the defaults. */
  readonly configured: TopicConfig;
}

/** The leader, offsets and size of one partition of a topic. */
export interface PartitionInfo {
  /** The partition's number within its topic, from 0. */
  readonly partition: number;
  /** `host:port`; undefined while the partition has no leader. */
  readonly leader: string | undefined;
  /** The number of the leader's term. It grows when a new leader is elected. */
  readonly term: number;
  /** Offset of the first record that can be read. */
  readonly logStart: number;
  /** Offset that the next record gets. */
  readonly logEnd: number;
  /** Consumers can read the records below this offset. */
  readonly highWatermark: number;
  /** The size of the partition's log. */
  readonly bytes: number;
  /** Why the partition is unavailable or read-only; undefined when it works normally. */
  readonly problem: string | undefined;
}

/** What `topics.describe` returns: a topic's settings, and the state of its partitions. */
export interface TopicDescription extends TopicInfo {
  /** One entry for each partition, with its leader, offsets and size. */
  readonly states: readonly PartitionInfo[];
}

/** The options of `topics.create`. */
export interface TopicOptions extends TopicConfig<Duration> {
  /** Number of partitions. In a group, each is read by one consumer at a time. `topics.alter` can add more. */
  readonly partitions: number;
  /** Don't fail if the topic exists already with the same number of partitions. */
  readonly ifAbsent?: boolean;
}

/** Settings to change. `null` resets a setting to its default. */
export type TopicChange = { readonly [S in TopicSetting]?: TopicConfig<Duration>[S] | null } & {
  /**
   * The new number of partitions, which can only grow. Existing records are not moved. After the change, a new record
   * can go to a different partition than the existing records with the same key.
   */
  readonly partitions?: number;
};

const changeNames: OptionNames<TopicChange> = {
  partitions: true,
  retentionMs: true,
  retentionBytes: true,
  flushIntervalMs: true,
  retryDelaysMs: true,
};
const topicNames: OptionNames<TopicOptions> = { ...changeNames, ifAbsent: true };
const latestNames: OptionNames<LatestRecordsOptions> = { limit: true };
const delayedNames: OptionNames<DelayedRecordsOptions> = { limit: true, after: true };

/** Creates, changes, describes and deletes the cluster's topics. */
export class Topics {
  readonly #source: TopicSource;

  /** @internal */
  constructor(source: TopicSource) {
    this.#source = source;
  }

  /** Returns the topics with their settings. `describe` also has the state of a topic's partitions. */
  async list(): Promise<readonly TopicInfo[]> {
    const { topics } = await this.#source.ask(describeTopics, { names: [] });
    return (topics as taskd.Topic[]).map(topicOf);
  }

  /** One topic with the state of its partitions. Rejects with NOT_FOUND if there is no such topic. */
  async describe(name: string): Promise<TopicDescription> {
    checkName(name, 'the topic');
    const { topics, partitions } = await this.#source.ask(describeTopics, { names: [name] });
    const [topic] = topics as taskd.Topic[];
    if (topic === undefined) throw new TaskdError(ErrorCode.NOT_FOUND, `there is no topic "${name}"`);
    return { ...topicOf(topic), states: (partitions as taskd.PartitionState[]).map((state) => stateOf(state, topic)) };
  }

  /**
   * Returns the beginnings of a topic's latest records, over all its partitions. No group notices that. Needs the right
   * to consume the topic. Rejects with NOT_FOUND if there is no such topic, and with INVALID for taskd's own topics.
   */
  async latestRecords(name: string, options: LatestRecordsOptions = {}): Promise<LatestRecords> {
    checkOptions(options, 'topics.latestRecords', latestNames);
    return latestRecordsOf(await this.#source.ask(peekLatest, peekRequest(name, options)));
  }

  /** Like `latestRecords`, for one page of the delayed records that are neither delivered nor cancelled. */
  async delayedRecords(name: string, options: DelayedRecordsOptions = {}): Promise<DelayedRecords> {
    checkOptions(options, 'topics.delayedRecords', delayedNames);
    const { after } = options;
    if (after !== undefined) parseDelayedId(String(after));
    const request = { ...peekRequest(name, options), after: after ?? '' };
    return delayedRecordsOf(await this.#source.ask(peekDelayed, request));
  }

  /**
   * Resolves once the topic can be used. Rejects with ALREADY_EXISTS if the name is taken. With `ifAbsent`, an existing
   * topic with the same number of partitions is accepted.
   *
   * A topic's name has 1 to 128 letters, digits, `.`, `_` and `-`. Names that begin with `__` or `taskd.` are reserved.
   * Avoid `retry.` and `dlq.` too: a consumer group could take such a topic for its retries or dead letters.
   */
  async create(name: string, options: TopicOptions): Promise<TopicInfo> {
    checkName(name, 'the topic');
    const { partitions, ifAbsent, ...config } = checkOptions(options, 'topics.create', topicNames);
    checkBoolean(ifAbsent, 'ifAbsent');
    check(config, partitions);
    const request = { name, partitions, replicas: 1, ifAbsent: ifAbsent ?? false, config: writeTopicConfig(config) };
    const { topic } = await this.#source.ask(createTopic, request);
    return topicOf(topic as taskd.Topic);
  }

  /**
   * Changes a topic's settings or its number of partitions. New settings apply immediately, even to existing records.
   * Running consumers see new retry delays within 30 s.
   * Rejects with NOT_FOUND for an unknown topic, with INVALID for an invalid change, and with FORBIDDEN for taskd's own
   * topics.
   */
  async alter(name: string, change: TopicChange): Promise<TopicInfo> {
    checkName(name, 'the topic');
    const { partitions, ...settings } = checkOptions(change, 'topics.alter', changeNames);
    const entries = Object.entries(settings) as [TopicSetting, TopicConfig[TopicSetting] | null][];
    const unset = entries.filter(([, value]) => value === null).map(([setting]) => wireSettings[setting]);
    const config = Object.fromEntries(entries.filter(([, value]) => value != null)) as TopicConfig;
    check(config, partitions);
    const request = { name, unset, partitions: partitions ?? 0, config: writeTopicConfig(config) };
    const { topic } = await this.#source.ask(alterTopic, request);
    this.#source.forgetNamed(name);
    return topicOf(topic as taskd.Topic);
  }

  /**
   * Deletes a topic with all its records. Its name can be reused immediately, for a new and separate topic. The files
   * are deleted after a day, or earlier if disk space is short.
   */
  async remove(name: string): Promise<void> {
    checkName(name, 'the topic');
    await this.#source.ask(deleteTopic, { name });
    this.#source.forgetNamed(name);
  }
}

/**
 * Throws INVALID for an invalid setting or number of partitions. The client must check these itself: the request's
 * encoder silently rounds or truncates invalid numbers, so the broker can't detect them.
 */
function check(config: TopicConfig, partitions: number | undefined): void {
  if (partitions !== undefined && !(Number.isSafeInteger(partitions) && partitions >= 1 && partitions < 2 ** 32)) {
    throw invalid(
      `partitions is ${shown(partitions)}: give a whole number below 2^32; a topic needs at least 1 partition`,
    );
  }
  const problem = topicConfigProblem(config);
  if (problem !== undefined) throw invalid(problem);
}

function peekRequest(topic: string, { limit = peekedRecordsUsual }: LatestRecordsOptions): taskd.IPeekLatestRequest {
  checkName(topic, 'the topic');
  return { topic, countMax: integerIn(limit, 'limit', 1, peekedRecordsMax) };
}

function topicOf({ topicId, name, partitions, replicas, internal, config }: taskd.Topic): TopicInfo {
  const configured = readTopicConfig(config);
  return { topicId, name, partitions, replicas, internal, config: fullTopicConfig(configured, internal), configured };
}

function stateOf(state: taskd.PartitionState, topic: taskd.Topic): PartitionInfo {
  const { partition, term, logStart, logEnd, highWatermark, bytes, problem } = state;
  const leader = topic.leaders?.[partition];
  return {
    partition,
    leader: leader?.host ? formatAddress({ host: leader.host, port: leader.port ?? 0 }) : undefined,
    term,
    logStart,
    logEnd,
    highWatermark,
    bytes,
    problem: problem || undefined,
  };
}
