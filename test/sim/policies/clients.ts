import { replayRulesNewest } from '../../../src/model/replay-rules.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { BatchClass } from '../../../src/storage/batch/header.js';
import type { NewRecord } from '../../../src/storage/batch/record.js';
import { appId, encode } from '../../roles/scheduler/core/harness.js';
import { type LogWorld, Producer } from '../../roles/scheduler/core/simulated-producer.js';
import { epochMs } from '../../roles/scheduler/core/simulated-scheduler.js';
import { chaosMs } from '../../roles/scheduler/core/simulated-shard.js';
import type { Ledger, LedgerRun } from './ledger.js';

const { RecordType, RunState, Overlap, Missed } = taskd;
type Policy = taskd.RunPolicy.$Properties;

const reactionsMax = 30;

const keys: readonly Policy[] = [
  { key: 'one', concurrency: 1 },
  { key: 'two', concurrency: 2, rate: { count: 3, perMs: 2_000 } },
  { key: 'slow', rate: { count: 2, perMs: 3_000 } },
  { key: 'free', share: 2 },
  {},
];
const routes: readonly Policy[] = [
  { tags: ['gpu'] },
  { tags: ['gpu', 'eu'] },
  { worker: 'w1' },
  { strategy: 'failover', tags: ['eu'] },
  { strategy: 'round-robin', workerZone: 'w2' },
  ...Array.from({ length: 5 }, () => ({})),
];
const ofJobs: readonly Policy[] = [
  {},
  {},
  { concurrency: 1 },
  { parts: 2 },
  { parts: 3, concurrency: 2, summary: 'sum' },
  { broadcast: true, tags: ['gpu'] },
  { strategy: 'consistent-hash', rate: { count: 1, perMs: 1_500 } },
  keys[0]!,
];

/** Settings of a job that stop its runs, or do no harm. */
const mistakes: readonly taskd.IJobPut[] = [
  { processor: 'gone' },
  { policy: { tags: ['gone'] } },
  { policy: { worker: 'gone' } },
  { policy: { rate: { count: 1, perMs: 86_400_000 } } },
  {},
  {},
];

/** The clients of one app. Each seed gets its own mix of jobs, runs, cancels, replays and purges. */
export class Clients {
  readonly #world: LogWorld;
  readonly #ledger: Ledger;
  readonly #producers: readonly Producer[];
  #isOver = false;
  #reactions = 0;
  /** Number of records that are planned or sent, but not stored yet. */
  unstored = 0;

  constructor(world: LogWorld, ledger: Ledger) {
    this.#world = world;
    this.#ledger = ledger;
    this.#producers = [new Producer(world), new Producer(world)];
  }

