/**
 * One shard in virtual time, with three schedulers, two or three workers (with the real `LeaseCore`) and clients.
 * Messages are late. Processes pause, crash and restart. Connections break. Appends of crashed processes are written
 * later, and fetches may miss the latest records. Wall clocks are wrong for a while. Some faults come exactly when they could break a rule
 * (provocations.ts). The simulation checks these rules with a second implementation of replay (log-oracle.ts):
 *
 * - each record takes effect or is void, and leaves the run in the right state; a final state never changes;
 * - an attempt starts only under the current lease of its run, and no lease starts twice;
 * - a run with a single attempt starts at most once;
 * - some attempts stop when their session is no longer valid; these never run at the same time as another attempt of
 *   their run;
 * - a returned lease was never started;
 * - an owner never decides on a run while its previous decision on that run is pending;
 * - the state of an owner equals that of a replay from the start;
 * - after the last fault, the shard has an owner, and every acknowledged run and every run of a job ends.
 *
 * In the mode `outages`, the only fault is that nobody can reach the log for up to 40 s. No lease may be lost then. In
 * the mode `detached`, most attempts continue outside their worker. Their callbacks come early, late, twice or never. In
 * the mode `stops`, workers often stop in order, and some failures set their own delay.
 */

import { taskd } from '../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { ShardCore } from '../../../../src/roles/scheduler/core/shard-core.js';
import { SeededRandom } from '../../../../src/runtime/seeded-random.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import type { NewRecord } from '../../../../src/storage/batch/record.js';
import { EventQueue } from './event-queue.js';
import { encode, everyPlanner } from './harness.js';
import { Judge } from './judge.js';
import { SimClocks } from './simulated-clocks.js';
import { Producer } from './simulated-producer.js';
import { epochMs, SimFailure, SimScheduler } from './simulated-scheduler.js';
import { chaosMs, SimulatedShard } from './simulated-shard.js';
import { type Attempt, SimWorker } from './simulated-worker.js';

const endMs = 250_000;

export interface Outcomes {
  readonly records: number;
  readonly starts: number;
  readonly acquires: number;
  readonly voided: number;
}

export type Mode = 'faults' | 'outages' | 'detached' | 'stops';

export class World extends SimulatedShard {
  readonly #judge: Judge = new Judge();

  readonly #detaches: boolean;
  readonly #stops: boolean;

  constructor(seed: number, mode: Mode = 'faults') {
    const events = new EventQueue();
    super(new SeededRandom(seed), events, new SimClocks(seed, events), mode === 'outages');
    this.#detaches = mode === 'detached';
    this.#stops = mode === 'stops';
  }

  protected landed(record: NewRecord, offset: number): void {
    this.#judge.landed(record, this.batchAt(offset), this.events.nowMs);
    if (this.onlyOutages && record.type === taskd.RecordType.LEASE_LOST) {
      throw new SimFailure(`the lease of a living worker was lost at ${offset}`);
    }
  }

