import type { TaskdClient } from '../../../src/client/client.js';
import { finalStates, type Run } from '../../../src/model/run.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { elapse } from '../../../src/runtime/waiting.js';
import { NonRetryable, type ProcessorContext } from '../../../src/worker/worker.js';
import { expectPassing } from '../expect-passing.js';
import type { Feature, Stage } from './feature.js';

const delayMs = 300;
const maxDelayMs = 900;
const fates = ['is retried', 'is retried', 'fails after a step', 'sleeps', 'dies'] as const;

interface Update {
  readonly key: string;
  /** Counts the updates of the key. */
  readonly number: number;
  readonly workMs: number;
  readonly fate: (typeof fates)[number] | 'succeeds';
}

interface Key {
  readonly name: string;
  updates: number;
  /** The update that has no answer yet. It is repeated, with the same idempotency key, until it has one. */
  unanswered?: Update | undefined;
  /** For each run: the number of its last acknowledged update. */
  readonly promised: Map<string, number>;
  readonly starts: { readonly run: number; readonly token: number }[];
}

const offsetOf = (id: string): number => Number(id.split(':')[1]);
const isLive = ({ state }: Run): boolean => !finalStates.has(state);
const isReplaced = ({ error }: Run): boolean => error.startsWith('replaced by');

/**
 * Updates a few keys, each in order. Checks that every run executes with its last acknowledged update, that the runs of a
 * key execute one after the other, that a key never has two runs waiting, and that a busy key runs by `maxDelayMs`. A
 * successor must replace a run that waits for a retry, unless that run has stored steps.
 */
export class Debouncing implements Feature {
  readonly app = 'debounce';
  readonly counts = { 'merged updates': 0, successors: 0, 'replaced runs': 0, 'runs at maxDelayMs': 0 };
  readonly #stage: Stage;
  readonly #keys: Key[] = ['a', 'b', 'busy'].map((name) => ({ name, updates: 0, promised: new Map(), starts: [] }));
  /** The update with which each run has started. */
  readonly #started = new Map<string, number>();
  readonly #cancelled = new Set<string>();
  /** The runs that may have stored a step, and those that have. */
  readonly #beganSteps = new Set<string>();
  readonly #storedSteps = new Set<string>();

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  async use(client: TaskdClient, runtime: Runtime): Promise<void> {
    const { clock, random } = runtime;
    const [a, b, busy] = this.#keys as [Key, Key, Key];
    // Some pauses end just when the run is due, so that the update races with the lease.
    const pauseMs = (): number => [delayMs - 12 + random.unit() * 14, random.unit() * 1_200, 60][random.below(3)]!;
    const write = async (key: Key): Promise<void> => {
      while (!this.#stage.isClosing || key.unanswered !== undefined) {
        const submittedMs = clock.monotonicMs();
        await this.#update(client, runtime, key).catch(expectPassing);
        await elapse(clock, Math.max(5, pauseMs() - (clock.monotonicMs() - submittedMs)));
      }
    };
    const look = async (): Promise<void> => {
      for (; !this.#stage.isClosing; await elapse(clock, 300)) await this.#list(client).catch(expectPassing);
    };
    await Promise.all([write(a), write(b), look()]);
    for (; busy.starts.length === 0 || busy.unanswered !== undefined; await elapse(clock, delayMs / 3))
      await this.#update(client, runtime, busy).catch(expectPassing);
  }

  async #update(client: TaskdClient, { random }: Runtime, key: Key): Promise<void> {
    const update = (key.unanswered ??= {
      key: key.name,
      number: ++key.updates,
      workMs: random.unit() * (random.below(3) === 0 ? 1_200 : 30),
      fate: fates[random.below(9)] ?? 'succeeds',
    });
    const { id } = await client.runs.submit(this.app, {
      processor: 'task',
      arguments: { ...update, padding: '.'.repeat(random.below(40) === 0 ? 66_000 : 0) },
      retry: { delaysMs: [700] },
      debounce: { key: key.name, delayMs, maxDelayMs },
      idempotencyKey: `${key.name}-${update.number}`,
      idempotencyMs: 366 * 86_400_000,
      ...(key.name === 'b' && { key: 'b', concurrency: 2 }),
    });
    if (key.unanswered !== update) return;
    key.unanswered = undefined;
    if (key.promised.has(id)) this.counts['merged updates']++;
    key.promised.set(id, update.number);
    this.#stage.promised(true);
    if (key.name === 'busy' || random.below(25) > 0) return;
    this.#cancelled.add(id);
    await client.runs.cancel(id);
  }

