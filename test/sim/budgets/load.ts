/** The client: submits, cancels and watches runs, splits and merges the apps, and notes the answers. */
import { ErrorCode, isTaskdError } from '../../../src/base/errors.js';
import type { Run, TaskdClient } from '../../../src/client/client.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { elapse } from '../../../src/runtime/waiting.js';
import { expectPassing } from '../expect-passing.js';
import type { Output, Witness } from './notes.js';
import { apps, budgets, type Task, type Word } from './tasks.js';

/** The cheap runs that each budget of the app `turns` gets at once. */
const floodRuns = 36;

/** The load pauses while more runs wait, so that it ends soon on a slow machine too. */
const backlogMax = 120;

export const loadParts = [
  'order',
  'overlap',
  'budgets',
  'plain runs',
  'batches',
  'output',
  'floods',
  'payments',
  'splits',
] as const;
export type LoadPart = (typeof loadParts)[number];

/** What survives a restart of the client. */
export class LoadState {
  readonly parts: readonly LoadPart[];
  /** The processors whose steps pay. */
  readonly payers: readonly Task['processor'][];
  /** Set this after the last fault. The client then lets all runs end, and ends with a flood in the calm cluster. */
  isClosing = false;
  /** What the client waits for, once it is closing. */
  awaited = 'its own start';
  tasks = 0;
  /** The runs that are not known to have ended. */
  readonly open: Set<string> = new Set();
  /** The runs with output, and the last cursor that their watcher has got. */
  readonly cursors: Map<string, string | undefined> = new Map();

  constructor(parts: readonly LoadPart[], payers: readonly Task['processor'][] = ['pay']) {
    this.parts = parts;
    this.payers = payers;
  }
}

type Draft = Omit<Task, 'number' | 'app' | 'workMs'> & Partial<Task>;

export class Load {
  readonly #client: TaskdClient;
  readonly #runtime: Runtime;
  readonly #witness: Witness;
  readonly #state: LoadState;
  /** Submissions, cancels and watchers. */
  readonly #pending: Promise<unknown>[] = [];
  #isBehind = false;

  constructor(client: TaskdClient, runtime: Runtime, witness: Witness, state: LoadState) {
    this.#client = client;
    this.#runtime = runtime;
    this.#witness = witness;
    this.#state = state;
  }

