/** The workers of one process. Their processors do what each recipe says, and note it in the ledger. */
import { peekReason } from '../../../src/base/noticed-signal.js';
import type { Servers } from '../../../src/discovery/name-servers.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { elapse } from '../../../src/runtime/waiting.js';
import {
  type AttemptStopped,
  type ChildRun,
  task as declare,
  NonRetryable,
  StepFailed,
  type TaskContext,
  Throttled,
  Worker,
} from '../../../src/worker/worker.js';
import { leaseSureMs } from '../no-double-start.js';
import { talkTaskOf } from './conversations/flows.js';
import { talkApps } from './conversations/talks.js';
import type { Dice } from './features.js';
import { type Call, described, type Ledger, type Payment, type Stay, type WorkerLife } from './ledger.js';
import { taskOfRoom } from './mailbox/flows.js';
import {
  type App,
  apps,
  type BudgetName,
  batchUsesOf,
  budgets,
  correctionMax,
  exhaustedMs,
  namesIn,
  personal,
  type Recipe,
  shortageOf,
  type Task,
  taskOf,
  type Uses,
  usualRetry,
} from './recipes.js';
import { tripTaskOf } from './undo/flows.js';
import { tripApps } from './undo/plans.js';

export const words: readonly string[] = Array.from({ length: 8 }, (_, i) => `${personal} ${i}`);
export const resultOf = ({ recipe, number, data }: Task): string => `${recipe} ${number} ${data}`;

/** A cancelled piece of work needs this long to stop. */
const cleanUpMs = 120;
const throttleMs = 1_200;
/** Longer than any wait for a worker. */
const longThrottleMs = 30_000;
export const batch = { size: 3, waitMs: 100 } as const;
/** No sleep, wait for a signal or retry delay of a step is longer. */
export const napMsMax = 1_300;

type Context = TaskContext & Pick<TaskContext, 'emit' | 'used' | 'attemptsMax'>;
type StepName = 'write' | 'ask' | 'ask too' | 'confirm' | 'undo';

export function createWorkers(servers: Servers, runtime: Runtime, ledger: Ledger): Worker[] {
  const workerId = runtime.process.hostName;
  const run = (task: Task, context: Context) => new Execution(runtime, ledger, task, context).run();
  const batchOf = (uses?: Uses) => ({
    batch: { ...batch, ...(uses && { uses }) },
    run(tasks: Task[], contexts: Context[]) {
      if (tasks.length > batch.size) ledger.broken(`batches: one has ${tasks.length} runs`);
      const executions = tasks.map((task, i) => new Execution(runtime, ledger, task, contexts[i]!));
      const payment = uses && executions[0]!.notePayment(uses, ledger.run(contexts[0]!.runId).created?.fromMs ?? 0);
      return Promise.all(executions.map((each) => each.run(payment).catch((error: Error) => error)));
    },
  });
  const processors = {
    work: run,
    other: run,
    summary: run,
    batch: batchOf(),
    paying: batchOf(batchUsesOf(ledger.dice)),
  };
  const place = workerId === 'worker-1' ? { tags: ['large'], zone: 'zone-1' } : { zone: 'zone-2' };
  const slots = ledger.dice.for(workerId).pick(1, 2, 4, 8);
  const options = { servers, runtime, workerId, slots, ...place };
  const tasksOf = (app: string) =>
    Object.entries(processors).map(([name, form]) =>
      declare({ app, name, retry: usualRetry, ...((typeof form === 'function' ? { run: form } : form) as object) }),
    );
  const createWorker = (app: App): Worker => {
    const worker = new Worker({
      ...options,
      app,
      tasks: [],
      ...(ledger.has('tasks') ? { tasks: tasksOf(app) } : { processors }),
    });
    const life = noteLife(ledger, worker, { id: workerId, app, slots: [{ fromMs: 0, count: slots }] });
    // The last change restores the number.
    for (const [turn, count] of (ledger.has('setSlots') && app === 'shop' ? [slots + 3, 1, 8, slots] : []).entries()) {
      runtime.clock.timer(2_000 * (turn + ledger.dice.for(workerId, turn).unit()), () => {
        life.slots.push({ fromMs: ledger.nowMs, count });
        worker.setSlots(count);
      });
    }
    return worker;
  };
  const workers = apps.filter((app) => app === 'shop' || ledger.has('children in another app')).map(createWorker);
  const rooms = ledger.mail.rooms.map((room) => taskOfRoom(room, ledger, runtime.clock));
  if (rooms.length > 0) workers.push(new Worker({ ...options, tasks: rooms }));
  for (const app of ledger.has('undo') ? tripApps : [])
    workers.push(new Worker({ ...options, slots: slots + 1, tasks: [tripTaskOf(app, ledger, runtime)] }));
  for (const app of ledger.has('conversations') ? talkApps : [])
    workers.push(new Worker({ ...options, slots: slots + 2, tasks: [talkTaskOf(app, ledger, runtime)] }));
  return workers;
}

