/**
 * The world `bad-workers`: one shard with two schedulers and three workers, under the faults of the core's simulation
 * (test/roles/scheduler/core/simulated-shard.ts). During the faults, one worker fails its runs or is unfit for them.
 * After the faults, the workers go wrong in one way after another, and each trial judges where the runs went.
 */
import { murmur2 } from '../../src/base/murmur2.js';
import { inEnglish } from '../../src/base/reason-sentences.js';
import type { Picker } from '../../src/discovery/picker.js';
import { replayRulesNewest, replayRulesPolicies } from '../../src/model/replay-rules.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../src/roles/scheduler/core/owner/decisions/effects.js';
import type { SessionInfo } from '../../src/roles/scheduler/core/owner/sessions/session.js';
import type { ShardCoreOptions } from '../../src/roles/scheduler/core/shard-core.js';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { BatchClass } from '../../src/storage/batch/header.js';
import type { NewRecord } from '../../src/storage/batch/record.js';
import { EventQueue } from '../roles/scheduler/core/event-queue.js';
import { appId, encode, RunState } from '../roles/scheduler/core/harness.js';
import { SimClocks } from '../roles/scheduler/core/simulated-clocks.js';
import { SimFailure, SimScheduler } from '../roles/scheduler/core/simulated-scheduler.js';
import { chaosMs, SimulatedShard } from '../roles/scheduler/core/simulated-shard.js';
import { type Attempt, SimWorker } from '../roles/scheduler/core/simulated-worker.js';
import { Ledger } from './policies/ledger.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

const ids = ['w0', 'w1', 'w2'];
const strategies = ['least-dispatched', 'plugin:first', 'consistent-hash', 'failover'];

/** A trial yields how many milliseconds it wants to wait. */
type Trial<T = void> = Generator<number, T>;
type Conduct = (worker: string, run: number) => Attempt;

const works = (ranMs: number): Attempt => ({ isSuccess: true, ranMs });
const failure: Attempt = { isSuccess: false, ranMs: 1 };
const unfit: Attempt = { ...failure, unfit: true };

function check(holds: boolean, problem: string): void {
  if (!holds) throw new SimFailure(problem);
}

class BadWorkersShard extends SimulatedShard {
  /** The trials judge times, so the log is read without a lag. */
  override readonly staleMs = 0;
  readonly ledger = new Ledger();
  readonly counts = { runs: 0, 'failed attempts': 0, 'unfit attempts': 0 };
  onRecord: ((record: NewRecord, offset: number) => void) | undefined;
  isDone = false;
  #conduct: Conduct = () => works(1);
  /** The workers of each run's attempts. */
  readonly #tried = new Map<number, string[]>();
  /** The runs whose work has begun. */
  readonly #worked = new Set<number>();
  /** The workers that were seen held back since the trial began. */
  readonly #held = new Set<string>();

  start(): void {
    for (const id of ['s0', 's1']) this.schedulers.push(new SimScheduler(this, id));
    for (const id of ids) this.workers.push(new SimWorker(this, id));
    this.startFaults();
    const trials = this.#trials();
    const step = (): void => {
      const { done, value } = trials.next();
      if (done) this.isDone = true;
      else this.events.at(value, step);
    };
    step();
  }

