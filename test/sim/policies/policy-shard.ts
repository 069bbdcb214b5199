import { inEnglish } from '../../../src/base/reason-sentences.js';
import type { Picker } from '../../../src/discovery/picker.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../src/roles/scheduler/core/owner/decisions/effects.js';
import type { Upstream } from '../../../src/roles/scheduler/core/owner/jobs/dependencies.js';
import type { SessionInfo } from '../../../src/roles/scheduler/core/owner/sessions/session.js';
import { ShardCore, type ShardCoreOptions } from '../../../src/roles/scheduler/core/shard-core.js';
import type { SeededRandom } from '../../../src/runtime/seeded-random.js';
import type { NewRecord } from '../../../src/storage/batch/record.js';
import type { EventQueue } from '../../roles/scheduler/core/event-queue.js';
import { appId, everyPlanner } from '../../roles/scheduler/core/harness.js';
import type { SimClocks } from '../../roles/scheduler/core/simulated-clocks.js';
import { epochMs, SimScheduler } from '../../roles/scheduler/core/simulated-scheduler.js';
import { chaosMs, SimulatedShard } from '../../roles/scheduler/core/simulated-shard.js';
import { type Attempt, SimWorker } from '../../roles/scheduler/core/simulated-worker.js';
import { BackfillRules } from './backfill-rules.js';
import { Clients } from './clients.js';
import { checkDeadAlarms } from './dead-alarms.js';
import { FiresCounted } from './fires-counted.js';
import { GraphRules } from './graph-rules.js';
import { Ledger } from './ledger.js';
import { LimitsHold } from './limits-hold.js';
import { OverlapRules } from './overlap-rules.js';
import { PartsOnce } from './parts-once.js';
import { Repairs } from './repairs.js';
import { routesHold, workerTags } from './routes-hold.js';
import { SameState } from './same-state.js';
import type { SavedStates } from './saved-states.js';
import { SuccessesCounted } from './successes-counted.js';
import { UniqueKeys } from './unique-keys.js';

const appNames = ['a', 'b'];

/** A shard with one app. Schedulers with the same id in different shards are one process for the jobs with `after`. */
export class PolicyShard extends SimulatedShard {
  readonly ledger: Ledger = new Ledger();
  readonly #index: number;
  readonly #shards: readonly PolicyShard[];
  readonly #clients: Clients = new Clients(this, this.ledger);
  readonly #backfills: BackfillRules = new BackfillRules(this.ledger);
  readonly #keys: UniqueKeys = new UniqueKeys(this.ledger);
  readonly #parts: PartsOnce = new PartsOnce(this.ledger);
  readonly #graph: GraphRules = new GraphRules(this.ledger, (app) => this.#ledgerOf(app));
  /** True while the other shard is being read again, as seen from this one. */
  #isOtherUnknown = false;
  /** Set in the world `checkpoints`. */
  checkpoints: SavedStates | undefined;
  /** Called with each record in the log. */
  onRecord: ((record: NewRecord, offset: number) => void) | undefined;

