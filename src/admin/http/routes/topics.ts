import { z } from 'zod';
import { ErrorCode, isTaskdError, TaskdError } from '../../../base/errors.js';
import { httpDeliveryTimeoutMs } from '../../../base/limits.js';
import { definedFields } from '../../../base/options.js';
import type { OutgoingRecord } from '../../../client/topics/outgoing-record.js';
import type { Delivered } from '../../../link/producer/producer.js';
import type { ControlClient } from '../../operations/control-client.js';
import { stateJson, topicJson } from '../../operations/topics.js';
import { instant } from '../instant-shape.js';
import { namedObject } from '../named-shapes.js';
import { type Route, route } from '../route.js';
import { bytes } from '../shapes.js';

const recordsMax = 1_000;
const topicPath = '/topics/{topic}';

const text = z.string();
const count = z.int().min(0);

const settings = {
  retentionMs: count.describe('Delete records when they are older than this. 0: keep them'),
  retentionBytes: count.describe('When a partition exceeds this size, delete its oldest records. 0: no limit'),
  flushIntervalMs: count.describe(
    '0: records are on disk before the answer. Otherwise they are written within this time',
  ),
  retryDelaysMs: z.array(count).describe('Delays before the retries of a record that a consumer could not process'),
};
const config = namedObject('TopicConfig', settings);

const topicShape = {
  ...{ name: text, topicId: count, partitions: count, replicas: count },
  internal: z.boolean().describe("True for taskd's own topics, which can't be changed"),
  config: config.describe('All settings, including defaults'),
  configured: config.partial().meta({ id: 'TopicSettings' }).describe('The settings that were set for this topic'),
};
const topic = namedObject('Topic', topicShape);

const partition = namedObject('PartitionState', {
  ...{ partition: count, leader: text.nullable(), term: count, logStart: count, logEnd: count },
  ...{ highWatermark: count, bytes: count, problem: text.nullable() },
});

const change = namedObject('TopicChange', {
  partitions: count.optional().describe('A larger number of partitions'),
  retentionMs: settings.retentionMs.nullable().optional(),
  retentionBytes: settings.retentionBytes.nullable().optional(),
  flushIntervalMs: settings.flushIntervalMs.nullable().optional(),
  retryDelaysMs: settings.retryDelaysMs.nullable().optional(),
});

const newRecord = namedObject('NewRecord', {
  key: bytes.optional().describe('Records with the same key go to the same partition'),
  value: bytes.optional(),
  headers: z.record(text, bytes).optional(),
  partition: count.optional(),
  delayMs: count.optional().describe('Deliver the record to consumers after this time'),
  deliverAt: instant.optional().describe('Deliver the record at this time, instead of delayMs'),
});

const stored = namedObject('StoredRecord', {
  ...{ partition: count, offset: count, appendTimestampMs: count },
  delayedId: text.optional().describe('Set for a delayed record. Use DELETE /delayed/{id} to cancel the record'),
});

const bytesOf = (sent: z.infer<typeof bytes>): string | Uint8Array =>
  typeof sent === 'string' ? sent : Buffer.from(sent.base64, 'base64');

function recordOf({ key, value, headers, deliverAt, ...rest }: z.infer<typeof newRecord>): OutgoingRecord {
  const named = Object.entries(headers ?? {}).map(([name, each]) => [name, bytesOf(each)]);
  return definedFields({
    ...rest,
    key: key === undefined ? undefined : bytesOf(key),
    value: value === undefined ? undefined : bytesOf(value),
    headers: headers === undefined ? undefined : Object.fromEntries(named),
    deliverAtMs: deliverAt === undefined ? undefined : Date.parse(deliverAt),
  });
}

/** One cached producer per client. Closing the client also closes its producer. */
const producers = new WeakMap<ControlClient, ReturnType<ControlClient['producer']>>();

