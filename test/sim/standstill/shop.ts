/** The users of the world `standstill`. The app `shop` has the flows, and the runs of `old` are there to be deleted. */
import assert from 'node:assert/strict';
import { ErrorCode, isTaskdError } from '../../../src/base/errors.js';
import { TaskdClient } from '../../../src/client/client.js';
import type { Address } from '../../../src/runtime/net.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import type { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import { elapse } from '../../../src/runtime/waiting.js';
import { type ProcessorContext, Worker } from '../../../src/worker/worker.js';
import { expectPassing } from '../expect-passing.js';
import { NoDoubleStart } from '../no-double-start.js';

/** Each value of the app `old` has this text. */
export const secret = 'private-value';
export const retentionMs = 60_000;
const oldRuns = 6;

export class Shop {
  readonly client: TaskdClient;
  /** The harm that only a fault may cause. */
  readonly harms: string[] = [];
  readonly counts = { flows: 0, queries: 0 };
  /** The first flow stays in a step until this is false. */
  isOpen = true;
  readonly #world: SimWorld;
  readonly #runtime: Runtime;
  readonly #servers: readonly Address[];
  readonly #starts: NoDoubleStart;
  readonly #flows: Promise<string>[] = [];
  readonly #steps = new Set<string>();
  /** When each run of the app `notes` was acknowledged. */
  readonly #storedMs: number[] = [];

  constructor(world: SimWorld, runtime: Runtime, servers: readonly Address[]) {
    this.#world = world;
    this.#runtime = runtime;
    this.#servers = servers;
    this.#starts = new NoDoubleStart((error) => world.fail(error));
    this.client = new TaskdClient({ servers, runtime });
  }

  /** With `expires`, the runs of `old` succeed. Otherwise they wait. */
  async open({ expires }: { readonly expires: boolean }): Promise<void> {
    const { runs, jobs, apps } = this.client;
    for (const name of ['worker-1', 'worker-2']) this.#world.process(name).start((runtime) => this.#work(runtime));
    for (const name of ['a', 'b']) await this.again(() => jobs.put('shop', name, { processor: 'flow' }));
    const submit = (_: unknown, i: number) =>
      runs.submit('old', {
        processor: 'echo',
        // The larger ones are artifacts.
        arguments: `${secret} ${i}`.padEnd(i % 4 === 0 ? 66_000 : 5_000),
        labels: { tenant: 'acme', name: secret },
        ...(!expires && { delayMs: 3_600_000, idempotencyKey: `${secret} ${i}` }),
      });
    const stored = await Promise.all(Array.from({ length: oldRuns }, submit));
    if (expires) {
      await apps.setRetention('old', { succeededMs: retentionMs });
      const processors = { echo: () => secret };
      const worker = new Worker({ servers: this.#servers, app: 'old', processors, runtime: this.#runtime });
      await worker.start();
      for (const { id } of stored) await runs.result(id);
      await worker.stop();
    }
    for (let i = 0; i < 3; i++) this.submit();
    while (!this.#steps.has('0 pack')) await elapse(this.#runtime.clock, 100);
  }

  /** Starts a flow, and sends the signal for which it waits. */
  submit(): void {
    const { runs } = this.client;
    const number = this.counts.flows++;
    const run = { processor: 'flow', arguments: number, idempotencyKey: `${number}`, labels: { n: `${number}` } };
    const start = async (): Promise<string> => {
      const { id } = await this.again(() => runs.submit('shop', run));
      await this.again(() => runs.signal(id, 'paid', number).catch(ifEnded));
      return id;
    };
    this.#flows.push(start());
  }

  /** Checkers: *a query misses no acknowledged change, and never sees half of a removal or an erasure.* */
  async query(): Promise<void> {
    const { runs, apps } = this.client;
    const ownChange = async (): Promise<void> => {
      const { id } = await runs.submit('notes', { processor: 'none' });
      this.#storedMs.push(this.#world.nowMs);
      await this.again(() => runs.get(id));
    };
    const earlierChanges = async (): Promise<void> => {
      // The owner's state counts as fresh for less than a second.
      const stored = this.#storedMs.filter((ms) => ms < this.#world.nowMs - 1_000).length;
      const { submittedTotal } = await apps.stats('notes');
      if (submittedTotal < stored) this.harms.push(`a query shows ${submittedTotal} of ${stored} acknowledged runs`);
    };
    const removal = async (): Promise<void> => {
      const { scheduled } = await apps.stats('old');
      assert.ok(scheduled % oldRuns === 0, `a query shows ${scheduled} of ${oldRuns} runs that one record ends`);
    };
    const queries = [ownChange(), earlierChanges(), removal()];
    await Promise.all(queries.map((query) => query.then(() => this.counts.queries++, expectPassing)));
  }

  /** Checker: *each flow ends with the right result.* */
  async close(): Promise<void> {
    this.isOpen = false;
    for (const [number, id] of (await Promise.all(this.#flows)).entries()) {
      const { state, value } = await this.again(() => this.client.runs.result(id));
      assert.deepEqual([id, state, value], [id, 'SUCCEEDED', [number, number, number]]);
    }
    const { lostTotal, failedAttemptsTotal } = await this.again(() => this.client.apps.stats('shop'));
    if (lostTotal + failedAttemptsTotal > 0) this.harms.push('an attempt was lost or has failed');
  }

  /** Repeats a call while the cluster is unavailable. */
  async again<T>(call: () => Promise<T>): Promise<T> {
    for (; ; await elapse(this.#runtime.clock, 500)) {
      try {
        return await call();
      } catch (error) {
        if (isTaskdError(error, ErrorCode.NOT_FOUND, ErrorCode.INVALID)) assert.fail(error.message);
        expectPassing(error);
      }
    }
  }

  async #work(runtime: Runtime): Promise<void> {
    const { clock, random, process } = runtime;
    const flow = async (number: number, context: ProcessorContext): Promise<unknown[]> => {
      let isInStep = false;
      const { runId: run, leaseToken } = context;
      const atMs = this.#world.nowMs;
      this.#starts.started({ run, leaseToken, worker: process.hostName, atMs, isRunning: () => isInStep });
      const step = (name: string) =>
        context.step(name, async () => {
          if (this.#steps.has(`${number} ${name}`)) this.harms.push(`run ${run} repeats the step ${name}`);
          this.#steps.add(`${number} ${name}`);
          isInStep = true;
          do await elapse(clock, random.unit() * 2_000);
          while (number === 0 && this.isOpen);
          isInStep = false;
          return number;
        });
      const packed = await step('pack');
      await context.sleep('rest', 700);
      return [packed, (await context.waitFor('paid'))?.value, await step('send')];
    };
    const options = { servers: this.#servers, app: 'shop', slots: 8, workerId: process.hostName, runtime };
    await new Worker({ ...options, processors: { flow } }).start();
  }
}

/** A repeated signal can find that the first one has let the run end. */
function ifEnded(error: unknown): void {
  if (!isTaskdError(error, ErrorCode.CONFLICT)) throw error;
}
