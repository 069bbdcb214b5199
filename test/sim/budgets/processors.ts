/** The workers of one process. Their processors do what each `Task` says, and note what they do. */
import { TaskdClient } from '../../../src/client/client.js';
import type { Servers } from '../../../src/discovery/name-servers.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { elapse } from '../../../src/runtime/waiting.js';
import {
  type AttemptStopped,
  NonRetryable,
  type StepInfo,
  type TaskContext,
  Throttled,
  Worker,
} from '../../../src/worker/worker.js';
import { expectPassing } from '../expect-passing.js';
import type { Witness } from './notes.js';
import { batchSize, errorText, type Task, type Word, wordsPerPart } from './tasks.js';

/** A cancelled attempt needs this long to stop. */
const cleanUpMs = 150;
const pollMs = 500;
/** The length of the step beside a throttled one. */
const siblingMs = 1_000;

export function createWorkers(servers: Servers, runtime: Runtime, witness: Witness, workerId: string): Worker[] {
  const service = new Processors(new TaskdClient({ servers, runtime }), runtime, witness);
  const task = (given: Task, context: TaskContext) => service.task(given, context);
  const processors = {
    task,
    other: task,
    plain: task,
    talk: (given: Task, context: TaskContext) => service.talk(given, context),
    pay: (given: Task, context: TaskContext) => service.pay(given, context),
    batch: {
      batch: { size: batchSize, waitMs: 80 },
      run: (tasks: Task[], contexts: readonly TaskContext[]) => service.batch(tasks, contexts),
    },
  };
  const common = { servers, runtime, workerId };
  return [
    new Worker({ ...common, app: 'calls', processors, slots: 2 + runtime.random.below(4), prefetch: 4 }),
    new Worker({ ...common, app: 'turns', processors: { task }, slots: 32 }),
  ];
}

const leaseOf = ({ runId, leaseToken }: TaskContext) => ({ run: runId, lease: leaseToken });

class Processors {
  readonly #client: TaskdClient;
  readonly #runtime: Runtime;
  readonly #witness: Witness;
  /** The runs for which this process has thrown `Throttled`. */
  readonly #throttled = new Set<string>();
  /** The runs of which a step has failed in this process. */
  readonly #stumbled = new Set<string>();
  #words = 0;

  constructor(client: TaskdClient, runtime: Runtime, witness: Witness) {
    this.#client = client;
    this.#runtime = runtime;
    this.#witness = witness;
  }