  async process(update: Update, context: ProcessorContext, { clock }: Runtime): Promise<void> {
    const { runId, leaseToken: token, attempt } = context;
    const run = offsetOf(runId);
    const { starts } = this.#keys.find(({ name }) => name === update.key)!;
    // Tokens are offsets, so they give the order of the leases in the log.
    const other = starts.find((each) => (each.run - run) * (each.token - token) < 0);
    if (other !== undefined) this.#fail(`the runs ${run} and ${other.run} of the key ${update.key} overlap`);
    starts.push({ run, token });
    if ((this.#started.get(runId) ?? update.number) !== update.number)
      this.#fail(`run ${runId} has got other arguments after its start`);
    this.#started.set(runId, update.number);
    this.#stage.promised(false);
    await elapse(clock, update.workMs);
    const failsAfterStep = update.fate === 'fails after a step';
    if (failsAfterStep || update.fate === 'sleeps') this.#beganSteps.add(runId);
    if (failsAfterStep) {
      await context.step('half', () => 1);
      this.#storedSteps.add(runId);
    }
    if (update.fate === 'sleeps') await context.sleep('nap', 800);
    if (update.fate === 'dies') throw new NonRetryable('dies');
    // Time for a successor to come before the failure.
    if (failsAfterStep || (update.fate === 'is retried' && update.number % 2 === 0)) await elapse(clock, 2 * delayMs);
    if ((failsAfterStep || update.fate === 'is retried') && attempt === 1) throw new Error('fails once');
    if (failsAfterStep) await context.step('rest', () => 2);
  }

  async awaited(client: TaskdClient): Promise<string> {
    const runs = await this.#list(client);
    const live = runs.find(isLive);
    if (live !== undefined) return `run ${live.id}, which is ${live.state} (${live.waitsFor})`;
    const lost = new Set(
      runs.filter((run) => (run.state === 'DEAD' || isReplaced(run)) && run.lost > 0).map(({ id }) => id),
    );
    const replaced = new Set(runs.filter(isReplaced).map(({ id }) => id));
    this.counts['replaced runs'] = replaced.size;
    for (const id of replaced)
      if (this.#storedSteps.has(id)) this.#fail(`run ${id} was replaced after it had stored a step`);
    for (const { name, promised } of this.#keys) {
      if (replaced.has([...promised.keys()].at(-1)!)) this.#fail(`the last run of ${name} was replaced`);
      for (const [id, number] of promised) {
        const ran = this.#started.get(id);
        const isExcused = ran === undefined && (this.#cancelled.has(id) || lost.has(id));
        if (!isExcused && ran !== number) this.#fail(`run ${id} had update ${number} of ${name}, but ran with ${ran}`);
      }
    }
    this.counts['runs at maxDelayMs'] = runs.filter((run) => run.dueMs - run.createdMs === maxDelayMs).length;
    return '';
  }

  async #list(client: TaskdClient): Promise<readonly Run[]> {
    const runs = await client.runs.list(this.app);
    for (const { name, promised } of this.#keys) {
      const live = runs.filter((run) => promised.has(run.id) && isLive(run));
      const waiting = live.filter(({ startedMs }) => !startedMs);
      if (live.length === 2) this.counts.successors++;
      const retried = live.find(({ id, state }) => state === 'RETRY_WAIT' && !this.#beganSteps.has(id));
      if (live.length === 2 && retried !== undefined)
        this.#fail(`a successor waits for the retry of run ${retried.id}`);
      if (live.length > 2 || waiting.length > 1) this.#fail(`the key ${name} has the runs ${live.map(({ id }) => id)}`);
      for (const { id, dueMs, createdMs } of waiting)
        if (dueMs - createdMs > maxDelayMs) this.#fail(`run ${id} is due only after ${dueMs - createdMs} ms`);
    }
    return runs;
  }

  #fail(message: string): void {
    this.#stage.world.fail(new Error(message));
  }
}
