/** The code of the talks. It checks that each execution gets the same, and what a `cancel` promises. */
import type { StandardSchema } from '../../../../src/model/standard-schema.js';
import type { Runtime } from '../../../../src/runtime/runtime.js';
import { worldEpochMs } from '../../../../src/runtime/sim/sim-clock.js';
import { elapse } from '../../../../src/runtime/waiting.js';
import type { Cancellable, StepInfo } from '../../../../src/worker/steps/step-context.js';
import {
  type DeclaredTask,
  NonRetryable,
  type SignalMessage,
  type TaskContext,
  task,
} from '../../../../src/worker/worker.js';
import type { Ledger } from '../ledger.js';
import { type Remark, type Talk, type TalkArguments, talkApps, windowRecords } from './talks.js';

/** Longer than an execution lingers, so the next one repeats all before it. */
const pauseMs = 2_500;

/** Without a `runtime`, it is the task of a sender, which accepts each signal. */
export function talkTaskOf(
  app: string,
  ledger: Ledger,
  runtime?: Runtime,
  options?: object,
): DeclaredTask<TalkArguments> {
  const refused = runtime === undefined ? [] : runtime.process.hostName === 'worker-2' ? ['bad'] : ['bad', 'rare'];
  const validate = (value: unknown) =>
    refused.includes((value as Remark).tone) ? { issues: [{ message: 'wrong tone' }] } : { value: value as Remark };
  const say: StandardSchema<Remark> = { '~standard': { version: 1, validate } };
  return task({
    ...{ app, name: 'talk', signals: { say }, retry: { attemptsMax: 20, delaysMs: [200] }, ...options },
    run: (args: TalkArguments, context) => new Execution(ledger, runtime!, args, context as TaskContext).run(),
  }) as DeclaredTask<TalkArguments>;
}

class Execution {
  readonly #ledger: Ledger;
  readonly #work: (ms: number) => Promise<void>;
  readonly #args: TalkArguments;
  readonly #context: TaskContext;
  readonly #talk: Talk;

  constructor(ledger: Ledger, { clock }: Runtime, args: TalkArguments, context: TaskContext) {
    this.#ledger = ledger;
    this.#work = (ms) => elapse(clock, ms);
    this.#args = args;
    this.#context = context;
    this.#talk = ledger.talks.get(args.talk)!;
  }

  async run(): Promise<unknown> {
    const { kind, name, isReplayed, dice } = this.#talk;
    this.#ledger.note(`${name} executes in run ${this.#context.runId}: ${JSON.stringify(this.#args)}`);
    if (this.#args.isChild) return kind === 'window' ? this.#write() : this.#trip();
    if (kind === 'window') return this.#window();
    if (kind === 'stop') await this.#stop();
    else if (kind === 'auction') await this.#auction();
    else if (kind === 'approvals') await this.#approvals();
    else await this.#hear('first', await this.#context.waitFor('say', { timeoutMs: pauseMs }));
    this.#same('now', await this.#context.now());
    await this.#context.sleep('pause', pauseMs);
    if (!isReplayed && (kind === 'doomed' || (kind === 'stop' && dice.unit('dies') < 0.3)))
      throw new NonRetryable('doomed');
    return 'over';
  }

  async #stop(): Promise<void> {
    const { waitFor, sleep, step } = this.#context;
    const { dice, did, name } = this.#talk;
    const parts = {
      part: this.#part(),
      stop: waitFor('say'),
      limit: sleep('limit', dice.for('limit').pick(0, 150, 600, pauseMs)),
    };
    const entries = Object.entries<Cancellable<unknown>>(parts);
    try {
      if (dice.unit('at once') < 0.9)
        this.#same('winner', await Promise.race(entries.map(([key, each]) => each.then(() => key))));
    } catch (error) {
      // As in a `finally`. A replay does the step again, so the others must not have lost by then.
      await Promise.all([parts.stop.cancel(), parts.limit.cancel()]);
      throw error;
    }
    if (dice.unit('hesitates') < 0.3) await step('hesitate', () => this.#work(200));
    await Promise.all(
      entries.map(async ([key, each]) => {
        const isStopped = await each.cancel();
        const end = await each.then(
          () => 'value',
          (error: Error) => (error.name === 'StepCancelled' ? error.name : Promise.reject(error)),
        );
        this.#same(`cancel of ${key}`, isStopped);
        this.#ledger.count(isStopped ? 'parts stopped' : 'parts that had ended');
        if (isStopped === (end === 'value'))
          this.#ledger.broken(`cancels: ${key} of ${name} gives ${isStopped} and ${end}`);
        if (key === 'stop' && !isStopped) await this.#hear(key, await parts.stop);
      }),
    );
    const isOpen = did.has('book') && !did.has('unbook');
    if (this.#talk.got.get('cancel of part') && isOpen && this.#ledger.isCalm())
      this.#ledger.broken(`cancels: the child of ${name} has not undone its step`);
  }

  /** Its function notes that it has begun. */
  #try(what: string, work: (info: StepInfo) => unknown): (info: StepInfo) => unknown {
    const { got, did, name } = this.#talk;
    return (info) => {
      // A worker that was cut off may still execute a lease that has ended.
      if (got.get('cancel of part') && this.#ledger.isCalm())
        this.#ledger.broken(`cancels: ${name} begins "${what}" after its cancel`);
      did.add(what);
      return work(info);
    };
  }

  #part(): Cancellable<unknown> {
    const { step, sleep, waitFor, call } = this.#context;
    const { dice, name, way, hasUndo, isReplayed } = this.#talk;
    const ms = dice.for('work').pick(100, 500, 1_500);
    this.#ledger.note(`the part of ${name} is "${way}"`);
    if (way === 'sleep') return sleep('part', ms);
    if (way === 'wait') return waitFor('say', { about: 'never', timeoutMs: ms });
    if (way === 'forum' || way === 'annex')
      return call('part', { app: way, processor: 'talk', arguments: { talk: name, isChild: true } });
    const work = async ({ signal }: StepInfo): Promise<void> => {
      if (way === 'hangs') await this.#work(15_000);
      for (let left = way === 'fails' ? 0 : ms; left > 0 && !(way === 'obeys' && signal.aborted); left -= 50)
        await this.#work(50);
      if (way === 'fails') throw new Error('503');
      if (way === 'breaks' && !isReplayed) throw new NonRetryable('broken');
    };
    return step('part', this.#try('part', work), {
      retry: { attemptsMax: 100, delaysMs: [ms] },
      ...(way === 'pays' && { uses: { floor: 1 } }),
      ...(hasUndo && { undo: () => {} }),
    });
  }