  started(dispatch: DispatchEffect, { id }: SimWorker): Attempt {
    const { run } = dispatch;
    this.ledger.started(dispatch);
    const { worker } = this.ledger.runs.get(run)!.policy;
    check((worker || id) === id, `run ${run} goes to ${id}, not to ${worker}`);
    this.#tried.get(run)!.push(id);
    const attempt = this.#conduct(id, run);
    if (!attempt.isSuccess) this.counts[attempt.unfit ? 'unfit attempts' : 'failed attempts']++;
    if (attempt.unfit) return attempt;
    const isSingle = this.ledger.reference.views.run(run)!.attemptsMax === 1;
    check(!(isSingle && dispatch.guarded && this.#worked.has(run)), `run ${run} has one attempt, but begins twice`);
    if (dispatch.guarded) this.#worked.add(run);
    return attempt;
  }

  compare(): void {}

  override sessionFields(): Partial<SessionInfo> {
    return { capacity: 4, slots: 2 };
  }

  override coreOptions(): Partial<ShardCoreOptions> {
    const pick: Picker['pick'] = (_key, candidates) => candidates.find(({ isDisabled }) => !isDisabled);
    return { pickers: () => ({ pick }) };
  }

  protected landed(record: NewRecord, offset: number): void {
    this.onRecord?.(record, offset);
    this.ledger.landed(record, this.batchAt(offset), this.events.nowMs);
  }

  *#trials(): Trial {
    const { random } = this;
    const strategy = strategies[random.below(strategies.length)]!;
    yield* this.#underFaults();
    yield* this.#brokenWorker(strategy);
    yield* this.#failingRuns(strategy);
    yield* this.#unfitWorkers(strategy);
    yield* this.#busyWorkers();
    yield* this.#slowSuccesses();
    yield* this.#postponedRuns();
  }

  *#underFaults(): Trial {
    const { random } = this;
    this.#conduct = (worker, run) => (worker !== 'w0' ? works(20 + random.below(700)) : run % 2 ? failure : unfit);
    // Policies need newer replay rules, which a shard gets only with a later takeover.
    while (!this.isCalm) {
      const policy = { strategy: strategies[random.below(strategies.length)]!, key: `k${random.below(5)}` };
      const hasPolicy = this.ledger.reference.rules >= replayRulesPolicies && random.below(2) === 0;
      this.#submit(1, 1 + random.below(3), () =>
        !hasPolicy ? null : random.below(5) === 0 ? { worker: 'w0' } : policy,
      );
      yield random.below(400);
    }
    yield* this.#ends(900_000);
    while (this.log.length < this.newRulesFrom) this.#submit(1, 1, () => null);
    while (this.ledger.reference.rules < replayRulesNewest) {
      for (const scheduler of this.schedulers) if (scheduler.isUp) this.crash(scheduler);
      yield 15_000;
    }
    yield 30_000;
    yield* this.#recovery();
  }

  /** One worker fails everything. It uses up no run's attempts, and gets only probes. */
  *#brokenWorker(strategy: string): Trial {
    this.#conduct = (worker) => (worker === 'w0' ? failure : works(1_000));
    const runs = this.#submit(100, 3, (i) => ({ strategy, key: `k${i}` }));
    yield 15_000;
    const before = this.#startsOn('w0', runs);
    yield* this.#ends(120_000);
    const probes = this.#startsOn('w0', runs) - before;
    check(probes <= 4, `a broken worker got ${probes} more runs`);
    check(this.#dead(runs) <= 1, `${this.#dead(runs)} of 100 runs are dead beside one broken worker`);
    check([...this.#held].join() === 'w0', `the broken worker is w0, but [${[...this.#held]}] were held back`);
    yield* this.#recovery();
  }

  /** All workers succeed. A worker that was held back gets its share again. */
  *#recovery(): Trial {
    this.#conduct = () => works(100);
    for (let i = 0; i < 40; i++) {
      this.#submit(8, 3, () => null);
      yield 1_000;
    }
    yield* this.#ends(30_000);
    this.#held.clear();
    this.#look();
    check(this.#held.size === 0, `[${[...this.#held]}] are still held back, although they work`);
  }

  /** Runs fail everywhere. They move from worker to worker, and no worker is blamed. */
  *#failingRuns(strategy: string): Trial {
    this.#conduct = () => failure;
    const [run] = this.#submit(1, 3, () => ({ strategy, key: 'k' }));
    yield* this.#ends(15_000);
    const tried = this.#tried.get(run!)!;
    const isSticky = strategy === 'consistent-hash' || strategy === 'failover';
    const isRight = isSticky ? tried[0] === tried[1] && tried[1] !== tried[2] : new Set(tried).size === 3;
    check(isRight, `with ${strategy}, a failing run went to ${tried}`);
    this.#submit(100, 3, (i) => ({ strategy, key: `k${i}` }));
    yield* this.#ends(20_000);
    check(this.#held.size === 0, `all runs fail, but [${[...this.#held]}] were held back`);
    yield* this.#recovery();
  }

  /** Only one worker can begin the runs, and later none. */
  *#unfitWorkers(strategy: string): Trial {
    this.#conduct = (worker) => (worker === 'w2' ? works(4_000) : unfit);
    const runs = this.#submit(8, 1, (i) => ({ strategy, key: `k${i}` }));
    yield* this.#ends(60_000);
    check(this.#dead(runs) === 0, 'a run is dead, although a worker was fit for it');
    for (const run of runs) {
      const tried = this.#tried.get(run)!.filter((worker) => worker !== 'w2');
      check(new Set(tried).size === tried.length, `run ${run} went back to an unfit worker: ${tried}`);
    }
    yield* this.#recovery();
    this.#conduct = () => unfit;
    this.#submit(1, 1, () => ({ strategy, key: 'k' }));
    yield* this.#ends(2_000);
  }

  /** A retry waits for busy workers only for a while, and the runs behind it don't wait. */
  *#busyWorkers(): Trial {
    yield* this.#recovery();
    let retried = -1;
    this.#conduct = (worker, run) => (worker !== 'w0' ? works(30_000) : run === retried ? failure : works(1));
    this.#submit(8, 1, (i) => ({ worker: ids[1 + (i % 2)]! }));
    yield 500;
    retried = this.#submit(1, 2, () => null)[0]!;
    yield 2_000;
    const [later] = this.#submit(1, 2, () => null);
    yield 1_000;
    check(this.#tried.get(retried)!.length === 1, 'a retry did not wait for the busy workers');
    check(this.#tried.get(later!)!.length === 1, 'a run waits behind a retry, although a worker is free');
    yield 8_000;
    check(this.#tried.get(retried)!.length === 2, 'a retry still waits for the busy workers');
    yield* this.#ends(120_000);
  }

  /** A broken worker doesn't take the backlog before the first success elsewhere. */
  *#slowSuccesses(): Trial {
    yield* this.#recovery();
    this.#conduct = (worker) => (worker === 'w0' ? failure : works(3_000));
    const runs = this.#submit(60, 1, () => null);
    yield* this.#ends(120_000);
    check(this.#dead(runs) <= 30, `a broken worker took ${this.#dead(runs)} of 60 runs`);
  }

  /** A processor that asks for a delay doesn't move its runs. */
  *#postponedRuns(): Trial {
    yield* this.#recovery();
    this.#conduct = () => ({ ...failure, retryAfterMs: 100 });
    const runs = this.#submit(3, 4, () => ({ strategy: 'failover' }));
    yield* this.#ends(10_000);
    check(this.#startsOn('w0', runs) === 12, 'RetryAfter has moved a run');
  }

  #submit(count: number, attemptsMax: number, policy: (index: number) => taskd.IRunPolicy | null): number[] {
    return Array.from({ length: count }, (_, i) => {
      const record = encode.submit({ retry: { attemptsMax, delaysMs: [1_000] }, policy: policy(i) });
      const run = this.land(record, BatchClass.CLIENT, undefined, 0);
      this.#tried.set(run, []);
      this.counts.runs++;
      return run;
    });
  }

  *#ends(withinMs: number): Trial {
    const endMs = this.events.nowMs + withinMs;
    while (this.ledger.live.size > 0) {
      const [{ id }] = this.ledger.live as unknown as [{ id: number }];
      const waitsFor = inEnglish(this.#look()?.run(id)?.waitReason);
      check(this.events.nowMs < endMs, `after ${withinMs} ms, run ${id} still waits for ${waitsFor}`);
      yield 250;
    }
  }

  /** Notes the workers that are held back, and returns the owner's views. */
  #look(): SimScheduler['core']['views'] | undefined {
    const views = this.schedulers.find(({ core }) => core.isActive)?.core.views;
    for (const { workerId, heldBack } of views?.stats(appId).workers ?? []) {
      if (heldBack.length > 0) this.#held.add(workerId);
    }
    return views;
  }

  #startsOn(worker: string, runs: readonly number[]): number {
    return runs.flatMap((run) => this.#tried.get(run)!).filter((each) => each === worker).length;
  }

  #dead(runs: readonly number[]): number {
    return runs.filter((run) => this.ledger.runs.get(run)!.state === RunState.DEAD).length;
  }
}