  /** Resolves when all runs have ended after `LoadState.isClosing`. */
  async run(): Promise<void> {
    // After a restart, this puts the same limits again, which must not reset what is spent.
    for (const app of apps) {
      for (const [name, limits] of Object.entries(budgets[app]))
        await this.#persist(() => this.#client.budgets.put(app, name, limits));
    }
    for (const run of this.#state.cursors.keys()) this.#pending.push(this.#watch(run));
    await Promise.all([
      this.#repeat('order', 450, () => this.#ordered()),
      this.#repeat('overlap', 700, () => this.#newest()),
      this.#repeat('overlap', 500, () => this.#skipping()),
      this.#repeat('budgets', 300, () => this.#budgeted()),
      this.#repeat('plain runs', 400, () => this.#plain()),
      this.#repeat('batches', 900, () => this.#batched()),
      this.#repeat('output', 1_000, () => this.#talking()),
      this.#repeat('floods', 8_000, () => this.#flood()),
      this.#repeat('payments', 700, () => this.#paying()),
      this.#watchBacklog(),
      this.#state.parts.includes('splits') && this.#splitAndMerge(),
    ]);
    await this.#awaitEnds();
    this.#witness.note({ type: 'faults', areOn: false });
    if (this.#state.parts.includes('floods')) await this.#flood();
    if (this.#state.parts.includes('output')) await this.#talk({ wait: 'sleep' });
    // This run starts only if no lost lease or payment has kept a part of a budget.
    void this.#submit({ processor: 'task', uses: { api: 5, pool: 3 } });
    await this.#awaitEnds();
    for (const run of this.#state.cursors.keys()) await this.#readWhole(run);
  }

  /** Calls `act` until the load is closing, with pauses of `meanMs` on average. */
  async #repeat(part: LoadPart, meanMs: number, act: () => unknown): Promise<void> {
    while (this.#state.parts.includes(part) && !this.#state.isClosing) {
      await act();
      await this.#pause(2 * meanMs);
      while (this.#isBehind && !this.#state.isClosing) await this.#pause(1_000);
    }
  }

  async #watchBacklog(): Promise<void> {
    for (; !this.#state.isClosing; await this.#pause(2_000)) {
      const all = await Promise.all(apps.map((app) => this.#client.apps.stats(app).catch(expectPassing)));
      this.#isBehind = all.some((stats) => stats === undefined || stats.ready + stats.scheduled > backlogMax);
    }
  }

  #pause(msMax: number): Promise<void> {
    return elapse(this.#runtime.clock, this.#runtime.random.unit() * msMax);
  }

  /** Returns each of the `choices` in one of `outOf` cases, and otherwise undefined. */
  #pick<const T>(outOf: number, ...choices: T[]): T | undefined {
    return choices[this.#runtime.random.below(outOf)];
  }

  #upTo(max: number): number {
    return 1 + this.#runtime.random.below(max);
  }

  /** Most throttles are short. A long one outlasts a takeover, and the session of a worker that is cut off. */
  #throttle(outOf: number, name?: string): Task['throttle'] {
    const ms = this.#pick(8, 8_000) ?? 400 + this.#upTo(800);
    return this.#pick(outOf, { ms, ...(name !== undefined && { name }) });
  }

  /** The submissions of a burst aren't awaited. Neither priority nor delay may change their order. */
  #ordered(): void {
    const key = `line-${this.#upTo(3)}`;
    for (let i = this.#upTo(3); i > 0; i--) {
      const draft: Draft = {
        processor: this.#pick(3, 'other', 'batch') ?? 'task',
        key,
        ordered: true,
        fate: this.#pick(8, 'fails', 'fails', 'dies', 'is cancelled'),
        throttle: this.#throttle(25),
        ...this.#pick(5, { uses: { pool: this.#upTo(3) } }),
      };
      const wait = draft.processor === 'batch' ? undefined : this.#pick(5, 'sleep');
      void this.#submit({ ...draft, wait }, { priority: this.#upTo(9), ...this.#pick(8, { delayMs: 300 }) });
    }
  }

  async #newest(): Promise<void> {
    for (let i = this.#upTo(3); i > 0; i--) {
      const variety = { fate: this.#pick(4, 'fails'), wait: this.#pick(4, 'sleep'), workMs: this.#upTo(300) };
      void this.#submit({ processor: 'task', key: 'newest', overlap: 'cancel-previous', ...variety });
      if (this.#pick(2, true)) await this.#pause(200);
    }
  }

  async #skipping(): Promise<void> {
    const variety = { fate: this.#pick(3, 'fails'), wait: this.#pick(5, 'sleep') };
    const draft: Draft = { processor: 'task', key: 'single', overlap: 'skip', ...variety };
    const [run] = await Promise.all(Array.from({ length: this.#upTo(2) }, () => this.#submit(draft)));
    if (run !== undefined && this.#pick(3, true)) await this.#awaitEnd(run);
  }

  #budgeted(): void {
    for (let i = this.#upTo(3); i > 0; i--) {
      const [api, pool] = [this.#upTo(this.#upTo(5)), this.#upTo(this.#upTo(3))];
      const uses = this.#pick(10, { pool }, { pool }, { api, pool }, { api, pool }, { quota: pool }) ?? { api };
      const throttle = 'api' in uses ? this.#throttle(12, 'api') : undefined;
      const draft: Draft = {
        processor: 'task',
        uses,
        ...this.#pick(2, { key: `tenant-${this.#upTo(2)}` }),
        fate: throttle === undefined ? this.#pick(12, 'fails', 'fails', 'is cancelled') : undefined,
        wait: this.#pick(throttle ? 5 : 10, 'sleep', 'sleep', 'call'),
        throttle,
      };
      void this.#submit(draft, throttle && this.#pick(3, { retry: { attemptsMax: 1 } }));
    }
    // Such a run holds its budget through the restart of a scheduler.
    if (this.#pick(12, true)) void this.#submit({ processor: 'task', uses: { pool: 1 }, workMs: 4_000 });
  }

  /** Runs without limits. In a split app, those without a key are in all shards. */
  #plain(): void {
    const draft = this.#pick(3, { processor: 'other', key: 'free' }) ?? { processor: 'plain' };
    for (let i = this.#upTo(5); i > 0; i--)
      void this.#submit({ ...draft, throttle: this.#throttle(20, this.#pick(3, 'api')) });
    if (!this.#pick(10, true)) return;
    // After the short runs, the workers prefetch these, which then wait for longer than a throttle's grace.
    void this.#submit({ ...draft, throttle: { ms: 1_200 } });
    for (let i = 0; i < 12; i++) void this.#submit({ ...draft, workMs: 600 });
  }

  #batched(): void {
    for (let i = this.#upTo(9); i > 0; i--) {
      const fate = this.#pick(16, 'fails', 'fails', 'dies', 'fails its batch', 'is cancelled');
      const limited = this.#pick(4, { uses: { api: 1 }, throttle: this.#throttle(8, 'api') });
      void this.#submit({ processor: 'batch', fate, ...limited });
    }
  }

  /** In a split app, the runs without `uses` are in all shards, and their steps pay in the home shard. */
  #paying(): void {
    const { payers } = this.#state;
    const labels = { tenant: `tenant-${this.#upTo(this.#upTo(3))}` };
    for (let i = this.#upTo(3); i > 0; i--) {
      const costs = this.#pick<Partial<Task>>(
        4,
        { uses: { plan: 1 }, stepUses: { requests: 1 } },
        { uses: { requests: 1 }, stepUses: { plan: 2 } },
        { stepUses: { plan: 1, requests: 2 } },
      ) ?? { stepUses: { pool: 2 } };
      const processor = payers[this.#upTo(payers.length) - 1]!;
      void this.#submit({ processor, labels, ...costs, fate: this.#pick(12, 'is cancelled') });
    }
  }

  #talking(): Promise<void> {
    return this.#talk({ fate: this.#pick(3, 'fails'), wait: this.#pick(2, 'sleep'), throttle: this.#throttle(10) });
  }

  async #talk(variety: Partial<Task>): Promise<void> {
    const run = await this.#submit({ processor: 'talk', workMs: this.#upTo(200), ...variety });
    if (run === undefined) return;
    this.#state.cursors.set(run, undefined);
    this.#pending.push(this.#watch(run));
  }

  /** A big key fills both budgets. Then come a small key, two expensive runs, and a run that needs both budgets. */
  async #flood(): Promise<void> {
    const submit = (role: 'flood' | 'rare', key: string, uses: Record<string, number>) =>
      this.#submit({ app: 'turns', processor: 'task', role, key, uses, workMs: 60 + this.#upTo(120) });
    const flood = Array.from({ length: floodRuns }, () => [
      submit('flood', 'big', { tokens: 1 }),
      submit('flood', 'big', { seats: 1 }),
    ]);
    await Promise.all(flood.flat());
    const rare = [{ tokens: 1 }, { seats: 1 }, { tokens: 4 }, { seats: 3 }, { tokens: 2, seats: 2 }];
    const first = this.#upTo(rare.length);
    for (let i = 0; i < 3; i++) void submit('rare', `small-${i}`, rare[(first + i) % rare.length]!);
  }

  async #splitAndMerge(): Promise<void> {
    for (let isSplit = false; !this.#state.isClosing; isSplit = !isSplit) {
      await this.#pause(isSplit ? 8_000 : 1_500);
      const change = (app: string) => (isSplit ? this.#client.apps.merge(app) : this.#client.apps.split(app, 2));
      await Promise.all(apps.map((app) => change(app).catch(expectPassing)));
    }
  }

  /** Resolves with the run's id, or with undefined if the call has failed. */
  #submit(draft: Draft, more: object = {}): Promise<string | undefined> {
    const task: Task = { app: 'calls', workMs: this.#upTo(120), ...draft, number: ++this.#state.tasks };
    const { app, number, workMs, fate, wait, throttle, role, stepUses, ...settings } = task;
    const retry = { attemptsMax: 20, delaysMs: [this.#upTo(400)] };
    const askedMs = this.#witness.nowMs();
    const answer = this.#client.runs.submit(app, { ...settings, arguments: { ...task }, retry, ...more });
    const submitted = answer.then(({ id: run, isDuplicate }) => {
      this.#state.open.add(run);
      this.#witness.note({ type: 'submitted', task, run, askedMs, isSkipped: isDuplicate === true });
      if (fate === 'is cancelled') this.#pending.push(this.#cancel(run));
      return run;
    }, expectOutage);
    this.#pending.push(submitted);
    return submitted;
  }

  async #cancel(run: string): Promise<void> {
    await this.#pause(200);
    await this.#client.runs.cancel(run).catch(expectOutage);
  }

  /** Like a page that is often reloaded, and keeps only its cursor. */
  async #watch(run: string): Promise<void> {
    for (;;) {
      const reload = new AbortController();
      void this.#pause(this.#pick(2, 150) ?? 3_000).then(() => reload.abort());
      const after = this.#state.cursors.get(run);
      try {
        for await (const event of this.#client.runs.watch(run, { signal: reload.signal, ...(after && { after }) })) {
          if (event.type === 'end') return;
          if (!('cursor' in event)) continue;
          this.#state.cursors.set(run, event.cursor);
          this.#witness.note({ type: 'output', run, ...outputOf(event) });
          if (this.#pick(6, true)) break;
        }
      } catch (error) {
        if (!reload.signal.aborted) expectOutage(error);
        await this.#pause(300);
      }
    }
  }

  async #readWhole(run: string): Promise<void> {
    this.#state.awaited = `the output of run ${run}`;
    const outputs: Output[] = [];
    for await (const event of this.#client.runs.watch(run)) if ('cursor' in event) outputs.push(outputOf(event));
    this.#witness.note({ type: 'whole output', run, outputs });
  }

  /** Also waits for children, and for the runs whose submissions got no answer. */
  async #awaitEnds(): Promise<void> {
    const state = this.#state;
    for (const app of apps) {
      for (; ; await elapse(this.#runtime.clock, 500)) {
        const states = ['SCHEDULED', 'READY', 'RUNNING', 'RETRY_WAIT', 'CANCELLING'] as const;
        const runs = await this.#persist(() => this.#client.runs.list(app, { states, limit: 5 }));
        if (runs.length === 0) break;
        state.awaited = runs.map(({ id, state, waitsFor }) => `run ${id}, which is ${state} (${waitsFor})`).join('; ');
      }
    }
    state.awaited = 'submissions and watchers';
    while (this.#pending.length > 0) await Promise.all(this.#pending.splice(0));
    state.awaited = 'results';
    await Promise.all(Array.from(state.open, (run) => this.#awaitEnd(run)));
  }

  async #awaitEnd(id: string): Promise<void> {
    const run: Run & { readonly value: unknown } = await this.#persist(() => this.#client.runs.result(id));
    const { state, attempt, value, error, lost, stops = 0 } = run;
    if (!this.#state.open.delete(id)) return;
    this.#witness.note({ type: 'ended', run: id, state, attempt, value, error, interruptions: lost + stops });
  }

  async #persist<T>(call: () => Promise<T>): Promise<T> {
    for (; ; await elapse(this.#runtime.clock, 300)) {
      const answer = await call().then((value) => ({ value }), expectOutage);
      if (answer !== undefined) return answer.value;
    }
  }
}

/** All calls of the load are valid, and concern runs and budgets that exist. */
function expectOutage(error: unknown): undefined {
  if (isTaskdError(error, ErrorCode.INVALID, ErrorCode.NOT_FOUND)) throw error;
  return expectPassing(error);
}

function outputOf({ value, cursor, step, passage }: Omit<Output, 'value'> & { readonly value?: unknown }): Output {
  return { value: value as Word | undefined, cursor, step, passage };
}