  async #trip(): Promise<void> {
    const { step, sleep } = this.#context;
    const { did, dice } = this.#talk;
    const undo = () => this.#work(150).then(() => void did.add('unbook'));
    await step(
      'book',
      this.#try('book', () => this.#work(50)),
      { undo },
    );
    await sleep('transit', dice.for('transit').pick(0, 400, pauseMs));
    await step(
      'deliver',
      this.#try('deliver', () => this.#work(100)),
    );
  }

  async #auction(): Promise<void> {
    const { waitFor, sleep } = this.#context;
    const { dice, dueMs } = this.#talk;
    const closing = sleep('closing', new Date(worldEpochMs + dueMs));
    // The loop begins at once, just before the deadline, or when all signals are in the inbox.
    await sleep('away', new Date(worldEpochMs + dueMs + dice.for('away').pick(-60_000, -300, 1_500)));
    for (let turn = 0; ; turn++) {
      const bid = waitFor('say');
      const message = await Promise.race([bid, closing]);
      if (!(await this.#hear(`turn ${turn}`, message ?? undefined))) return void (await bid.cancel());
    }
  }

  async #approvals(): Promise<void> {
    const { waitFor, sleep } = this.#context;
    for (let turn = 0; turn < 4; turn++) {
      const abouts = ['a', 'b', undefined];
      const waits = abouts.map((about) => waitFor('say', { about }));
      const idle = sleep(`idle ${turn}`, this.#talk.dice.for('idle', turn).pick(0, 400, pauseMs));
      await Promise.race([...waits, idle]);
      const stopped = await Promise.all([...waits, idle].map((each) => each.cancel()));
      for (const [i, about] of abouts.entries())
        await this.#hear(`turn ${turn} about ${about}`, stopped[i] ? undefined : await waits[i], about);
    }
  }

  /** Resolves with false if there is no message. */
  async #hear(place: string, message: SignalMessage<Remark> | undefined, about?: string): Promise<boolean> {
    const [ledger, talk] = [this.#ledger, this.#talk];
    // Until the next entry, a rare signal may still be set aside, if its worker is lost.
    if (message && talk.takesNotes) await this.#context.step(`note ${place}`, () => this.#work(80));
    this.#same(place, message?.value.id);
    if (message === undefined) return false;
    const sent = talk.sent.get(message.value.id)!;
    if ((sent.place ??= place) !== place || sent.about !== about || sent.tone === 'bad')
      ledger.broken(`remarks: ${JSON.stringify(sent)} is read at "${place}"`);
    if (sent.tone === 'rude') await message.reject(new Error('how rude'));
    else if (talk.takesNotes) await message.reply(sent.id);
    return true;
  }

  async #window(): Promise<unknown> {
    const { call, restart } = this.#context;
    const { name, dice } = this.#talk;
    const from = this.#args.record ?? 0;
    const to = Math.min(from + 3, windowRecords);
    const open = new Set<Promise<unknown>>();
    for (let record = from; record < to; record++) {
      if (open.size === 2) await Promise.race(open);
      const app = dice.for('app', record).pick(...talkApps);
      const args = { talk: name, record, isChild: true };
      const child = call(`record ${record}`, { app, processor: 'talk', arguments: args });
      // In a promise that is derived with `then`, the failure would be an unhandled rejection.
      const ended: Promise<unknown> =
        record === this.#talk.failingRecord ? child : child.then(() => open.delete(ended));
      open.add(ended);
    }
    return to < windowRecords ? restart({ talk: name, record: to }) : Promise.all(open);
  }

  async #write(): Promise<void> {
    const { dice, did, failingRecord } = this.#talk;
    const record = this.#args.record!;
    await this.#context.sleep('fetch', dice.for('fetch', record).pick(0, 200, 900));
    if (record === failingRecord) throw new NonRetryable('bad record');
    await this.#context.step('write', () => void did.add(`record ${record}`));
  }

  #same(place: string, value: unknown): void {
    const { got, name } = this.#talk;
    this.#ledger.note(`${name} gets ${value} at "${place}"`);
    if (got.has(place) && got.get(place) !== value)
      this.#ledger.broken(`talk replays: ${name} had ${got.get(place)} at "${place}", and now has ${value}`);
    got.set(place, value);
    this.#ledger.onPromise(false);
  }
}