async function produce(client: ControlClient, name: string, records: readonly OutgoingRecord[]): Promise<Delivered[]> {
  const producer = producers.get(client) ?? client.producer({ deliveryTimeoutMs: httpDeliveryTimeoutMs });
  producers.set(client, producer);
  // The producer may have known an earlier topic with this name. After NOT_FOUND, it looks the name up again.
  const send = (record: OutgoingRecord): Promise<Delivered> =>
    producer
      .send(name, record)
      .catch((error: unknown) =>
        isTaskdError(error, ErrorCode.NOT_FOUND) ? producer.send(name, record) : Promise.reject(error),
      );
  const ends = await Promise.allSettled(records.map(send));
  const done = ends.flatMap((end) => (end.status === 'fulfilled' ? [end.value] : []));
  const failed = ends.find((end) => end.status === 'rejected');
  if (failed === undefined) return done;
  if (done.length === 0) throw failed.reason;
  const message = `${done.length} of ${ends.length} records were stored; another failed: ${failed.reason.message}`;
  throw new TaskdError(ErrorCode.OUTCOME_UNKNOWN, message, { cause: failed.reason });
}

export const topicRoutes: readonly Route[] = [
  route({
    method: 'GET',
    path: '/topics',
    id: 'listTopics',
    summary: 'List all topics.',
    status: 200,
    answer: namedObject('TopicList', { topics: z.array(topic) }),
    handle: async ({ client }) => ({ topics: (await client.topics.list()).map(topicJson) }),
  }),
  route({
    method: 'POST',
    path: topicPath,
    id: 'createTopic',
    summary: 'Create a topic.',
    body: namedObject('TopicDefinition', {
      partitions: count,
      ...config.partial().shape,
      retryDelaysMs: settings.retryDelaysMs.nullish(),
    }),
    status: 201,
    answer: topic,
    handle: async ({ client, path, body }) =>
      topicJson(
        await client.topics.create(
          path['topic']!,
          definedFields({ ...body, retryDelaysMs: body.retryDelaysMs ?? undefined }),
        ),
      ),
  }),
  route({
    method: 'GET',
    path: topicPath,
    id: 'getTopic',
    summary: 'Show a topic and the state of its partitions.',
    status: 200,
    answer: namedObject('TopicDetails', { ...topicShape, states: z.array(partition) }),
    handle: async ({ client, path }) => {
      const { states, ...found } = await client.topics.describe(path['topic']!);
      return { ...topicJson(found), states: states.map(stateJson) };
    },
  }),
  route({
    method: 'PATCH',
    path: topicPath,
    id: 'changeTopic',
    summary: 'Change some settings of a topic, or add partitions. Null resets a setting.',
    body: change,
    status: 200,
    answer: topic,
    handle: async ({ client, path, body }) => topicJson(await client.topics.alter(path['topic']!, definedFields(body))),
  }),
  route({
    method: 'DELETE',
    path: topicPath,
    id: 'deleteTopic',
    summary: 'Delete a topic with all its records.',
    status: 204,
    handle: async ({ client, path }) => client.topics.remove(path['topic']!),
  }),
  route({
    method: 'POST',
    path: `${topicPath}/records`,
    id: 'storeRecords',
    summary: 'Store records in a topic.',
    body: namedObject('NewRecordList', { records: z.array(newRecord).min(1).max(recordsMax) }),
    status: 201,
    answer: namedObject('StoredRecordList', { records: z.array(stored).describe('In the order of the request') }),
    handle: async ({ client, path, body }) => ({
      records: await produce(client, path['topic']!, body.records.map(recordOf)),
    }),
  }),
  route({
    method: 'DELETE',
    path: '/delayed/{id}',
    id: 'cancelDelayed',
    summary: 'Cancel a record before it is delivered.',
    status: 204,
    handle: async ({ client, path }) => {
      if (await client.cancelDelayed(path['id']!)) return;
      const message = `there is nothing to cancel: ${path['id']} was delivered, was cancelled before, or never existed`;
      throw new TaskdError(ErrorCode.NOT_FOUND, message);
    },
  }),
];
