import type { DispatchEffect } from '../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import type { SessionInfo } from '../../../../src/roles/scheduler/core/owner/sessions/session.js';
import type { ShardCore, ShardCoreOptions } from '../../../../src/roles/scheduler/core/shard-core.js';
import type { SeededRandom } from '../../../../src/runtime/seeded-random.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import type { NewRecord } from '../../../../src/storage/batch/record.js';
import type { CommittedBatch } from '../../../../src/storage/state-machine/task-log.js';
import type { EventQueue, SimProcess } from './event-queue.js';
import { encode, stored } from './harness.js';
import { Provocations } from './provocations.js';
import type { SimClocks } from './simulated-clocks.js';
import { Producer } from './simulated-producer.js';
import type { Landed, SchedulerMoment, SimScheduler } from './simulated-scheduler.js';
import {
  type Attempt,
  type MessageClass,
  type SimConnection,
  SimWorker,
  type WorkerMoment,
} from './simulated-worker.js';

/** Faults happen until this time. */
export const chaosMs = 50_000;

/** The log, the network and the faults of one shard in virtual time. A subclass adds processes, clients and checks. */
export abstract class SimulatedShard {
  readonly random: SeededRandom;
  readonly events: EventQueue;
  readonly clocks: SimClocks;
  readonly log: Landed[] = [];
  readonly schedulers: SimScheduler[] = [];
  readonly workers: SimWorker[] = [];
  /**
   * Fetches may miss records that were written less than this long ago. It must be well below 4 s, because a lease is
   * valid for only 4 s longer than its session.
   */
  readonly staleMs: number;
  readonly newRulesFrom: number;
  protected readonly onlyOutages: boolean;
  readonly #provocations: Provocations;
  readonly #slow: number;
  #quietUntilMs = 0;
  #assignment = 0;
  #assigned = 0;
  #silentMs = 0;
  #sessions = 0;

  constructor(random: SeededRandom, events: EventQueue, clocks: SimClocks, onlyOutages: boolean) {
    this.random = random;
    this.events = events;
    this.clocks = clocks;
    this.onlyOutages = onlyOutages;
    this.#slow = [0.002, 0.01, 0.03][random.below(3)]!;
    this.staleMs = random.below(3) === 0 ? 1_500 : 0;
    this.newRulesFrom = random.below(3) === 0 ? 200 : random.below(40);
    this.#provocations = new Provocations(this);
  }

  /** A record was written to the log. */
  protected abstract landed(record: NewRecord, offset: number): void;

  abstract started(dispatch: DispatchEffect, worker: SimWorker): Attempt;

  abstract compare(core: ShardCore): void;

  coreOptions(_scheduler: SimScheduler): Partial<ShardCoreOptions> {
    return {};
  }

  sessionFields(_worker: SimWorker): Partial<SessionInfo> {
    return {};
  }

  booting(_core: ShardCore): void {}

  deciding(_scheduler: SimScheduler): void {}