/** Notes in the ledger when the worker is connected, and which runs have its slots. */
function noteLife(ledger: Ledger, worker: Worker, given: Pick<WorkerLife, 'id' | 'app' | 'slots'>): WorkerLife {
  // A killed worker emits no more events.
  const former = ledger.workers.findLast(({ id, app }) => id === given.id && app === given.app);
  for (const period of former ? [former, ...former.stays] : []) period.toMs = Math.min(period.toMs, ledger.nowMs);
  const never = Number.POSITIVE_INFINITY;
  const life = { ...given, fromMs: never, toMs: never, stays: [] as Stay[] };
  const leave = (id: string, outcome: Stay['outcome']): void => {
    const stay = life.stays.find(({ runId, toMs }) => runId === id && toMs === never);
    if (stay !== undefined) Object.assign(stay, { outcome, toMs: ledger.nowMs });
  };
  worker
    .on('ready', () => Object.assign(life, { fromMs: ledger.nowMs }))
    .on('started', ({ id, processor }) => life.stays.push({ runId: id, processor, fromMs: ledger.nowMs, toMs: never }))
    .on('completed', ({ id }) => leave(id, 'completed'))
    .on('failed', ({ id }) => leave(id, 'failed'))
    .on('stopped', ({ id }) => leave(id, 'stopped'))
    .on('suspended', ({ id }, throttle) => leave(id, throttle ? 'throttled' : 'suspended'));
  ledger.workers.push(life);
  return life;
}

/** One call of a processor. */
class Execution {
  readonly #runtime: Runtime;
  readonly #ledger: Ledger;
  readonly #context: Context;
  readonly #call: Call;
  /** The same for a submission's run and its replays. */
  readonly #name: string;
  readonly #dice: Dice;
  readonly #isAlive: () => boolean;
  /** The number of works that are under way. */
  #works = 0;

  constructor(runtime: Runtime, ledger: Ledger, task: Task, context: Context) {
    this.#runtime = runtime;
    this.#ledger = ledger;
    this.#context = context;
    const { runId, leaseToken: lease, attempt, attemptsMax, part, processor } = context;
    const worker = runtime.process.hostName;
    const process = ledger.world.process(worker);
    // A process that is killed in a turn still runs to the end of that turn.
    this.#isAlive = () => process.isAlive && process.runtime === runtime;
    const run = ledger.linked(runId, context);
    run.recipe = ledger.recipes.get(task.recipe)!;
    if (run.isPart) run.above!.recipe = run.recipe;
    const isStart = !run.has('steps') || run.calls.every((each) => each.attempt < attempt);
    const isSummary = processor === 'summary';
    const costs = { tenant: context.labels?.customer, uses: (!isSummary && run.settings.uses) || {} };
    this.#call = { run, task, lease, attempt, attemptsMax, worker, atMs: ledger.nowMs, isStart, isSummary, ...costs };
    this.#name = `${task.recipe} ${task.number || runId} ${part?.index}`;
    this.#dice = ledger.dice.for(this.#name);
  }

