import { replayRulesFirst, replayRulesNewest } from '../../../../src/model/replay-rules.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect, Effect } from '../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import type { Claim } from '../../../../src/roles/scheduler/core/owner/sessions/session.js';
import { ShardCore, type ShardCoreOptions } from '../../../../src/roles/scheduler/core/shard-core.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import type { NewRecord } from '../../../../src/storage/batch/record.js';
import type { CommittedBatch } from '../../../../src/storage/state-machine/task-log.js';
import type { SimProcess } from './event-queue.js';
import { everyPlanner } from './harness.js';
import { Producer } from './simulated-producer.js';
import type { MessageClass, SchedulerEnd, SimConnection, WorkerWorld } from './simulated-worker.js';

const { RecordType } = taskd;
/** Start of the wall clock. */
export const epochMs = 1_700_000_000_000;

export class SimFailure extends Error {}

/** A record in the log, and the process that sent it. */
export interface Landed {
  readonly record: NewRecord;
  readonly batchClass: BatchClass;
  readonly atMs: number;
  /** Wall-clock time of the broker. */
  readonly stampMs: number;
  readonly process: SimProcess | undefined;
  readonly incarnation: number;
}

/** Moments at which a fault is most likely to reveal a bug. */
export type SchedulerMoment = 'decided' | 'leasing' | 'ending' | 'acquiring' | 'dispatching' | 'claimed';

export interface SchedulerWorld extends WorkerWorld {
  readonly clocks: { wallMs(host: string): number };
  readonly log: readonly Landed[];
  /** A fetch may miss records of the last `staleMs` and still count as complete. */
  readonly staleMs: number;
  /** From this length of the log on, all schedulers know the newest replay rules. */
  readonly newRulesFrom: number;
  batchAt(offset: number): CommittedBatch;
  compare(core: ShardCore): void;
  coreOptions(scheduler: SimScheduler): Partial<ShardCoreOptions>;
  /** Called with the empty core of a process that starts. May load a checkpoint into it. */
  booting(core: ShardCore): void;
  /** Called before each `decide`. */
  deciding(scheduler: SimScheduler): void;
  send(connection: SimConnection, to: 'worker' | 'scheduler', messageClass: MessageClass, deliver: () => void): void;
  provokeScheduler(scheduler: SimScheduler, moment: SchedulerMoment, about?: SimConnection | number): void;
}

/** A scheduler process: the real core with a simple driver. */
export class SimScheduler implements SchedulerEnd {
  readonly id: string;
  readonly #world: SchedulerWorld;
  incarnation = 1;
  isUp = true;
  pausedUntilMs = 0;
  cutUntilMs = 0;
  /** Until this time its fetches hang, although its appends succeed. */
  blindUntilMs = 0;
  /** True once this process has read the log to its end. */
  hasCaughtUp = false;
  core!: ShardCore;
  producer!: Producer;
  #connections: Map<number, SimConnection> = new Map();
  #assignment = 0;
  #isAssigned = false;
  #isAcquiring = false;
  #fetches = 0;
  #position = 0;
  /** Runs with a pending decision of this epoch. */
  #pending: Set<number> = new Set();

  readonly #sent: Set<number> = new Set();

  constructor(world: SchedulerWorld, id: string) {
    this.#world = world;
    this.id = id;
    this.boot();
  }

  get position(): number {
    return this.#position;
  }