  started({ run, token, timeoutMs }: DispatchEffect): Attempt {
    const { random } = this;
    this.#judge.started(run, token, this.workers);
    const isSuccess = random.unit() < 0.7;
    if (this.#detaches && timeoutMs > 0 && random.unit() < 0.9) {
      const outcome = isSuccess ? taskd.Outcome.OUTCOME_SUCCEEDED : taskd.Outcome.OUTCOME_FAILED;
      const callBack = (): void => new Producer(this).append(encode.report({ run, token, outcome }), BatchClass.WORKER);
      for (let calls = random.below(3); calls > 0; calls--) this.events.at(random.below(30_000), callBack);
      return { isSuccess, ranMs: 20 + random.below(2_500), detaches: true };
    }
    if (this.#stops && timeoutMs > 0) return { isSuccess, ranMs: 25_000 };
    if (this.#stops && random.unit() < 0.25) return { isSuccess: false, ranMs: 20, retryAfterMs: random.below(200) };
    return { isSuccess, ranMs: random.unit() < 0.15 ? 5_000 + random.below(20_000) : 20 + random.below(2_500) };
  }

  compare(core: ShardCore): void {
    this.#judge.compare(core);
  }

  run(): Outcomes {
    const { random, events } = this;
    for (let i = 0; i < 3; i++) this.schedulers.push(new SimScheduler(this, `s${i}`));
    const workers = 2 + random.below(2);
    for (let i = 0; i < workers; i++) this.workers.push(new SimWorker(this, `w${i}`));
    this.clocks.start(['broker', ...this.schedulers.map(({ id }) => id)], chaosMs);
    this.startFaults();
    if (this.#stops) this.#deploy();
    const acknowledged = this.#clients();
    let isSettled = false;
    events.runUntil(endMs, () => {
      if (events.nowMs < chaosMs + 20_000) return false;
      isSettled = acknowledged.wanted === acknowledged.runs.length && this.#judge.isSettled;
      return isSettled && this.schedulers.some(({ core, position }) => core.isActive && position === this.log.length);
    });
    this.#judge.checkEnds(acknowledged.runs);
    const owners = this.schedulers.filter(({ core }) => core.isActive && core.epoch === this.#judge.epoch);
    if (owners.length !== 1) throw new SimFailure(`${owners.length} owners at the end`);
    if (owners[0]!.position === this.log.length) this.compare(owners[0]!.core);
    const replayed = new ShardCore(epochMs, { planner: everyPlanner });
    for (let offset = 0; offset < this.log.length; offset++) replayed.replay(this.batchAt(offset), 0);
    this.compare(replayed);
    return {
      records: this.log.length,
      starts: this.#judge.startsTotal,
      acquires: this.log.filter(({ record }) => record.type === taskd.RecordType.ACQUIRE).length,
      voided: this.#judge.voidedTotal,
    };
  }

  /** Stops one worker after another. Some processes end before their reports are on disk. */
  #deploy(): void {
    const { random, events } = this;
    if (events.nowMs >= chaosMs) return;
    const worker = this.workers[random.below(this.workers.length)]!;
    const handBack = (): void => {
      worker.beforeCancel = undefined;
      worker.handBack();
      events.at(random.below(3_000), () => this.crash(worker), worker);
    };
    // Some stops race with a cancel or a timeout.
    if (random.unit() < 0.6) worker.beforeCancel = handBack;
    else if (worker.isUp) events.at(0, handBack, worker);
    events.at(1_000 + random.below(6_000), () => this.#deploy());
  }

  #clients(): { wanted: number; runs: number[] } {
    const { random, events } = this;
    const one = new Producer(this);
    const two = new Producer(this);
    const runs: number[] = [];
    const wanted = 12 + random.below(16);
    one.append(encode.put({ cron: 'every 4000', retry: { attemptsMax: 2, delaysMs: [300] } }), BatchClass.CLIENT);
    events.at(8_000 + random.below(20_000), () => {
      two.append(encode.put({ cron: 'every 3000', retry: { attemptsMax: 2, delaysMs: [300] } }), BatchClass.CLIENT);
    });
    events.at(chaosMs - 1_000, () => one.append(encode.remove(), BatchClass.CLIENT));
    for (let i = 0; i < wanted; i++) {
      events.at(random.below(chaosMs - 2_000), () => {
        const record = encode.submit({
          // The first byte is 1 if the attempt stops with its session.
          arguments: Uint8Array.of(random.below(3) === 0 ? 1 : 0),
          retry: {
            attemptsMax: random.unit() < 0.35 ? 1 : 2 + random.below(2),
            delaysMs: this.#stops ? [300, 900] : [300],
          },
          timeoutMs: this.#detaches ? 2_000 + random.below(25_000) : random.unit() < 0.2 ? 2_000 : 0,
          ...(random.unit() < 0.3 ? { delayMs: 100 + random.below(8_000) } : {}),
        });
        (random.unit() < 0.5 ? one : two).append(record, BatchClass.CLIENT, (run) => {
          runs.push(run);
          if (random.unit() >= 0.2) return;
          events.at(random.below(8_000), () => two.append(encode.cancel(run), BatchClass.CLIENT));
        });
      });
    }
    return { wanted, runs };
  }
}