  /** Assigns the shard to one of the schedulers, and starts the faults. */
  protected startFaults(): void {
    const { random, events } = this;
    this.#assign();
    const rate = [0.3, 0.7, 1.2][random.below(3)]!;
    events.at(500 + random.below(2_500), () => (this.onlyOutages ? this.#outage() : this.#chaos(rate)));
  }

  get isCalm(): boolean {
    return this.events.nowMs > chaosMs;
  }

  quietUntil(ms: number): void {
    this.#quietUntilMs = Math.max(this.#quietUntilMs, ms);
  }

  nextSession(): number {
    return ++this.#sessions;
  }

  delay(): number {
    const { random } = this;
    if (this.isCalm || this.onlyOutages || this.events.nowMs < this.#quietUntilMs) return 1 + random.below(10);
    if (random.unit() < this.#slow) return 500 + random.below(19_500);
    return random.unit() < 0.1 ? 20 + random.below(480) : 1 + random.below(20);
  }

  batchAt(offset: number): CommittedBatch {
    const { record, batchClass, stampMs } = this.log[offset]!;
    return { baseOffset: offset, appendTimestampMs: stampMs, batchClass, records: [stored(record, offset)] };
  }

  land(record: NewRecord, batchClass: BatchClass, process: SimProcess | undefined, incarnation: number): number {
    const offset = this.log.length;
    const stampMs = this.clocks.wallMs('broker');
    this.log.push({ record, batchClass, atMs: this.events.nowMs, stampMs, process, incarnation });
    this.landed(record, offset);
    return offset;
  }

  /** Delivers messages of one connection and class in order. Messages may be lost when the connection is cut. */
  send(connection: SimConnection, to: 'worker' | 'scheduler', messageClass: MessageClass, deliver: () => void): void {
    const key = to + messageClass;
    const atMs = Math.max(connection.lastMs.get(key) ?? 0, this.events.nowMs + this.delay());
    connection.lastMs.set(key, atMs);
    const process: SimProcess = to === 'worker' ? connection.worker : connection.scheduler;
    const incarnation = to === 'worker' ? connection.workerIncarnation : connection.schedulerIncarnation;
    this.events.at(atMs - this.events.nowMs, () => {
      if (connection.isCut && this.random.unit() < 0.6) return;
      if (!process.isUp || process.incarnation !== incarnation) return;
      this.events.at(0, deliver, process, incarnation);
    });
  }

  provokeScheduler(scheduler: SimScheduler, moment: SchedulerMoment, about?: SimConnection | number): void {
    if (!this.onlyOutages) this.#provocations.scheduler(scheduler, moment, about);
  }

  provokeWorker(worker: SimWorker, moment: WorkerMoment): void {
    if (!this.onlyOutages) this.#provocations.worker(worker, moment);
  }

  cancelRun(run: number): void {
    new Producer(this).append(encode.cancel(run), BatchClass.CLIENT);
  }

  /** The scheduler to which a worker connects. It is usually the owner. */
  owner(): SimScheduler {
    const { random, schedulers } = this;
    return schedulers[random.unit() < 0.8 ? this.#assigned : random.below(schedulers.length)]!;
  }

  // Assigning the shard: a coordinator that detects crashes and long silence.

  #assign(): void {
    const present = this.schedulers[this.#assigned]!;
    const { nowMs } = this.events;
    if (this.#assignment === 0) {
      this.reassign();
    } else if (this.onlyOutages) {
      // The coordinator is away together with the log.
    } else if (!present.isUp || present.pausedUntilMs > nowMs || (present.cutUntilMs > nowMs && !this.isCalm)) {
      if (this.#silentMs === 0) this.#silentMs = nowMs;
      else if (nowMs - this.#silentMs > (present.isUp ? 4_000 : 1_000)) this.reassign();
    } else {
      this.#silentMs = 0;
    }
    this.#announce();
    this.events.at(700, () => this.#assign());
  }

  reassign(): void {
    const up = this.schedulers.filter(({ isUp, pausedUntilMs }) => isUp && pausedUntilMs <= this.events.nowMs);
    if (up.length === 0) return;
    this.#assignment++;
    this.#silentMs = 0;
    this.#assigned = this.schedulers.indexOf(up[this.random.below(up.length)]!);
    this.#announce();
  }

  #announce(): void {
    const assignment = this.#assignment;
    this.schedulers.forEach((scheduler, i) => {
      const isMine = i === this.#assigned;
      // A scheduler that can't reach the log learns of the assignment late.
      const cutMs = this.isCalm ? 0 : Math.max(scheduler.cutUntilMs, scheduler.blindUntilMs) - this.events.nowMs;
      this.events.at(Math.max(this.delay(), cutMs), () => scheduler.assigned(assignment, isMine), scheduler);
    });
  }

  /** No process can reach the log for this long. */
  protected cutLog(ms: number): void {
    for (const process of [...this.schedulers, ...this.workers]) process.cutUntilMs = this.events.nowMs + ms;
  }

  #outage(): void {
    if (this.isCalm) return;
    const { random, events } = this;
    const ms = random.unit() < 0.3 ? 40_000 : 1_000 + random.below(29_000);
    this.cutLog(ms);
    events.at(ms + random.below(15_000), () => this.#outage());
  }

  #chaos(rate: number): void {
    if (this.isCalm) return;
    const { random, events } = this;
    const kind = events.nowMs < this.#quietUntilMs ? 1 : random.unit();
    const process: SimProcess =
      random.unit() < 0.55
        ? this.schedulers[random.below(this.schedulers.length)]!
        : this.workers[random.below(this.workers.length)]!;
    if (kind < 0.12) {
      process.cutUntilMs = events.nowMs + 6_000 + random.below(22_000);
    } else if (kind < 0.35) {
      const ms = random.unit() < 0.5 ? 200 + random.below(3_800) : 4_000 + random.below(21_000);
      if (process.isUp && process instanceof SimWorker && random.unit() < 0.5) process.stall(events.nowMs + ms);
      else if (process.isUp) process.pausedUntilMs = Math.max(process.pausedUntilMs, events.nowMs + ms);
    } else if (kind < 0.55 && process.isUp) {
      this.crash(process);
    } else if (kind < 0.8) {
      const { connection } = this.workers[random.below(this.workers.length)]!;
      if (connection !== undefined) connection.isCut = true;
    } else if (kind < 0.95) {
      this.reassign();
    }
    events.at(50 + Math.ceil((-Math.log(1 - random.unit()) * 1_000) / rate), () => this.#chaos(rate));
  }

  crash(process: SimProcess): void {
    const { random, events } = this;
    process.isUp = false;
    if (process instanceof SimWorker && process.connection !== undefined) process.left(process.connection);
    for (const { connection } of this.workers) {
      if (connection?.scheduler === process && random.unit() < 0.5) connection.isCut = true;
    }
    events.at(random.unit() < 0.5 ? 100 + random.below(800) : 500 + random.below(11_500), () => {
      process.isUp = true;
      process.pausedUntilMs = 0;
      process.incarnation++;
      process.boot();
    });
  }
}