  boot(): void {
    const { clocks } = this.#world;
    this.core = new ShardCore(clocks.wallMs(this.id), { planner: everyPlanner, ...this.#world.coreOptions(this) });
    this.hasCaughtUp = false;
    this.producer = new Producer(this.#world, this);
    this.#connections = new Map();
    this.#assignment = 0;
    this.#isAssigned = false;
    this.#isAcquiring = false;
    this.#world.booting(this.core);
    this.#position = this.core.nextOffset;
    this.#pending = new Set();
    this.#fetches++;
    this.#fetch();
    this.#tick();
  }

  /** The shard was assigned to this scheduler if `isMine` is true, otherwise to another one. */
  assigned(assignment: number, isMine: boolean): void {
    if (assignment <= this.#assignment) return;
    this.#assignment = assignment;
    this.#isAssigned = isMine;
    this.#isAcquiring = false;
    if (isMine) {
      this.#isAcquiring = true;
    } else {
      const release = this.#world.random.unit() < 0.7 ? this.core.release() : undefined;
      if (release !== undefined) this.producer.append(release, BatchClass.OWNER);
      else this.core.abandon();
      this.#perform();
    }
  }

  onAttach(connection: SimConnection): boolean {
    const { info } = connection;
    if (this.#connections.has(info.sessionId)) return true;
    if (!this.core.attach(info)) return false;
    this.#connections.set(info.sessionId, connection);
    return true;
  }

  onPing(sessionId: number, sentMs: number): void {
    this.core.ping(sessionId, sentMs, this.#world.events.nowMs);
    this.#perform();
  }

  onClaim(connection: SimConnection, claim: Claim): void {
    if (!this.onAttach(connection)) {
      this.#world.send(connection, 'worker', 'data', () => connection.worker.onNotOwner(connection));
      return;
    }
    this.core.claim(connection.info.sessionId, claim, this.#world.events.nowMs);
    this.#turn();
  }

  onReports(sessionId: number, reports: taskd.IRunReport[]): void {
    for (const record of this.core.report(sessionId, reports)) this.producer.append(record, BatchClass.OWNER);
    this.#turn();
  }

  onReturned(sessionId: number, run: number, token: number): void {
    this.core.returned(sessionId, [run], [token]);
    this.#turn();
  }

  onStarted(sessionId: number, number: number): void {
    this.core.started(sessionId, [number]);
    this.#turn();
  }

  onBegin(sessionId: number, run: number, token: number): void {
    this.core.begin(sessionId, [run], [token]);
    this.#turn();
  }

  onStalled(sessionId: number, starts: number): void {
    this.core.stalled(sessionId, { starts, unstarted: [], blocking: 0, ended: [] });
    this.#turn();
  }

  onLeft(sessionId: number): void {
    this.core.detach(sessionId, true);
    this.#connections.delete(sessionId);
    this.#turn();
  }

  #tick(): void {
    this.#world.events.at(250, () => this.#tick(), this);
    this.#turn();
  }

  #turn(): void {
    const { clocks, events } = this.#world;
    this.#world.deciding(this);
    const records = this.core.decide(clocks.wallMs(this.id), events.nowMs);
    for (const record of records) {
      this.#decided(record);
      this.producer.append(record, BatchClass.OWNER);
    }
    if (records.length > 0) this.#world.provokeScheduler(this, 'decided');
    this.#perform();
  }

  /** Checks the pending overlay: there must be no second decision on a run while one of this epoch is pending. */
  #decided(record: NewRecord): void {
    const decision = decisionOf(record);
    if (decision === undefined) return;
    if (this.#pending.has(decision.run)) {
      throw new SimFailure(`an owner decides twice on a run: ${RecordType[record.type!]} ${decision.run}`);
    }
    this.#pending.add(decision.run);
    if (decision.token !== undefined) this.#world.provokeScheduler(this, 'ending', decision.token);
    if (record.type === RecordType.RUN_LEASED) this.#world.provokeScheduler(this, 'leasing', decision.run);
  }

  /** An attempt that is being stopped must not be dispatched again. */
  #checkDispatch({ run, token }: DispatchEffect): void {
    const isStopping = this.core.views.run(run)?.state === taskd.RunState.CANCELLING;
    if (isStopping && this.#sent.has(token)) throw new SimFailure(`run ${run} is being stopped, but sent again`);
    this.#sent.add(token);
  }

  #fetch(): void {
    const world = this.#world;
    const { events } = world;
    const beganMs = events.nowMs;
    const fetch = this.#fetches;
    const { incarnation } = this;
    // Either the request is delayed or the answer. A delayed answer is outdated.
    const hangsUntilMs = world.isCalm ? 0 : Math.max(this.cutUntilMs, this.blindUntilMs);
    const isAnswerLate = world.random.unit() < 0.5;
    const hang = (isMine: boolean): number => (isMine ? Math.max(0, hangsUntilMs - events.nowMs) : 0);
    events.at(Math.max(world.delay(), hang(!isAnswerLate)), () => {
      const from = this.#position;
      let last = world.log.length;
      while (last > from && world.log[last - 1]!.atMs > events.nowMs - world.staleMs) last--;
      const end = Math.min(last, from + 40);
      events.at(
        Math.max(world.delay(), hang(isAnswerLate)),
        () => {
          if (fetch !== this.#fetches) return;
          this.#read(from, end, end === last ? beganMs : undefined);
          events.at(20 + world.random.below(100), () => fetch === this.#fetches && this.#fetch(), this);
        },
        this,
        incarnation,
      );
    });
  }

  #read(from: number, end: number, beganMs: number | undefined): void {
    const { nowMs } = this.#world.events;
    for (let offset = from; offset < end; offset++) this.#replay(offset, nowMs);
    this.#position = end;
    if (beganMs !== undefined) {
      this.core.caughtUp(end, beganMs, nowMs);
      this.hasCaughtUp = true;
      if (this.#isAcquiring && !this.core.isActive) {
        this.#isAcquiring = false;
        const nonce = this.#world.random.bytes(8);
        // At some point of the simulation, the last scheduler of an older release leaves the cluster.
        const rules = this.#world.log.length < this.#world.newRulesFrom ? replayRulesFirst : replayRulesNewest;
        this.producer.append(this.core.acquire(this.id, 'host', 1, nonce, rules), BatchClass.OWNER);
        this.#world.provokeScheduler(this, 'acquiring');
      }
    }
    this.#turn();
    if (this.core.isActive && this.#position === this.#world.log.length && this.#world.random.unit() < 0.03) {
      this.#world.compare(this.core);
    }
  }

  #replay(offset: number, nowMs: number): void {
    const { record, process, incarnation } = this.#world.log[offset]!;
    this.core.replay(this.#world.batchAt(offset), nowMs);
    if (process !== this || incarnation !== this.incarnation) return;
    if (record.type === RecordType.ACQUIRE && this.core.epoch === offset) this.#pending.clear();
    const decision = decisionOf(record);
    if (decision?.epoch === this.core.epoch) this.#pending.delete(decision.run);
  }

  #perform(): void {
    this.core.drain((effect) => this.#effect(effect));
  }

  #effect(effect: Effect): void {
    const world = this.#world;
    if (effect.kind === 'notAcquired') this.#isAcquiring = this.#isAssigned;
    // A late Acquire of a scheduler to which the shard is no longer assigned may still be valid. In that case, acquire
    // the shard again.
    if (effect.kind === 'deposed') {
      const assignment = this.#assignment;
      const again = (): void => {
        if (this.#isAssigned && this.#assignment === assignment) this.#isAcquiring = true;
      };
      world.events.at(1_000, again, this);
    }
    if (!('sessionId' in effect)) return;
    const connection = this.#connections.get(effect.sessionId);
    if (connection === undefined) return;
    const { worker } = connection;
    if (effect.kind === 'dispatch') {
      this.#checkDispatch(effect);
      world.provokeScheduler(this, 'dispatching', connection);
      world.send(connection, 'worker', 'data', () => worker.onDispatch(connection, effect));
    } else if (effect.kind === 'cancel') {
      world.send(connection, 'worker', 'data', () => worker.onCancel(connection, effect.token));
    } else if (effect.kind === 'begun') {
      world.send(connection, 'worker', 'data', () => worker.onBegun(connection, effect.token));
    } else if (effect.kind === 'acknowledged') {
      world.send(connection, 'worker', 'data', () => worker.onAcknowledged(connection, effect.token, effect.offset));
    } else if (effect.kind === 'pong') {
      world.send(connection, 'worker', 'heartbeat', () => worker.onPong(connection, effect.sentMs));
    } else if (effect.kind === 'claimed') {
      world.send(connection, 'worker', 'data', () => worker.onClaimed(connection, effect.epoch, effect.kept));
      world.provokeScheduler(this, 'claimed', connection);
    } else if (effect.kind === 'recall') {
      world.send(connection, 'worker', 'data', () => worker.onNotOwner(connection));
    } else if (effect.kind === 'notOwner') {
      this.#connections.delete(effect.sessionId);
      connection.isCut = true;
      world.send(connection, 'worker', 'data', () => worker.onNotOwner(connection));
    }
  }
}

/** Record types with the same fields: epoch, run and token. */
const endings: ReadonlySet<number> = new Set([
  RecordType.LEASE_BEGUN,
  RecordType.LEASE_LOST,
  RecordType.LEASE_RETURNED,
  RecordType.ATTEMPT_TIMED_OUT,
]);

/** The run, epoch and token of a decision on a run. */
function decisionOf({ type, value }: NewRecord): { run: number; epoch: number; token?: number } | undefined {
  if (type === RecordType.RUN_LEASED) return taskd.RunLeased.decode(value!);
  if (type === RecordType.RUN_REFUSED) return taskd.RunRefused.decode(value!);
  return endings.has(type!) ? taskd.LeaseLost.decode(value!) : undefined;
}
