/**
 * All hosts are suspended while each kind of wait is open. Every wait must end on time by the wall clock, and an attempt
 * that runs meanwhile must not notice. The seed chooses the servers, and the number and moments of the suspensions.
 */
import assert from 'node:assert/strict';
import { TaskdClient } from '../../src/client/client.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { elapse } from '../../src/runtime/waiting.js';
import { type ProcessorContext, Worker } from '../../src/worker/worker.js';
import { addressesOf } from './replicas/brokers.js';
import { layoutOf, serve } from './steps-scenario.js';

const suspendedMs = 300_000;
/** A retry is up to 10 % late by its jitter. */
const lateShareMax = 0.1;
const lateMsMax = 5_000;

/** Rejects if a wait has ended early or late. */
export async function runHostSuspension(seed: number): Promise<void> {
  const world = new SimWorld(seed);
  const layout = layoutOf(seed);
  const addresses = addressesOf(layout.length);
  const servers = addresses.filter((_, i) => layout[i]!.includes('nameserver'));
  const brokers = servers.length > 1 ? servers : undefined;
  const settings = { dataFolder: '/data/taskd', nodeId: undefined, shards: 1, nameServers: servers, brokers };
  const hosts = [...layout.map((_, i) => world.process(`server-${i + 1}`)), world.process('client')];
  for (const [i, roles] of layout.entries())
    hosts[i]!.start((runtime) => serve(runtime, { ...settings, roles, listen: addresses[i]! }));
  const waits = new Map<string, { readonly dueMs: number; readonly ms: number; endedMs?: number }>();
  let wokenMs = 0;
  let longAttempt: unknown;

  async function use(runtime: Runtime): Promise<void> {
    const { clock, random } = runtime;
    const client = new TaskdClient({ servers, runtime });
    const producer = client.producer();
    const ended = (name: string): void => void (waits.get(name)!.endedMs ??= clock.wallMs());
    type Wait = { name: string; ms: number };
    const processors = {
      idle: () => {},
      note: ({ name }: Wait) => ended(name),
      sleep: ({ name, ms }: Wait, { sleep }: ProcessorContext) => sleep('s', ms).then(() => ended(name)),
      signal: ({ name, ms }: Wait, { waitFor }: ProcessorContext) =>
        waitFor('s', { timeoutMs: ms }).then(() => ended(name)),
      retry: ({ name }: Wait, { attempt }: ProcessorContext) => {
        if (attempt === 1) throw new Error('the first attempt fails');
        ended(name);
      },
      long: (_: unknown, { attempt, signal }: ProcessorContext) =>
        elapse(clock, 30_000).then(() => ({ attempt, isAborted: signal.aborted })),
    };
    await new Worker({ servers, app: 'a', processors, slots: 20, runtime }).start();
    await client.topics.create('t', { partitions: 1 });
    void client.consumer({ topics: ['t'] }).run((record) => ended(record.text()));

    const beginWaits = async (ms: number): Promise<void> => {
      const wait = (kind: string): Wait => {
        const name = `${kind}-${ms}`;
        waits.set(name, { dueMs: clock.wallMs() + ms, ms });
        return { name, ms };
      };
      const submit = (processor: string, kind: string, more: object = {}) =>
        client.runs.submit('a', { processor, arguments: wait(kind), ...more });
      const key = String(ms);
      await producer.send('t', { value: wait('record').name, delayMs: ms });
      await submit('note', 'delay', { delayMs: ms });
      await submit('note', 'debounce', { debounce: { key, delayMs: ms } });
      await submit('sleep', 'sleep');
      await submit('signal', 'timeout');
      await submit('retry', 'retry', { retry: { delaysMs: [ms] } });
      const every = { everyMs: ms, startMs: clock.wallMs() + ms, missed: 'once' } as const;
      await client.jobs.put('a', `every-${ms}`, { processor: 'note', arguments: wait('every'), ...every });
      const limited = { key, arguments: wait('rate'), rate: { count: 1, perMs: ms } };
      for (const processor of ['idle', 'note']) await client.runs.submit('a', { processor, ...limited });
      const { name } = wait('deadline');
      const { id } = await client.runs.submit('unserved', { processor: 'p', startWithinMs: ms });
      void client.runs.result(id).then(() => ended(name));
    };

    // These waits end during a suspension, and after the last one.
    await beginWaits(suspendedMs - 50_000);
    await beginWaits(suspendedMs + 20_000);
    const long = await client.runs.submit('a', { processor: 'long', timeoutMs: 60_000 });
    const count = 1 + random.below(3);
    for (let i = 0; i < count; i++) {
      await elapse(clock, 500 + random.below(2_000));
      // The answer has the broker's time, which the client then trusts for a while.
      await client.topics.describe('t');
      for (const host of hosts) host.wakeAfter(suspendedMs / count);
    }
    wokenMs = clock.wallMs();
    await beginWaits(15_000);
    longAttempt = (await client.runs.result(long.id)).value;
  }

  world.process('client').start(use);
  const isOver = (): boolean => longAttempt !== undefined && [...waits.values()].every(({ endedMs }) => endedMs);
  await world.run({ untilMs: 90_000, until: isOver });
  const wrong = [...waits].flatMap(([name, { dueMs, ms, endedMs }]) => {
    if (endedMs === undefined) return [`${name} has not ended`];
    const latestMs = Math.max(wokenMs, dueMs + (name.startsWith('retry') ? ms * lateShareMax : 0)) + lateMsMax;
    return endedMs < dueMs - 1 || endedMs > latestMs ? [`${name} has ended ${endedMs - dueMs} ms after its time`] : [];
  });
  assert.ok(wrong.length === 0, wrong.join('; '));
  assert.deepEqual(longAttempt, { attempt: 1, isAborted: false }, 'the suspension has ended an attempt');
}
