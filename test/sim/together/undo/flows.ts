/** The processor of the trips. It checks the order of its undos and the keys of its steps at once. */
import type { Runtime } from '../../../../src/runtime/runtime.js';
import { elapse } from '../../../../src/runtime/waiting.js';
import {
  type AnyTasks,
  AttemptStopped,
  type DeclaredTask,
  NonRetryable,
  type TaskContext,
  task,
} from '../../../../src/worker/worker.js';
import type { Dice } from '../features.js';
import type { Ledger } from '../ledger.js';
import { type Books, caughtStep, type Trip, wholeRun } from './books.js';
import type { Booking, Plan, TripApp, TripArguments } from './plans.js';

type Context = TaskContext<AnyTasks, unknown, TripArguments>;
type Info = { readonly idempotencyKey: string; readonly signal: AbortSignal };

export const tripProcessor = 'trip';
const stepTimeoutMs = 500;
const hangMs = 12_000;

export function tripTaskOf(app: TripApp, ledger: Ledger, runtime: Runtime): DeclaredTask<TripArguments> {
  return task({
    app,
    name: tripProcessor,
    run: (args: TripArguments, context) => new Execution(ledger, runtime, args, context).run(),
  });
}

/** Each result is a list of the keys of effects. */
class Execution {
  readonly #ledger: Ledger;
  readonly #books: Books;
  readonly #runtime: Runtime;
  readonly #context: Context;
  readonly #plan: Plan;
  readonly #lap: number;
  readonly #trip: Trip;
  readonly #sinceMs: number;
  /** Those that the code has got. */
  readonly #results: string[][] = [];

  constructor(ledger: Ledger, runtime: Runtime, { plan, lap }: TripArguments, context: Context) {
    this.#ledger = ledger;
    this.#books = ledger.books;
    this.#runtime = runtime;
    this.#context = context;
    this.#plan = ledger.books.plans.get(plan)!;
    this.#lap = lap;
    this.#trip = ledger.books.trip(context.runId, this.#plan);
    this.#sinceMs = ledger.nowMs;
  }

