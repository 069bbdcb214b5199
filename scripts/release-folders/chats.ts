/** The set `chats-*` has values with types, work that children leave, held runs, conversations and versions. */
import assert from 'node:assert/strict';
import type { TaskdClient } from '../../src/client/client.js';
import {
  chatApps,
  chatFlows,
  chatsDueMs,
  deskTasks,
  largeTyped,
  renamedFlow,
  sweepTask,
  typed,
} from '../../test/support/released-chats.js';
import type { Effect, Program } from '../../test/support/released-declared.js';
import { all } from '../../test/support/released-folders.js';
import { until } from '../support/until.js';
import { type Recording, recordTwice } from './recording.js';
import { clientModule, type Life, workerModule } from './release.js';
import { childOf, fail, reaches, submitAs, WEEK_MS, waitsFor, waitsIn } from './runs.js';

const oldEffect: Effect = (_run, effect) => {
  if (effect === 'print 2') fail('the paper is jammed');
};

const programOf = (app: string): Program => ({ task: workerModule.task, app, author: 'old', effect: oldEffect });

async function writeValues(client: TaskdClient, app: string): Promise<void> {
  const id = await submitAs(client, app, 'typed', { processor: 'keep', arguments: typed });
  await client.runs.signal(id, 'parcel', largeTyped);
  await waitsIn(client, id, 'go');
}

async function writeLeftWork(client: TaskdClient, app: string): Promise<void> {
  for (const name of ['left', 'kept']) {
    const journey = { processor: 'journey', arguments: { name, keep: name === 'kept' } };
    await waitsIn(client, await submitAs(client, app, name, journey), 'paid');
  }
  const map = async (name: string, more: object): Promise<string> => {
    const items = [1, 2].map((page) => ({ name, page }));
    const key = { idempotencyKey: name, idempotencyMs: WEEK_MS };
    return (await client.runs.map(app, { processor: 'page', items, summary: 'bind', ...key, ...more })).id;
  };
  await reaches(client, await map('all pages', { retry: { attemptsMax: 1 } }), 'DEAD');
  const partial = await map('some pages', { retry: { attemptsMax: 2, delaysMs: [WEEK_MS] }, allowFailures: true });
  await until('a part waits for its retry', async () => {
    const states = (await all(client.runs.parts(partial))).map(({ state }) => state);
    return states.join() === 'SUCCEEDED,RETRY_WAIT';
  });
}

async function writeConversations(client: TaskdClient, app: string): Promise<void> {
  const { runs } = client;
  const approving = await submitAs(client, app, 'approving', { processor: 'approve' });
  await runs.signal(approving, 'approval', 'no car', { about: 'car' });
  await waitsFor(client, approving, 'steps');

  const stopped = await submitAs(client, app, 'stopped', { processor: 'race' });
  await waitsIn(client, await childOf(client, stopped, 'answer'), 'go');
  await runs.signal(stopped, 'stop');
  await waitsIn(client, stopped, 'go');

  const chat = await submitAs(client, app, 'chat', { processor: 'chat', arguments: 1 });
  await waitsIn(client, await childOf(client, chat, 'agent'), 'go');
}

/**
 * Kills the servers while two runs are held, and one has caught up with a renamed step. A worker that stops would wake
 * them.
 */
async function killWithHeldRuns({ servers, client, startWorker }: Life, app: string): Promise<void> {
  const older = await startWorker(app, renamedFlow(oldEffect, 'charge'));
  const names = ['held', 'held until a catch-up', 'caught up'];
  const ids: string[] = [];
  for (const name of names) ids.push(await submitAs(client, app, name, { processor: 'order', arguments: name }));
  for (const id of ids) await waitsIn(client, id, 'go');
  await older.drain();

  const newer = await startWorker(app, renamedFlow(oldEffect, 'bill'));
  for (const id of ids) await client.runs.signal(id, 'go');
  for (const id of ids) await waitsFor(client, id, 'mismatch');
  await client.runs.catchUp(ids[2]!);
  await waitsIn(client, ids[2]!, 'packed');
  await servers.stop('SIGKILL');
  await newer.stop();
}

async function writeVersions({ apps, budgets, calendars }: TaskdClient, app: string): Promise<void> {
  const first = { expectedVersion: 0 };
  await budgets.put(app, 'seats', { concurrency: 1, ...first });
  await calendars.put(app, 'closed', { days: ['12-25'], ...first });
  await apps.setLimits(app, { concurrency: 100, ...first });
  await apps.setRetention(app, { succeededMs: WEEK_MS, failedMs: WEEK_MS, ...first });
  const stale = budgets.put(app, 'seats', { concurrency: 2, ...first });
  await assert.rejects(stale, { code: clientModule.ErrorCode.CONFLICT });
}

/** The topic and the group have the app's name. */
async function writeGroup(client: TaskdClient, name: string): Promise<void> {
  const { deadRecords, topics } = client;
  const failAll = async (delaysMs: number[], isDone: (failures: number) => boolean | Promise<boolean>) => {
    let failures = 0;
    const consumer = client.consumer({ group: name, topics: [name], from: 'earliest', retry: { delaysMs } });
    const running = consumer.run(() => fail(`failure ${++failures}`));
    await until('the records have failed', () => isDone(failures));
    await consumer.close();
    await running;
  };
  await topics.create(name, { partitions: 1 });
  const producer = client.producer();
  for (const value of ['purged', 'replayed', 'dead']) await producer.send(name, { value });
  await failAll([], async () => (await deadRecords.list(name)).length === 3);
  await producer.send(name, { key: 'account-7', value: 'retried' });
  await failAll([chatsDueMs - Date.now()], (failures) => failures === 1);
  await producer.send(name, { key: 'account-7', value: 'behind the retried' });

  const [purged, replayed] = await deadRecords.list(name);
  await deadRecords.purge(name, { ids: [purged!.id] });
  await deadRecords.replay(name, { ids: [replayed!.id] });
}

async function writeChats(life: Life, app: string): Promise<void> {
  const worker = await life.startWorker(app, chatFlows(programOf(app)));
  for (const write of [writeValues, writeLeftWork, writeConversations]) await write(life.client, app);
  await worker.drain();
  for (const write of [writeVersions, writeGroup]) await write(life.client, app);
}

/** Writes the state that a shard keeps for only a day, and kills the servers. */
async function killAtDesk(life: Life, app: string): Promise<void> {
  const { client, startWorker } = life;
  const { jobs, runs } = client;
  const worker = await startWorker(app, {}, { tasks: deskTasks(programOf(app)) });
  await runs.result((await runs.submit(app, { processor: 'enrol', arguments: 'ann' })).id);
  const counting = await submitAs(client, app, 'counting', { processor: 'count' });
  for (const [idempotencyKey, value] of Object.entries({ 'set aside': 'one', rejected: -1 }))
    await assert.rejects(runs.ask(counting, 'add', value, { idempotencyKey }));
  await jobs.get(app, 'digest');
  await worker.drain();

  for (const hasSchedule of [true, false]) {
    const deployed = await startWorker(app, {}, { tasks: [sweepTask(programOf(app), hasSchedule)], jobSet: 'desk' });
    const hasJob = async () => (await jobs.list(app)).some(({ name }) => name === 'sweep');
    await until('the set is stored', async () => (await hasJob()) === hasSchedule);
    await deployed.drain();
  }
  await killWithHeldRuns(life, app);
}

export const recordChats: Recording = recordTwice(chatApps, writeChats, killAtDesk);