  /** `payment` is that of its batch. */
  async run(payment?: Payment): Promise<string> {
    const { run, task, isSummary } = this.#call;
    if (this.#isAlive()) this.#noteCall();
    if (isSummary) await this.#work('summary', this.#context.signal);
    else if (run.has('steps')) await this.#flow(this.#context as TaskContext);
    else {
      await this.#work('all', this.#context.signal, this.#context.emit, payment);
      // The first run of a batch corrects its payment.
      if ((payment?.run ?? run) === run) await this.#correct(payment ?? this.#call, this.#context.used);
      this.#meetFate(payment);
    }
    run.did.set('return', this.#ledger.nowMs);
    return resultOf(task);
  }

  notePayment(uses: Uses, askedMs: number): Payment {
    const { used, ...call } = this.#call;
    const payment = { ...call, uses, askedMs, atMs: this.#ledger.nowMs, isStart: true };
    if (this.#isAlive()) this.#ledger.payments.push(payment);
    this.#ledger.note(`run ${call.run.id} has paid ${JSON.stringify(uses)}`);
    return payment;
  }

  /** Corrects each rate that was paid, up or down. The totals are the same each time. */
  async #correct(paid: Call | undefined, used: Context['used']): Promise<void> {
    if (paid === undefined || !this.#call.run.has('used')) return;
    const rates = namesIn(paid.uses).filter((name) => 'rate' in budgets[name]);
    const totalOf = (name: BudgetName) =>
      Math.floor(paid.uses[name]! * this.#dice.for('used', name).pick(0, 0.5, correctionMax));
    const totals = Object.fromEntries(rates.map((name) => [name, totalOf(name)]));
    const correction = (paid.used ??= { totals, atMs: this.#ledger.nowMs, isStored: false });
    this.#ledger.note(`run ${paid.run.id} has used ${JSON.stringify(totals)}`);
    await used(totals);
    correction.isStored = true;
  }

  #noteCall(): void {
    const ledger = this.#ledger;
    const { run, lease, worker, atMs } = this.#call;
    ledger.note(`${worker} calls ${described(this.#call)}`);
    ledger.calls.push(this.#call);
    run.calls.push(this.#call);
    const isRunning = () => this.#works > 0 && this.#isAlive() && peekReason(this.#context.signal) === undefined;
    ledger.starts.started({ run: run.id, leaseToken: lease, worker, atMs, isRunning });
    for (const [name, value] of Object.entries(run.settings.labels ?? {})) {
      if (this.#context.labels?.[name] !== value) ledger.broken(`labels: ${run} lacks ${name}`);
    }
    ledger.onPromise(false);
  }

  /** Writes, waits and confirms. If it is cancelled after the write, it undoes that. */
  async #flow(context: TaskContext): Promise<void> {
    const { run } = this.#call;
    await this.#step(context, 'write');
    try {
      await this.#correct(
        run.calls.findLast(({ isStart }) => isStart),
        this.#context.used,
      );
      const waits = run.recipe!.children.map((child) => this.#callChild(context, child));
      if (run.has('signals')) waits.push(this.#awaitSignal(context));
      if (run.has('step uses')) waits.push(this.#step(context, 'ask'));
      if (run.has('parallel steps')) waits.push(this.#step(context, 'ask too'));
      const style = this.#dice.for('style').pick('strict', 'tolerant', 'tolerant', 'impatient');
      const nap = context.sleep('nap', this.#dice.for('nap').pick(30, 400, napMsMax));
      const all = Promise.all([nap, ...waits]);
      await (style === 'impatient' ? Promise.race([nap, all]) : all).catch((error: unknown) => {
        if (style === 'strict' || !(error instanceof StepFailed)) throw error;
        run.did.set('tolerate', this.#ledger.nowMs);
      });
      if (!run.has('step retries')) this.#meetFate();
      await this.#step(context, 'confirm');
    } catch (error) {
      if ((error as AttemptStopped).stopCause === 'cancelled') await this.#undo(context);
      else run.did.set('fail', this.#ledger.nowMs);
      throw error;
    }
  }

  async #undo(context: TaskContext): Promise<void> {
    const { recipe, did } = this.#call.run;
    await this.#step(context, 'undo');
    if (recipe!.undoer === undefined) return;
    await this.#callChild(context, recipe!.undoer).catch((error: unknown) => {
      did.set('fail', this.#ledger.nowMs);
      throw error;
    });
  }

  async #callChild(context: TaskContext, child: Recipe): Promise<void> {
    const task = taskOf(child, this.#call.task.number);
    const cancellable = child !== this.#call.run.recipe!.undoer;
    const settings = { ...(child.settings as ChildRun), app: child.app, arguments: task, cancellable };
    const value = await context.call(child.name, settings);
    const { parts, broadcast, summary } = child.settings;
    if (value !== resultOf(task) && (summary || !(parts || broadcast)))
      this.#ledger.broken(`results: ${this.#call.run} has got another value from its child ${child.name}`);
  }

  async #awaitSignal(context: TaskContext): Promise<void> {
    const { run } = this.#call;
    const signal = await context.waitFor('go', { timeoutMs: 1_000 });
    if (signal === undefined && run.did.get('signal')! < run.did.get('write')!)
      this.#ledger.broken(`signals: the wait of ${run} has missed an earlier signal`);
  }

  async #step(context: TaskContext, name: StepName): Promise<void> {
    const [ledger, { run }] = [this.#ledger, this.#call];
    const uses = name === 'write' ? undefined : run.recipe!.stepUses;
    const isAsk = name.startsWith('ask');
    const ask = `${run.id} ${name}`;
    if (!ledger.asks.has(ask)) ledger.asks.set(ask, ledger.nowMs);
    const delaysMs = [isAsk ? this.#dice.for('delay').pick(0, 300) : 300];
    const [key] = await context.step(
      name,
      async ({ idempotencyKey, signal, emit, used }) => {
        const payment = uses && this.notePayment(uses, ledger.asks.get(ask)!);
        if (this.#isSure()) ledger.asks.set(ask, ledger.nowMs);
        // A child that is created anew for a replay executes its steps again, with the same keys.
        const key = `${run.above === undefined ? '' : run.id} ${idempotencyKey}`;
        if (this.#ledger.storedSteps.has(key) && this.#isSure())
          this.#ledger.broken(`steps: ${run} repeats the stored ${name}`);
        await this.#work(name, signal, name === 'write' ? emit : undefined, payment);
        await this.#correct(payment, used);
        if (name === 'confirm' && run.has('step retries')) this.#meetFate(payment);
        if (isAsk) this.#meetThrottle(payment);
        if (isAsk && this.#dice.unit(`${name} fails`) < 0.4 && ledger.isFirst(`failure ${ask}`)) throw new Error('503');
        return [key, this.#call.task.data];
      },
      {
        cancellable: name !== 'undo',
        ...(uses && { uses }),
        ...((isAsk || run.has('step retries')) && { retry: { attemptsMax: 3, delaysMs } }),
      },
    );
    this.#ledger.storedSteps.add(key!);
    if ((name === 'write' || name === 'undo') && !run.did.has(name)) run.did.set(name, this.#ledger.nowMs);
  }

  /** True if this run is to cause that shortage for its tenant. */
  #exhausts(shortage: 'concurrency' | 'throttle'): boolean {
    return this.#call.task.recipe === 'exhausting' && shortageOf(this.#ledger.dice) === shortage;
  }

  /** True if the call's lease is certainly valid. */
  #isSure(): boolean {
    const { atMs } = this.#call;
    return this.#isAlive() && (this.#ledger.nowMs < atMs + leaseSureMs || this.#ledger.isCalm(atMs));
  }

  async #work(what: string, signal: AbortSignal, emit?: Context['emit'], payment?: Payment): Promise<void> {
    const [ledger, call, { clock }] = [this.#ledger, this.#call, this.#runtime];
    const ms = this.#exhausts('concurrency') ? exhaustedMs : this.#dice.for(what).pick(5, 40, 120, 400);
    signal.throwIfAborted();
    const work = { call, what, payment, fromMs: ledger.nowMs, toMs: ledger.nowMs };
    if (this.#isSure()) ledger.works.push(work);
    ledger.note(`run ${call.run.id} begins ${what}, for ${ms} ms`);
    this.#works++;
    try {
      if (emit === undefined || !call.run.has('output')) return await elapse(clock, ms, signal);
      for (const word of words) {
        await elapse(clock, ms / words.length, signal);
        await emit(word);
      }
    } catch (reason) {
      if ((reason as AttemptStopped).stopCause === 'cancelled') await elapse(clock, cleanUpMs);
      throw reason;
    } finally {
      this.#works--;
      if (this.#isSure()) work.toMs = ledger.nowMs;
    }
  }

  /** A run fails or is throttled at most once, so its retry or replay succeeds. */
  #meetFate(payment?: Payment): void {
    const [ledger, call] = [this.#ledger, this.#call];
    this.#meetThrottle(payment);
    const Failure = this.#dice
      .for('fate')
      .pick<(new (text: string) => Error) | undefined>(NonRetryable, NonRetryable, Error, undefined, undefined);
    if (Failure === undefined || !call.run.has('failures') || !ledger.isFirst(`failure ${this.#name}`)) return;
    call.run.did.set('fail', ledger.nowMs);
    throw new Failure(`no success with ${personal}`);
  }

  #meetThrottle(payment: Payment | undefined): void {
    const [ledger, call] = [this.#ledger, this.#call];
    const throttle = (ms: number, budget: BudgetName | undefined): never => {
      ledger.note(`run ${call.run.id} throttles ${budget ?? 'its like'}`);
      ledger.throttles.push({ call, budget, fromMs: ledger.nowMs, toMs: ledger.nowMs + ms });
      throw new Throttled(ms, budget);
    };
    if (call.tenant === 'throttled' && ledger.isFirst('throttled tenant')) throttle(longThrottleMs, 'seats');
    if (this.#exhausts('throttle') && ledger.isFirst('exhausted tenant')) throttle(exhaustedMs, 'seats');
    if (!call.run.has('throttles') || this.#dice.unit('throttle') >= 0.25) return;
    const names = call.run.has('named throttles') ? namesIn({ ...call.uses, ...payment?.uses }) : [];
    if (ledger.isFirst(`throttle ${this.#name}`)) throttle(throttleMs, this.#dice.for('budget').pick(...names));
  }
}
