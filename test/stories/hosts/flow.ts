/** Interprets the code of a story with the public API. clients/python/tests/story_flow.py does the same in Python. */
import { setTimeout as delay } from 'node:timers/promises';
import { peekReason } from '../../../src/base/noticed-signal.js';
import {
  AttemptStopped,
  type Cancellable,
  NonRetryable,
  RetryAfter,
  type SignalMessage,
  StepFailed,
  type StepInfo,
  type TaskContext,
  Throttled,
  type UndoOptions,
  type WaitOptions,
} from '../../../src/worker/worker.js';
import { poll } from '../../support/poll.js';
import { Notes } from '../notes.js';
import {
  type Branch,
  type Code,
  type Failing,
  hourMs,
  type Operation,
  type Script,
  type Step,
  type Undo,
} from '../story.js';

/** The processors besides `flow`, and their options. */
export const processorOptions = {
  stepRetry: { stepRetry: { attemptsMax: 3, delaysMs: [1_200_000] } },
  removed: { removed: ['survey', 'item *', 'tax', 'grace', 'fax'] },
  catchUp: { catchUp: true },
} as const;

export default function flow(script: Script, context: TaskContext): Promise<unknown> {
  return new Flow(script, context).execute();
}

class Flow {
  readonly #script: Script;
  readonly #context: TaskContext;
  readonly #notes: Notes;
  readonly #kept = new Map<string, unknown>();
  readonly #waits = new Map<string, number>();
  #message: SignalMessage | undefined;

  constructor(script: Script, context: TaskContext) {
    this.#script = script;
    this.#context = context;
    this.#notes = new Notes(script.notes);
  }

  execute(): Promise<unknown> {
    let { code } = this.#script;
    for (const [index, event] of this.#script.events.entries())
      if ('deploy' in event && !this.#script.isChild && this.#notes.count('happened', index) > 0) code = event.deploy;
    return this.#run(code);
  }

  async #run(code: Code = []): Promise<unknown> {
    let value: unknown = null;
    for (const operation of code) {
      const name = this.#reach(operation);
      try {
        const outcome = await this.#begin(operation);
        if ('waitFor' in operation || 'oldest' in operation)
          this.#message = (outcome as SignalMessage) ?? this.#message;
        value = plain(outcome, 'oldest' in operation);
      } catch (error) {
        if (name !== undefined) this.#notes.add('got', name, `throws ${errorText(error)}`);
        throw error;
      }
      if (name !== undefined) this.#notes.add('got', name, value);
      if ('patched' in operation) await this.#run(value ? operation.new : operation.old);
    }
    return value;
  }

  /** An operation's name is its first field. Further waits for a signal are numbered, as in `paid #2`. */
  #reach(operation: Operation): string | undefined {
    const [first] = Object.values(operation);
    if (typeof first !== 'string' || 'keep' in operation) return undefined;
    const number = 'waitFor' in operation ? (this.#waits.get(first) ?? 0) + 1 : 1;
    if ('waitFor' in operation) this.#waits.set(first, number);
    const name = number === 1 ? first : `${first} #${number}`;
    this.#notes.add('reached', name);
    return name;
  }

  #branch(branch: Branch): unknown {
    if ('length' in branch) return this.#run(branch);
    this.#reach(branch);
    return this.#begin(branch);
  }