export async function runBadWorkersSeed(seed: number, { print }: ScenarioOptions = {}): Promise<WorldResult> {
  const events = new EventQueue();
  const shard = new BadWorkersShard(new SeededRandom(seed), events, new SimClocks(seed, events), false);
  const lines: string[] = [];
  let digest = 0;
  shard.onRecord = ({ type, value }, offset) => {
    digest = (Math.imul(digest, 31) + murmur2(value!) + events.nowMs) >>> 0;
    const about = type === taskd.RecordType.RUN_LEASED ? JSON.stringify(taskd.RunLeased.decode(value!)) : '';
    lines.push(`${events.nowMs} ${offset} ${taskd.RecordType[type!]} ${about}`);
    print?.(lines.at(-1)!);
  };
  let problem: Error | undefined;
  try {
    shard.start();
    // Each trial has its own time limit.
    events.runUntil(Number.MAX_SAFE_INTEGER, () => shard.isDone);
  } catch (error) {
    problem = error as Error;
  }
  return {
    seed,
    problem,
    counts: shard.counts,
    events: lines.length,
    virtualMs: events.nowMs,
    digest,
    faults: `a bad worker; kills, pauses, cuts and outages for ${chaosMs / 1_000} s`,
    log: lines.slice(-100),
  };
}
