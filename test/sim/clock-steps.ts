/**
 * What a wrong wall clock does. The clock of the server, or that of its clients, is wrong for 28 s and then right again.
 */
import assert from 'node:assert/strict';
import { TaskdClient } from '../../src/client/client.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { elapse } from '../../src/runtime/waiting.js';
import { Worker } from '../../src/worker/worker.js';
import { startStandalone } from '../support/standalone.js';

const address = { host: '127.0.0.1', port: 7400 };
const hourMs = 3_600_000;
const dayMs = 24 * hourMs;
const steps = [
  ['-1 h', -hourMs],
  ['+8 days', 8 * dayMs],
  ['+2 years', 730 * dayMs],
] as const;

/** Seconds between an event and its effect. */
type Seconds = number;

interface Seen {
  /** Nominal times of the job's fires. */
  readonly fires: number[];
  readonly firesAfter: number[];
  readonly retries: Seconds[];
  readonly delayedRuns: Seconds[];
  readonly delayedRecords: Seconds[];
  readonly recordRetries: Seconds[];
  readonly latest: string[];
  recordsLeft: number;
  groupsLeft: number;
  /** A run that was delayed while the clock was wrong has started after a later restart of the server. */
  hasLateRunStarted: boolean;
}

async function see(who: 'server' | 'client', stepMs: number): Promise<Seen> {
  // With a faster network, `from: 'latest'` would ask within the same millisecond, and no search by time would run.
  const world = new SimWorld(1, { network: { typicalMs: 3, slowMs: 3, slowChance: 0 } });
  const seen: Seen = {
    ...{ fires: [], firesAfter: [], retries: [], delayedRuns: [], delayedRecords: [], recordRetries: [], latest: [] },
    ...{ recordsLeft: 0, groupsLeft: 0, hasLateRunStarted: false },
  };
  let isOver = false;
  const seconds = (sinceMs: number): Seconds => Math.round((world.nowMs - sinceMs) / 1_000);
  world.process('server').start(async (runtime) => {
    await startStandalone(runtime, { dataFolder: '/data', listen: address, shards: 1, segmentBytes: 10_000 });
  });
  world.process('client').start(async (runtime) => {
    await use(runtime);
    isOver = true;
  });

  async function use(runtime: Runtime): Promise<void> {
    const { clock } = runtime;
    const client = new TaskdClient({ servers: [address], runtime });
    const processors = {
      tick: (_: unknown, { dueMs }: { dueMs: number }) => void seen.fires.push(dueMs),
      delayed: ({ atMs }: { atMs: number }) => void seen.delayedRuns.push(seconds(atMs)),
      late: () => {
        seen.hasLateRunStarted = true;
      },
      failing: async ({ atMs }: { atMs: number }, { attempt }: { attempt: number }) => {
        if (attempt === 1) throw new Error('the first attempt fails');
        seen.retries.push(seconds(atMs));
      },
    };
    await new Worker({ servers: [address], app: 'a', processors, runtime }).start();
    await client.topics.create('old', { partitions: 1, retentionMs: 7 * dayMs });
    await client.topics.create('new', { partitions: 1, retryDelaysMs: [60_000] });
    const producer = client.producer();
    for (let i = 0; i < 30; i++) await producer.send('old', { value: 'x'.repeat(1_000) });
    const read = client.consumer({ group: 'g', topics: ['old'] });
    void read.run(() => {});
    await elapse(clock, 5_000);
    await read.close();
    // After a restart, only the wall clock says how old the records are.
    world.process('server').kill();
    world.process('server').restart();
    await elapse(clock, 3_000);
    const delayed = client.consumer({ group: 'h', topics: ['new'] });
    void delayed.run((record) => {
      const { atMs, isFailing } = record.json() as { atMs: number; isFailing: boolean };
      if (isFailing && record.attempt === 1) throw new Error('the first attempt fails');
      (isFailing ? seen.recordRetries : seen.delayedRecords).push(seconds(atMs));
    });
    await client.jobs.put('a', 'tick', { processor: 'tick', cron: '*/10 * * * * *' });

    /** Submits work that is due in a minute. */
    const submit = async (): Promise<void> => {
      const atMs = world.nowMs;
      const retry = { delaysMs: [60_000] };
      await client.runs.submit('a', { processor: 'delayed', arguments: { atMs }, delayMs: 60_000 });
      await client.runs.submit('a', { processor: 'failing', arguments: { atMs }, retry });
      await producer.send('new', { value: JSON.stringify({ atMs }), delayMs: 60_000 });
      await producer.send('new', { value: JSON.stringify({ atMs, isFailing: true }) });
    };
    const latest = async (name: string): Promise<void> => {
      const consumer = client.consumer({ topics: ['old'], from: 'latest' });
      void consumer.run((record) => void seen.latest.push(`${name}: ${record.text()}`));
      await elapse(clock, 1_000);
      await producer.send('old', { value: name });
      await elapse(clock, 1_000);
      await consumer.close();
    };
    await submit();
    await elapse(clock, 15_000);
    world.process(who).stepWall(stepMs);
    await elapse(clock, 1_000);
    // The answer contains the server's time.
    await client.topics.describe('new');
    await submit();
    await client.runs.submit('a', { processor: 'late', delayMs: 160_000 });
    await latest('wrong');
    await elapse(clock, 25_000);
    world.process(who).stepWall(-stepMs);
    const count = seen.fires.length;
    await elapse(clock, 1_000);
    await submit();
    await latest('right');
    await elapse(clock, 118_000);
    seen.firesAfter.push(...seen.fires.slice(count));
    const { states } = await client.topics.describe('old');
    seen.recordsLeft = states[0]!.logEnd - states[0]!.logStart;
    seen.groupsLeft = (await client.groups.list()).length;
    world.process('server').kill();
    world.process('server').restart();
    for (let i = 0; i < 170 && !seen.hasLateRunStarted; i++) await elapse(clock, 1_000);
  }

  await world.run({ untilMs: 400_000, until: () => isOver });
  if (!isOver) throw new Error('the client did not finish');
  return seen;
}