  #begin(op: Operation): unknown {
    const context = this.#context;
    const manner = 'cancellable' in op ? { cancellable: false } : {};
    if ('step' in op) {
      const retry = op.tries === undefined ? {} : { retry: { attemptsMax: op.tries, delaysMs: [hourMs / 3] } };
      return context.step(op.step, (info) => this.#inStep(op, info), {
        ...retry,
        ...manner,
        ...this.#undoOf(op.step, op.undo),
        catchUp: op.catchUp,
        uses: op.uses,
        timeoutMs: op.timesOut === undefined ? undefined : 1_000,
      });
    }
    if ('stable' in op) return context.step(op.stable, () => this.#notes.add('did', op.stable, context.stableId));
    if ('sleep' in op) {
      const { sleep: name, hours, catchUp } = op;
      return context.sleep(name, hours * hourMs, { ...manner, catchUp });
    }
    if ('waitFor' in op)
      return context.waitFor(op.waitFor, { about: op.about, catchUp: op.catchUp, ...manner, ...this.#limitOf(op) });
    if ('oldest' in op) return context.waitFor(op.among, this.#limitOf(op));
    if ('reply' in op) {
      const stored = this.#message!.reply(op.reply);
      return op.isAwaited === false ? null : stored;
    }
    if ('reject' in op) return this.#message!.reject(declined());
    if ('now' in op) return context.now().then((ms) => Math.round((ms - context.createdMs) / hourMs));
    if ('status' in op) return context.setStatus(op.bytes === undefined ? op.status : 'x'.repeat(op.bytes));
    if ('restart' in op) return context.restart({ ...this.#script, code: op.restart });
    if ('call' in op) {
      const script = { ...this.#script, code: op.child, isChild: true, isUncancellable: op.cancellable === false };
      const retry = { attemptsMax: op.attempts ?? 1, delaysMs: [1] };
      const options = { retry, ...manner, ...this.#undoOf(op.call, op.undo), ...(op.app && { app: op.app }) };
      return context.call(op.call, { processor: 'flow', arguments: script, keep: op.keepsWork, ...options });
    }
    if ('patched' in op) return context.patched(op.patched);
    if ('emit' in op) return this.#emit(this.#notes.count('reached', op.emit) > 1 ? (op.later ?? op.emit) : op.emit);
    if ('emitBytes' in op) return context.emit('x'.repeat(op.emitBytes));
    if ('log' in op) return context.log(op.log);
    if ('effect' in op) return this.#notes.add('did', op.effect);
    if ('work' in op) return this.#work(op, this.#notes.count('reached', op.work));
    if ('throw' in op) return failIfDue({ fails: 'always', ...op }, this.#notes.count('reached', op.throw));
    if ('try' in op) return this.#try(op);
    if ('all' in op) return this.#all(op);
    if ('race' in op) return Promise.race(op.of.map((branch) => this.#branch(branch)));
    if ('keep' in op) return void this.#kept.set(op.keep, this.#branch(op.promise));
    if ('join' in op) return this.#kept.get(op.join);
    if ('stop' in op) return (this.#kept.get(op.kept) as Cancellable<unknown>).cancel();
    if ('collect' in op) return this.#collect(op);
    return Promise.race([this.#run(op.timeLimit), this.#leftoverTimer()]);
  }

  async #collect({ collect, until, each }: Extract<Operation, { collect: string }>): Promise<unknown[]> {
    const values: unknown[] = [];
    for (;;) {
      const wait = this.#context.waitFor(collect);
      const message = (await Promise.race([wait, this.#kept.get(until)])) as SignalMessage | undefined;
      if (message === undefined) return wait.cancel().then(() => values);
      values.push(message.value);
      if (each !== undefined) await this.#run([{ step: `${each} ${message.value}` }]);
    }
  }

  #limitOf({ hours, untilHour }: { readonly hours?: number; readonly untilHour?: number }): WaitOptions {
    if (untilHour !== undefined) return { until: this.#context.createdMs + untilHour * hourMs };
    return hours === undefined ? {} : { timeoutMs: hours * hourMs };
  }

  #undoOf(name: string, op: Undo | undefined): UndoOptions {
    if (op === undefined) return {};
    const step = `undo ${name}`;
    const undo = (result: unknown, info: StepInfo): Promise<unknown> => {
      this.#notes.add('reached', step);
      this.#notes.add('got', step, result);
      return this.#inStep({ ...op, step }, info);
    };
    return { undo, undoRetry: op.tries === undefined ? undefined : { attemptsMax: op.tries, delaysMs: [hourMs / 3] } };
  }

  async #inStep(op: Step, info: StepInfo): Promise<unknown> {
    this.#notes.add('did', op.step, info.idempotencyKey);
    const calls = this.#notes.count('did', op.step);
    if (calls <= (op.timesOut ?? 0)) {
      // On a busy machine, the time limit of 1 s may come late.
      await poll(() => peekReason(info.signal) !== undefined);
      // Real time: a step's time limit is its worker's, and doesn't follow the story's clock.
      await delay(((op.lateSeconds ?? 2) - 1) * 1_000, undefined, { ref: false });
      if (op.lateSeconds !== undefined) this.#notes.add('did', `${op.step} ends late`);
    }
    await this.#run(op.does);
    if (op.used !== undefined) await this.#context.used(op.used);
    for (const [index, event] of this.#script.events.entries()) {
      if (calls > 1 || !('during' in event) || event.during !== op.step) continue;
      await poll(() => this.#notes.count('happened', index) > 0);
      // Only a cancel with force reaches an undo.
      const isReached = 'cancel' in event && (event.force === true || !op.step.startsWith('undo '));
      if (isReached && !this.#script.isUncancellable) await poll(() => peekReason(this.#context.signal) !== undefined);
      if (op.returnsEarly && info.signal.aborted) return 'half';
    }
    if (op.hangs) await poll(() => info.signal.aborted);
    failIfDue(op, calls);
    return 'returns' in op ? op.returns : op.step;
  }

  async #emit(words: string): Promise<void> {
    for (const word of words.split(' ')) await this.#context.emit(word);
  }

  async #work(op: Failing, calls: number): Promise<void> {
    // Real time: the run is usually suspended meanwhile. The story has the same effects if it isn't.
    await delay(300);
    failIfDue(op, calls);
  }

  async #leftoverTimer(): Promise<void> {
    await new Promise<void>((resolve) => this.#context.defer(resolve));
    await this.#work({ fails: 'always', error: 'TimeoutError' }, 1);
  }

  async #try(op: Extract<Operation, { try: Code }>): Promise<unknown> {
    try {
      return await this.#run(op.try);
    } catch (error) {
      const value = await this.#run(op.catch);
      if (op.rethrow) throw error;
      return value;
    }
  }

  async #all({ all, queued, settled }: Extract<Operation, { all: unknown }>): Promise<unknown> {
    let last: Promise<unknown> = Promise.resolve();
    const promises = all.map((branch) => {
      const begin = (): unknown => this.#branch(branch);
      return queued ? (last = last.then(begin, begin)) : begin();
    });
    if (settled)
      for (const each of await Promise.allSettled(promises)) if (each.status === 'rejected') throw each.reason;
    return (await Promise.all(promises)).map((each) => plain(each, false));
  }
}

function failIfDue({ fails = 0, error }: Failing, calls: number): void {
  if (fails !== 'always' && calls > fails) return;
  if (error === 'NonRetryable') throw new NonRetryable('no');
  if (error === 'RetryAfter') throw new RetryAfter(3 * hourMs, 'no');
  if (error === 'TypeError') throw new TypeError('no');
  if (error === 'Throttled') throw new Throttled(hourMs);
  throw error === undefined ? declined() : new DOMException('no', error);
}

const declined = (): Error => Object.assign(new Error('no'), { name: 'Declined', code: 51 });

/** Unwraps the value of a signal. `isNamed` puts the signal's name before it. */
function plain(value: unknown, isNamed: boolean): unknown {
  if (typeof value !== 'object' || value === null || !('value' in value)) return value ?? null;
  return isNamed ? `${(value as SignalMessage).name}: ${value.value}` : (value.value ?? null);
}

function errorText(error: unknown): string {
  if (error instanceof AttemptStopped) return 'the cancel';
  if (error instanceof StepFailed) return `StepFailed of ${errorText(error.cause)}`;
  const { name, message, code, codeName } = error as Error & { code?: number; codeName?: string };
  if (name === 'Declined' && (message !== 'no' || code !== 51)) return 'a damaged copy of Declined';
  if (name === 'TypeError' && !(error instanceof TypeError)) return 'a TypeError without its class';
  return codeName ?? name;
}