  async run(): Promise<unknown> {
    const [ledger, trip, lap, { stableId, caller, restart }] = [this.#ledger, this.#trip, this.#lap, this.#context];
    trip.caller = caller;
    this.#note(`executes lap ${lap} with lease ${this.#context.leaseToken}`);
    if ((trip.stableIds[lap] ??= stableId) !== stableId)
      ledger.broken(`stable ids: that of run ${trip.id} has changed`);
    if (trip.stableIds[lap - 1] === stableId) ledger.broken(`stable ids: run ${trip.id} keeps its own in a restart`);
    ledger.onPromise(false);
    const keys = await (this.#plan.isPlain ? this.#work() : this.#plan.catches ? this.#payAndStay() : this.#travel());
    trip.kept[lap] = keys;
    return lap + 1 < this.#plan.laps ? restart({ plan: this.#plan.name, lap: lap + 1 }) : keys;
  }

  async #work(): Promise<string[]> {
    const { dice, name } = this.#plan;
    const { stableId, signal } = this.#context;
    this.#begin(wholeRun, false);
    // A later attempt may fail by itself, although the first one has had its effect.
    const isRefused =
      dice.unit('refused') < 0.3 && (dice.unit('at once') < 0.5 || !this.#ledger.isFirst(`try ${name}`));
    if (isRefused) this.#failOnce(wholeRun, NonRetryable);
    await this.#serve(stableId, wholeRun, dice, dice.for('time').pick(5, 120, 400), () => signal);
    return [stableId];
  }

  async #payAndStay(): Promise<string[]> {
    const [{ step, sleep, waitFor, stableId }, { dice, stages, catches }] = [this.#context, this.#plan];
    // Only a run with a stored step gets to catch its cancel.
    await step('open', () => {});
    try {
      await step(caughtStep, () => this.#serve(stableId, caughtStep, dice, 40));
      const keys = await this.#book(stages[0]![0]![0]!);
      await sleep('rest', 1_500);
      return [stableId, ...keys];
    } catch (error) {
      const refund = async (): Promise<void> => {
        if (catches === 'forgets' && (error as AttemptStopped).stopCause === 'cancelled')
          this.#ledger.broken(`steps: run ${this.#trip.id} begins a cancellable step after its cancel`);
        this.#begin('refund', true);
        await elapse(this.#runtime.clock, 400);
        const effect = this.#books.effects.get(stableId);
        if (effect !== undefined) effect.isUndone = true;
      };
      if (!(error instanceof AttemptStopped)) throw error;
      const cancellable = catches === 'forgets';
      const grace = dice.for('grace').pick('none', 'sleep', 'wait');
      if (grace === 'sleep') await sleep('grace', 1_200, { cancellable });
      if (grace === 'wait') await waitFor('returned', { timeoutMs: 1_200, cancellable });
      await step('refund', refund, { cancellable });
      throw error;
    }
  }

  async #travel(): Promise<string[]> {
    const { step, sleep } = this.#context;
    const { stages, dice } = this.#plan;
    const keys: string[] = [];
    for (const [i, stage] of stages.entries()) {
      await Promise.all(
        stage.map(async (branch) => {
          for (const booking of branch) {
            const result = await this.#book(booking);
            if (booking.declares === 'undo') this.#noteResult(result);
            keys.push(...result);
            // Work outside steps keeps one branch behind the others, also in the execution that undoes them.
            if (booking.dice.unit('dawdles') < 0.2) await elapse(this.#runtime.clock, 80);
          }
        }),
      );
      if (dice.unit(`rest ${i}`) < 0.4) await sleep(`rest ${i}`, dice.for('rest', i).pick(30, 700));
    }
    if (dice.unit('fails') < 0.3) this.#failOnce('the end', dice.unit('for good') < 0.5 ? NonRetryable : Error);
    if (dice.unit('confirms') < 0.7) await step('confirm', () => this.#begin('confirm', false));
    await elapse(this.#runtime.clock, dice.for('last work').pick(0, 150));
    return keys;
  }

  #noteResult(keys: string[]): void {
    const [{ seenMs }, name] = [this.#books, `${this.#plan.name} ${keys[0]}`];
    this.#results.push(keys);
    if (!seenMs.has(name)) seenMs.set(name, this.#ledger.nowMs);
  }

  #book(booking: Booking): Promise<string[]> {
    const { name, child, dice, mishap, declares } = booking;
    const undoing = {
      undo: (keys: unknown, info: Info) => this.#undo(booking, keys as string[], info),
      undoRetry: { attemptsMax: 3, delaysMs: [dice.for('undo delay').pick(0, 600)] },
    };
    if (child !== undefined) {
      const run = { app: child.app, processor: tripProcessor, arguments: { plan: child.name, lap: 0 } };
      const declared = { undo: undoing, keep: { keep: true }, nothing: {} }[declares];
      return this.#context.call(name, { ...child.settings, ...run, ...declared }) as Promise<string[]>;
    }
    return this.#context.step(name, (info) => this.#try(booking, info), {
      ...undoing,
      ...(dice.unit('retries') < 0.5 && { retry: { attemptsMax: 2, delaysMs: [dice.for('delay').pick(0, 500)] } }),
      ...((mishap === 'times out' || mishap === 'is late') && { timeoutMs: stepTimeoutMs }),
    });
  }

  async #try({ name, dice, mishap }: Booking, info: Info): Promise<string[]> {
    const { idempotencyKey: key } = info;
    this.#begin(name, false);
    if (this.#books.effects.get(key)?.isUndone && this.#isSure())
      this.#ledger.broken(`undone keys: run ${this.#trip.id} does "${name}" with the key of an undone step`);
    if (mishap === 'fails' || mishap === 'is refused') this.#failOnce(name, mishap === 'fails' ? Error : NonRetryable);
    const isSlow = (mishap === 'times out' || mishap === 'is late' || mishap === 'hangs') && this.#isFirst(name);
    if (isSlow) this.#books.note(this.#plan, 'doubt');
    if (isSlow && mishap === 'is late') {
      await elapse(this.#runtime.clock, dice.for('lateness').pick(2_000, hangMs));
      // The service does the work again if it was undone. After a fault, nothing may have stored the timeout.
      if (this.#isSure() && this.#books.effects.get(key)?.isUndone) this.#books.effects.delete(key);
      await this.#serve(key, name, dice, 0);
      return [key];
    }
    const slowMs = mishap === 'hangs' ? hangMs : 2 * stepTimeoutMs;
    const getSignal = dice.unit('listens') < 0.4 ? () => info.signal : undefined;
    await this.#serve(key, name, dice, isSlow ? slowMs : dice.for('time').pick(5, 40, 120, 400), getSignal);
    return [key];
  }

  /** A request to a service. An abort ends the wait for its answer, but may come too late to stop its effect. */
  async #serve(key: string, step: string, dice: Dice, ms: number, getSignal?: () => AbortSignal): Promise<void> {
    const [{ effects }, { clock }, signal] = [this.#books, this.#runtime, getSignal?.()];
    const untilEffectMs = dice.for('effect').pick(0, ms / 2, ms);
    try {
      await elapse(clock, untilEffectMs, signal);
      if (!effects.has(key))
        effects.set(key, { key, step, trip: this.#trip, atMs: this.#ledger.nowMs, isUndone: false });
      this.#note(`has the effect of "${step}", ${key}`);
      this.#ledger.onPromise(false);
      await elapse(clock, ms - untilEffectMs, signal);
    } catch (error) {
      this.#books.note(this.#plan, 'doubt');
      throw error;
    }
  }

  async #undo({ name, dice, undoMishap }: Booking, keys: string[], { idempotencyKey }: Info): Promise<void> {
    const [ledger, { seenMs, undoKeys, settled, effects }, { id }] = [this.#ledger, this.#books, this.#trip];
    const first = keys[0]!;
    this.#begin(name, true);
    if (effects.has(idempotencyKey) || (undoKeys.get(idempotencyKey) ?? first) !== first)
      ledger.broken(`undo keys: the undo of "${name}" in run ${id} has the key of another step`);
    undoKeys.set(idempotencyKey, first);
    const later = this.#results.filter(
      (each) => effects.get(each.at(-1)!)!.atMs > seenMs.get(`${this.#plan.name} ${first}`)!,
    );
    // A fault or a timeout can use up the tries of an undo.
    if (later.some(([key]) => !settled.has(key!)) && ledger.isCalm())
      ledger.broken(`undo order: run ${id} undoes "${name}" before a later step`);
    await elapse(this.#runtime.clock, dice.for('undo time').pick(5, 40, 200));
    if (undoMishap !== undefined && this.#isFirst(`undo of ${name}`)) {
      if (undoMishap === 'fails') throw new Error('503');
      this.#books.note(this.#plan, 'failed undo');
      settled.add(first);
      throw new NonRetryable('no refund');
    }
    for (const key of keys) effects.get(key)!.isUndone = true;
    settled.add(first);
    this.#note(`has undone "${name}"`);
    ledger.onPromise(false);
  }

  #begin(name: string, isUndo: boolean): void {
    this.#note(`begins ${isUndo ? 'the undo of ' : ''}"${name}"`);
    this.#trip.acts.push({ name, isUndo, lease: this.#context.leaseToken, atMs: this.#ledger.nowMs });
  }

  #failOnce(what: string, Failure: new (text: string) => Error): void {
    if (!this.#isFirst(what)) return;
    this.#books.note(this.#plan, 'failure');
    this.#note(`fails at "${what}"`);
    throw new Failure('declined');
  }

  #isFirst(what: string): boolean {
    return this.#ledger.isFirst(`mishap of ${this.#plan.name} at ${what}`);
  }

  /** True if the execution's lease is certainly valid. */
  #isSure(): boolean {
    return this.#ledger.isCalm(this.#sinceMs);
  }

  #note(text: string): void {
    this.#ledger.note(`run ${this.#trip.id} (${this.#plan.name}) ${text}`);
  }
}