  /** `shards` will contain this shard at its current end. */
  constructor(random: SeededRandom, events: EventQueue, clocks: SimClocks, shards: readonly PolicyShard[]) {
    super(random, events, clocks, false);
    this.#index = shards.length;
    this.#shards = shards;
    const { ledger } = this;
    ledger.checkers.push(new LimitsHold(ledger), new OverlapRules(ledger), new FiresCounted(ledger), routesHold);
    ledger.checkers.push(this.#keys, this.#parts, new Repairs(ledger, this.#keys), this.#graph, new SameState(ledger), {
      compare: checkDeadAlarms,
    });
    ledger.checkers.push({ ended: (run) => this.#clients.ended(run) }, this.#backfills);
    ledger.checkers.push(new SuccessesCounted(ledger, (app) => this.#ledgerOf(app)));
  }

  get counts(): Record<string, number> {
    return {
      runs: this.ledger.runs.size,
      duplicates: this.#keys.duplicates.size,
      backfills: this.#backfills.backfills,
      'revised runs': this.log.filter(({ record }) => record.type === taskd.RecordType.RUN_REVISED).length,
      joins: this.#parts.joined.size,
      replays: [...this.ledger.runs.values()].filter(({ origin }) => origin === 'replay').length,
      ...this.checkpoints?.counts,
      'fires after jobs': this.#graph.fires,
      acquires: this.log.filter(({ record }) => record.type === taskd.RecordType.ACQUIRE).length - 1,
    };
  }

  start(): void {
    const { random, events } = this;
    this.#clients.start(appNames[1 - this.#index]!);
    for (const id of ['s0', 's1']) this.schedulers.push(new SimScheduler(this, id));
    for (const id of workerTags.keys()) if (id !== 'spare') this.workers.push(new SimWorker(this, id));
    this.startFaults();
    if (random.below(4) === 0) {
      events.at(20_000 + random.below(20_000), () => (this.#isOtherUnknown = true));
      events.at(chaosMs + 15_000, () => (this.#isOtherUnknown = false));
    }
    if (random.below(2) === 0) events.at(random.below(chaosMs - 15_000), () => this.cutLog(random.below(15_000)));
    if (random.below(2) === 0) return;
    events.at(random.below(chaosMs), () => {
      this.#retire(this.workers.at(-1)!);
      if (random.below(2) === 0) this.workers.push(new SimWorker(this, 'spare'));
    });
  }

  /** Says what must still happen; undefined if everything has ended and all schedulers have read the log. */
  awaits(): string | undefined {
    const { live, reference, checkers } = this.ledger;
    if (this.#clients.unstored > 0) return "a client's record";
    const owner = this.schedulers.find(({ core }) => core.isActive)?.core ?? reference;
    for (const { id } of live)
      return `the end of run ${id}, which waits for ${inEnglish(owner.views.run(id)?.waitReason)}`;
    if (this.schedulers.some(({ position }) => position < this.log.length)) return 'a scheduler to read the log';
    return checkers.map((checker) => checker.awaits?.()).find((each) => each !== undefined);
  }

  /** Compares the schedulers, and a replay from the start. */
  compareAll(): void {
    const replayed = new ShardCore(epochMs, { planner: everyPlanner, endedRunsMax: 1 });
    for (let offset = 0; offset < this.log.length; offset++) replayed.replay(this.batchAt(offset), 0);
    for (const core of [replayed, ...this.schedulers.map((each) => each.core)]) this.compare(core);
    this.checkpoints?.compareAll(replayed);
  }

  compare(core: ShardCore): void {
    for (const checker of this.ledger.checkers) checker.compare?.(core);
  }

  started(dispatch: DispatchEffect): Attempt {
    const { random } = this;
    this.ledger.started(dispatch);
    const { origin, job } = this.ledger.runs.get(dispatch.run)!;
    // Long runs make backfills meet fires, and changes of a job meet its leases.
    const isLong = !this.isCalm && random.below(origin === 'backfill' || job?.name === 'z' ? 2 : 12) === 0;
    return { isSuccess: random.unit() < 0.75, ranMs: 20 + random.below(isLong ? 12_000 : 700) };
  }

  override sessionFields({ id }: SimWorker): Partial<SessionInfo> {
    return { processors: ['p', 'sum'], tags: workerTags.get(id)!, zone: id };
  }

  override coreOptions({ id }: SimScheduler): Partial<ShardCoreOptions> {
    const { random } = this;
    const pick: Picker['pick'] = (_key, candidates) => candidates.find(({ isDisabled }) => !isDisabled);
    return {
      // Each process evicts ended runs at other times.
      endedRunsMax: [2, 10, 100_000][random.below(3)]!,
      directory: { nameOf: () => appNames[this.#index]!, find: (app, job) => this.#upstream(id, app, job) },
      pickers: () => ({ pick }),
    };
  }

  override booting(core: ShardCore): void {
    this.checkpoints?.load(core);
  }

  override deciding(scheduler: SimScheduler): void {
    const { core, id, position } = scheduler;
    this.checkpoints?.maySave(core);
    if (!core.isActive && position === this.log.length && this.random.below(100) === 0) this.compare(core);
    if (!this.#isReadable(scheduler)) return;
    const names = core.takeSuccesses();
    for (const shard of this.#shards) for (const name of names) shard.#scheduler(id)?.core.wakeAfter(name);
  }

  override land(...given: Parameters<SimulatedShard['land']>): number {
    this.#clients.landing(given[0]);
    return super.land(...given);
  }

  protected landed(record: NewRecord, offset: number): void {
    this.onRecord?.(record, offset);
    this.ledger.landed(record, this.batchAt(offset), this.events.nowMs);
    this.#clients.landed(offset);
  }

  /** An empty name means this shard's app. */
  #ledgerOf(app: string): Ledger {
    return app === '' ? this.ledger : this.#shards[appNames.indexOf(app)]!.ledger;
  }

  #scheduler(id: string): SimScheduler | undefined {
    return this.schedulers.find((each) => each.id === id);
  }

  /** False while the real driver would be in its state `reading`: after a start, and after it has lost the log. */
  #isReadable({ isUp, hasCaughtUp, cutUntilMs }: SimScheduler): boolean {
    return isUp && hasCaughtUp && (this.isCalm || cutUntilMs <= this.events.nowMs);
  }

  #upstream(id: string, app: string, name: string): Upstream | 'unknown' | undefined {
    const shard = appNames.indexOf(app);
    const scheduler = this.#shards[shard]!.#scheduler(id);
    if (this.#isOtherUnknown && shard !== this.#index) return 'unknown';
    if (scheduler === undefined || !this.#isReadable(scheduler)) return 'unknown';
    const job = scheduler.core.views.upstream(appId, name);
    return job && { shard, app, job, views: scheduler.core.views };
  }

  /** The worker leaves for good. Schedulers close its connections, as their heartbeats would. */
  #retire(worker: SimWorker): void {
    worker.isUp = false;
    for (const { core } of this.schedulers) {
      for (const { workerId, sessionId } of core.views.stats(appId).workers)
        if (workerId === worker.id) core.detach(sessionId);
    }
    this.events.at(2_000, () => this.#retire(worker));
  }
}