  async task(task: Task, context: TaskContext): Promise<number> {
    this.#called(task, context);
    const finish = async (signal: AbortSignal): Promise<void> => {
      await this.#work(task.workMs, context, signal);
      const throttled = this.#throttleOf(task, context);
      if (throttled !== undefined) throw throttled;
    };
    if (task.wait === undefined) await finish(context.signal);
    else {
      await context.step('first', ({ signal }) => this.#work(task.workMs, context, signal));
      await (task.wait === 'sleep' ? context.sleep('nap', napMs(task)) : context.call('child', childOf(task)));
      const slow =
        task.throttle && context.step('slow', ({ signal }) => elapse(this.#runtime.clock, siblingMs, signal));
      await Promise.all([slow, context.step('second', ({ signal }) => finish(signal))]);
    }
    const failure = failureOf(task, context);
    if (failure !== undefined) throw failure;
    return task.number;
  }

  async batch(tasks: readonly Task[], contexts: readonly TaskContext[]): Promise<(number | Error)[]> {
    const throws = tasks.some(({ fate }, i) => fate === 'fails its batch' && contexts[i]!.attempt === 1);
    this.#witness.note({ type: 'batch', runs: contexts.map(({ runId }) => runId), throws });
    for (const [i, task] of tasks.entries()) this.#called(task, contexts[i]!);
    await Promise.allSettled(contexts.map((context, i) => this.#work(tasks[i]!.workMs, context, context.signal)));
    if (throws) throw new Error('the batch has failed');
    return tasks.map((task, i) => this.#throttleOf(task, contexts[i]!) ?? failureOf(task, contexts[i]!) ?? task.number);
  }

  /** The second step fails once in each process. */
  async pay(task: Task, context: TaskContext): Promise<number> {
    this.#called(task, context);
    for (const name of ['first', 'second']) {
      const work = async ({ signal }: StepInfo): Promise<void> => {
        await this.#work(task.workMs, context, signal);
        if (name === 'second' && isNew(this.#stumbled, context.runId)) throw new Error('the step has failed');
      };
      await context.step(name, work, { uses: task.stepUses, retry: { attemptsMax: 100, delaysMs: [50] } });
    }
    return task.number;
  }

  /** Emits the parts that `partsOf` in output-rules.ts lists. The second step fails once in each process. */
  async talk(task: Task, context: TaskContext): Promise<number> {
    this.#called(task, context);
    const say = async (part: string): Promise<void> => {
      for (let i = 0; i < wordsPerPart; i++) {
        await elapse(this.#runtime.clock, i === 0 ? task.workMs : task.workMs / 20);
        const stamp = `${this.#witness.name} ${this.#words++}`;
        const word: Word = { text: `${part} ${i}`, stamp, lease: context.leaseToken };
        const emitted = context.emit(word);
        // A step and an attempt must wait for a value that nothing awaits.
        if (i < wordsPerPart - 1) await emitted;
        else emitted.catch(() => {});
      }
    };
    await say('opening');
    if (task.wait !== undefined) {
      await context.step('first', () => say('first'));
      this.#witness.note({ type: 'step stored', ...leaseOf(context) });
      await context.sleep('nap', napMs(task));
      const second = async (): Promise<void> => {
        await say('second');
        if (isNew(this.#stumbled, context.runId)) throw new Error('the step has failed');
      };
      await context.step('second', second, { retry: { attemptsMax: 100, delaysMs: [50] } });
    }
    const failure = this.#throttleOf(task, context) ?? failureOf(task, context);
    if (failure !== undefined) throw failure;
    await say('closing');
    return task.number;
  }

  #called(task: Task, context: TaskContext): void {
    this.#witness.note({ type: 'called', ...leaseOf(context), task, attempt: context.attempt });
  }

  async #work(ms: number, context: TaskContext, signal: AbortSignal): Promise<void> {
    const { clock } = this.#runtime;
    signal.throwIfAborted();
    this.#witness.note({ type: 'works', ...leaseOf(context) });
    try {
      await elapse(clock, ms, signal);
    } catch (reason) {
      // A stopping worker hands its runs back without waiting for them.
      if ((reason as AttemptStopped).stopCause === 'cancelled') await elapse(clock, cleanUpMs);
      throw reason;
    } finally {
      this.#witness.note({ type: 'rests', ...leaseOf(context) });
    }
  }

  /** The caller must throw or return the result at once. */
  #throttleOf({ throttle }: Task, context: TaskContext): Throttled | undefined {
    if (throttle === undefined || !isNew(this.#throttled, context.runId)) return undefined;
    this.#witness.note({ type: 'throttles', ...leaseOf(context) });
    void this.#awaitStored(context, this.#witness.nowMs() + throttle.ms);
    return new Throttled(throttle.ms, throttle.name);
  }

  async #awaitStored(context: TaskContext, untilMs: number): Promise<void> {
    for (let waitMs = 10; this.#witness.nowMs() < untilMs; waitMs = Math.min(2 * waitMs, pollMs)) {
      await elapse(this.#runtime.clock, waitMs);
      const run = await this.#client.runs.get(context.runId).catch(expectPassing);
      if (/throttle/i.test(run?.waitReason?.code ?? ''))
        return this.#witness.note({ type: 'throttle stored', ...leaseOf(context) });
    }
  }
}

function isNew(seen: Set<string>, run: string): boolean {
  return seen.size < seen.add(run).size;
}

/** A run stays in its worker during the short sleep, unless the worker is full. */
function napMs({ number }: Task): number {
  return number % 2 === 0 ? 100 : 1_300;
}

function childOf({ number, app, workMs }: Task) {
  const settings = { processor: 'task', uses: { pool: 3 } } as const;
  return { ...settings, arguments: { ...settings, number: -number, app, workMs } };
}

function failureOf(task: Task, { attempt }: TaskContext): Error | undefined {
  if (task.fate === 'dies') return new NonRetryable(errorText(task));
  return task.fate === 'fails' && attempt === 1 ? new Error(errorText(task)) : undefined;
}