  /** `other` is the name of the app in the other shard. */
  start(other: string): void {
    const { random, events } = this.#world;
    this.#found(other);
    const during = (count: number, act: () => void): void => {
      for (let i = 0; i < count; i++) events.at(random.below(chaosMs - 2_000), act);
    };
    during(8, () => this.#burst());
    during(2, () => this.#submit({ ...this.#pick(keys), ...this.#pick(routes), parts: 3, ...this.#summary() }));
    during(3, () => this.#submit({ broadcast: true, ...this.#summary() }));
    during(6, () => {
      const once = { idempotencyKey: `p${random.below(6)}`, retry: { attemptsMax: 1 } };
      this.#submit({ parts: 2, ...this.#summary() }, once);
    });
    during(2, () => this.#map());
    during(4, () => this.#about((run) => run.state === 0, encode.cancel));
    during(12, () => this.#about(({ state }) => state === RunState.DEAD, encode.replay));
    during(4, () => this.#about(({ index, state }) => index >= 0 && state === 0, encode.cancel));
    during(2, () => this.#about(({ state }) => state === RunState.DEAD, encode.purge));
    during(2, () => this.#send(encode.run({ name: this.#pick(['x', 'y', 'again']) })));
    during(3, () => this.#backfill(this.#pick(['x', 'y', 'tight', 'tight'])));
    during(2, () => {
      const name = this.#pick(['local', 'far', 'both']);
      this.#send(encode.pause(name), () => this.#send(encode.resume(name), undefined, random.below(15_000)));
    });
  }

  /** Sometimes gets a command about a parent into the log just before the owner's decision on it. */
  landing({ type, value }: NewRecord): void {
    const world = this.#world;
    if (type === RecordType.RUN_REPLAY || type === RecordType.PARENT_REPLAY) this.#takeKey(value!);
    if (type === RecordType.RUN_LEASED) {
      // These replays race with the summary.
      const parts = world.random.below(2) === 0 ? this.#deadParts(taskd.RunLeased.decode(value!).run) : [];
      for (const { id } of parts) world.land(encode.replay(id), BatchClass.CLIENT, undefined, 0);
    }
    if ((type !== RecordType.RUN_JOINED && type !== RecordType.RUN_PART) || world.isCalm) return;
    const { run } = (type === RecordType.RUN_PART ? taskd.RunPart : taskd.RunJoined).decode(value!);
    const [dead] = this.#deadParts(run);
    if (world.random.below(dead === undefined ? 20 : 3) > 0) return;
    world.land(dead === undefined ? encode.cancel(run) : encode.replay(dead.id), BatchClass.CLIENT, undefined, 0);
  }

  /** Sometimes submits a run with the idempotency key of a run that is about to be replayed. */
  #takeKey(replay: Uint8Array): void {
    const { idempotencyKey } = this.#ledger.runs.get(taskd.RunReplay.decode(replay).run)!;
    if (idempotencyKey === '' || this.#world.random.below(3) > 0) return;
    this.#world.land(encode.submit({ idempotencyKey, retry: this.#retry() }), BatchClass.CLIENT, undefined, 0);
  }

  #deadParts(parent: number): LedgerRun[] {
    const parts = [...this.#ledger.runs.values()].filter(
      ({ origin, from }) => origin === 'part' && from!.id === parent,
    );
    return parts.filter(({ state }) => state === RunState.DEAD);
  }

  /** Sometimes replays or purges a run soon after it has died, or replays the dead parts of a parent that has ended. */
  ended({ id, state }: LedgerRun): void {
    const { random } = this.#world;
    const parts = this.#deadParts(id);
    if ((state !== RunState.DEAD && parts.length === 0) || this.#reactions === reactionsMax) return;
    this.#reactions++;
    if (random.below(2) === 0) {
      for (const part of parts) this.#send(encode.replay(part.id), undefined, random.below(15_000));
      return;
    }
    this.#send(random.below(4) === 0 ? encode.purge(id) : encode.replay(id), undefined, random.below(4_000));
  }

  /** Pauses the job with `afterEndMs` when it has fired after the last fault. */
  landed(offset: number): void {
    if (!this.#world.isCalm || this.#isOver || this.#ledger.runs.get(offset)?.job?.name !== 'again') return;
    this.#isOver = true;
    this.#send(encode.pause('again'));
  }

  /** Writes what an earlier owner has left: the app's limits and its jobs, some with fires that were missed since. */
  #found(other: string): void {
    const { random } = this.#world;
    const land = (record: NewRecord, batchClass: BatchClass): number =>
      this.#world.land(record, batchClass, undefined, 0);
    const acquire = taskd.Acquire.encode({ owner: 'earlier', generation: 1, rules: replayRulesNewest }).finish();
    const epoch = land({ type: RecordType.ACQUIRE, value: acquire }, BatchClass.OWNER);
    const limits = this.#pick([{}, {}, { concurrency: 2 + random.below(2) }, { rate: { count: 5, perMs: 1_000 } }]);
    land(
      { type: RecordType.APP_LIMITS, value: taskd.AppLimits.encode({ appId, ...limits }).finish() },
      BatchClass.CLIENT,
    );
    const put = (name: string, jobPolicy: taskd.JobPolicy.$Properties, policy: Policy = {}): number =>
      land(encode.put({ name, policy, jobPolicy, retry: this.#retry() }), BatchClass.CLIENT);
    const plan = (name: string, version: number, nextFireMs: number): void => {
      const value = taskd.JobPlanned.encode({ epoch, appId, name, version, nextFireMs }).finish();
      land({ type: RecordType.JOB_PLANNED, value }, BatchClass.OWNER);
    };
    for (const name of ['x', 'y']) {
      const overlap = random.below(5);
      const hasQueue = overlap === Overlap.OVERLAP_ALLOW || overlap === Overlap.OVERLAP_QUEUE_ALL;
      const missed = random.below(3);
      const startMs = epochMs + (random.below(4) === 0 ? -80_000 : random.below(3_000));
      const jobPolicy = {
        overlap,
        queueMax: hasQueue ? 2 + random.below(2) : 0,
        missed,
        missedWithinMs: missed === Missed.MISSED_ONCE ? 0 : this.#pick([0, 4_000, 20_000]),
        // The intervals differ, because `GraphRules` doesn't know periods.
        everyMs: 3_000 + 2 * (random.below(4_000) >> 1) + Number(name === 'y'),
        startMs,
        endMs: epochMs + 25_000 + random.below(25_000),
        jitterMs: this.#pick([0, 1_000]),
        sharedWith: [other],
      };
      plan(name, put(name, jobPolicy, this.#pick(ofJobs)), startMs);
    }
    const tight = this.#pick([{ overlap: Overlap.OVERLAP_SKIP }, { overlap: Overlap.OVERLAP_ALLOW, queueMax: 1 }]);
    const startMs = epochMs + 700;
    plan('tight', put('tight', { ...tight, everyMs: 2_000, startMs, endMs: epochMs + chaosMs }), startMs);
    plan('z', land(this.#changingJob(startMs), BatchClass.CLIENT), startMs);
    put('again', { afterEndMs: 4_000, overlap: this.#pick([Overlap.OVERLAP_QUEUE_ONE, Overlap.OVERLAP_SKIP]) });
    put('local', { after: [{ job: 'x' }, { job: 'y' }] });
    const queueing = other === 'a' ? { overlap: Overlap.OVERLAP_QUEUE_ALL, queueMax: 1 } : {};
    put('far', { after: [{ app: other, job: 'y' }], ...queueing });
    put('both', { after: [{ job: 'y' }, { app: other, job: 'x' }] });
    put('either', { after: [{ job: 'y' }, { app: other, job: 'x' }], afterAny: true, ...queueing });
    put('orphan', { after: [{ app: other, job: 'gone' }] });
  }

  /** Returns the first version of the job `z`, and changes it twice later. Only the last version is sure to work. */
  #changingJob(startMs: number): NewRecord {
    const { random } = this.#world;
    const parts = this.#pick([0, 0, 2]);
    const schedule = { everyMs: 2_000, startMs, endMs: epochMs + 45_000 };
    const put = (mistake: taskd.IJobPut): NewRecord => {
      const policy = { ...this.#pick([{}, { concurrency: 1 }, { concurrency: 2 }]), parts, ...mistake.policy };
      const overlap = this.#pick([Overlap.OVERLAP_ALLOW, Overlap.OVERLAP_QUEUE_ALL]);
      const jobPolicy = { ...schedule, overlap, queueMax: 4 };
      return encode.put({ name: 'z', retry: this.#retry(), ...mistake, policy, jobPolicy });
    };
    const correct = (): void => this.#send(put({}), undefined, random.below(20_000));
    this.#send(put(this.#pick(mistakes)), correct, random.below(20_000));
    return put(this.#pick(mistakes));
  }

  /** Backfills an old fire, and those around the present. */
  #backfill(name: string): void {
    const { random, events } = this.#world;
    const { startMs, everyMs } = this.#ledger.jobs.get(name)!.jobPolicy;
    const latest = Math.floor((epochMs + events.nowMs - startMs) / everyMs);
    for (const fire of [-100 - random.below(2), latest, latest + 1])
      this.#send(encode.run({ name, fireMs: startMs + fire * everyMs }));
  }

  /** Submits several runs with one key. Some have an idempotency key, and are sent again later. */
  #burst(): void {
    const { random } = this.#world;
    const key = this.#pick(keys);
    for (let i = 1 + random.below(5); i > 0; i--) {
      const policy = { ...key, ...this.#pick(routes) };
      if (random.below(4) > 0) this.#submit(policy, { priority: random.below(2) });
      else {
        const once = { idempotencyKey: `i${random.below(3)}`, idempotencyMs: this.#pick([0, 8_000]) };
        this.#submit(policy, once);
        this.#send(encode.submit({ policy, retry: this.#retry(), ...once }), undefined, random.below(10_000));
      }
    }
  }

  #submit(policy: Policy, fields: taskd.IRunSubmit = {}): void {
    const { random } = this.#world;
    const waitMs = random.below(5_000);
    const start = this.#pick([{}, {}, { delayMs: waitMs }, { runAtMs: epochMs + this.#world.events.nowMs + waitMs }]);
    this.#send(encode.submit({ policy, retry: this.#retry(), ...start, ...fields }));
  }

  /** Submits a map, and then its items in any order. Some items are sent twice. */
  #map(): void {
    const { random } = this.#world;
    const parts = random.below(6);
    const policy = { ...this.#pick(keys), map: true, parts, ...this.#summary() };
    this.#send(encode.submit({ policy, retry: this.#retry() }), (parent) => {
      for (let part = 0; part < parts; part++) {
        const item = encode.submit({ parent, part, arguments: Uint8Array.of(2, part) });
        for (let i = random.below(3) === 0 ? 2 : 1; i > 0; i--) this.#send(item, undefined, random.below(3_000));
      }
    });
  }

  /** Sends a command about a run that matches. Prefers parents. */
  #about(matches: (run: LedgerRun) => boolean, command: (run: number) => NewRecord): void {
    const runs = [...this.#ledger.runs.values()].filter(matches);
    const parents = runs.filter(({ index, policy }) => index < 0 && (policy.parts > 0 || policy.broadcast));
    const among = parents.length > 0 && this.#world.random.below(3) > 0 ? parents : runs;
    if (among.length > 0) this.#send(command(this.#pick(among).id));
  }

  #send(record: NewRecord, stored?: (offset: number) => void, afterMs = 0): void {
    this.unstored++;
    this.#world.events.at(afterMs, () =>
      this.#pick(this.#producers).append(record, BatchClass.CLIENT, (offset) => {
        this.unstored--;
        stored?.(offset);
      }),
    );
  }

  #retry(): taskd.RetryPolicy.$Properties {
    return { attemptsMax: this.#pick([1, 1, 2, 3]), delaysMs: [this.#pick([0, 300, 2_000])] };
  }

  #summary(): Policy {
    return this.#pick([{}, { summary: 'sum' }, { summary: 'sum', allowFailures: true }]);
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#world.random.below(choices.length)]!;
  }
}