interface ClockStep {
  readonly who: 'server' | 'client';
  readonly name: string;
  readonly stepMs: number;
}

export const clockSteps: readonly ClockStep[] = (['server', 'client'] as const).flatMap((who) =>
  steps.map(([name, stepMs]) => ({ who, name, stepMs })),
);

/** Resolves with what each part did. Rejects if that is wrong. */
export async function runClockStep({ who, stepMs }: ClockStep): Promise<string> {
  const seen = await see(who, stepMs);
  const { fires, firesAfter, retries, delayedRuns, delayedRecords, recordRetries, latest } = seen;
  assert.equal(new Set(fires).size, fires.length, 'a fire was doubled');
  assert.ok(firesAfter.length >= 12, `the job fired only ${firesAfter.length} times in the 2 min after that`);
  assert.deepEqual(delayedRuns, [60, 60, 60], `delayed runs started after ${delayedRuns} s`);
  // Up to 10 % is added to the delay of a retry.
  assert.ok(retries.length === 3 && retries.every((each) => each >= 60 && each <= 66), `retries after ${retries} s`);
  assert.deepEqual(latest, ['wrong: wrong', 'right: right'], `from: 'latest' has read ${latest.length} records`);
  assert.equal(seen.recordsLeft, 34, 'records were deleted');
  assert.equal(seen.groupsLeft, 2, 'a group was deleted');
  assert.ok(seen.hasLateRunStarted, 'after a restart, a delayed run waited for more than its whole delay');
  // Delayed records follow the clock of the broker. Those that wait while it jumps ahead are delivered early.
  const expected = who === 'client' ? [0, 0, 0] : stepMs > 0 ? [-1, -1, 0] : [-1, 0, 0];
  for (const found of [delayedRecords, recordRetries]) {
    const signs = found.map((each) => Math.sign(each - 60));
    assert.deepEqual(signs, expected, `delayed records came after ${found} s`);
  }
  return JSON.stringify({ ...seen, fires: fires.length, firesAfter: firesAfter.length });
}
