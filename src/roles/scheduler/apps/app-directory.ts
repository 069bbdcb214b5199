import { ErrorCode, isTaskdError, notReady, TaskdError } from '../../../base/errors.js';
import { nameLengthMax } from '../../../base/limits.js';
import { newNameProblem } from '../../../model/name-rules.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import { inSlices } from '../../../runtime/slices.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { RecordHeader } from '../../../storage/batch/record.js';
import { type Shard, ShardRuntime } from '../../../storage/state-machine/shard-runtime.js';
import { needsRepair, type TaskLog } from '../../../storage/state-machine/task-log.js';
import type { BatchCheck } from '../../../storage/state-machine/unknown-records.js';
import { ReadBarrier, uncheckedLog } from '../queries/read-barrier.js';
import { AppTable, appBind, appReservation, appsMax, type BoundApp, isAppName } from './app-table.js';
import { SplitTable } from './split-table.js';

/** Looks up and creates apps in the topic taskd.apps, which assigns each app to its shards. */
export class AppDirectory {
  /** Called if the topic was restored from an older copy. */
  onReplaced: () => void = () => {};
  /** Gets the number of apps, and throws if there is no memory for another. */
  admit: (count: number) => void = () => {};
  /** Only its shard knows whether an app was removed. Such an app doesn't count when a new one is placed. */
  isRemoved: (app: BoundApp) => boolean = () => false;
  readonly splits: SplitTable;
  readonly barrier: ReadBarrier;
  readonly #table: AppTable;
  readonly #runtime: ShardRuntime<BoundApp | undefined>;
  readonly #clock: Clock;
  /** The append time of each app's `AppBind` record, by app id. */
  readonly #createdMs = new Map<number, number>();
  /** `AppBind` writes in flight, by app name. Concurrent `resolve` calls for the same name share one promise. */
  readonly #binding: Map<string, Promise<BoundApp>> = new Map<string, Promise<BoundApp>>();
  /** The count of removed apps that is in progress. Concurrent creations share it. */
  #counting: Promise<number[]> | undefined;
  /** Why the topic can't be read, if it needs a repair. */
  #damage: TaskdError | undefined;

  constructor(clock: Clock, log: TaskLog, shards: number, check?: BatchCheck) {
    this.#clock = clock;
    this.#table = new AppTable(shards);
    this.splits = new SplitTable(shards, (appId) => this.withId(appId));
    const shard: Shard<BoundApp | undefined> = {
      replay: (record, batch) => {
        if (record.type === taskd.RecordType.APP_SPLIT) return this.splits.replay(record, batch);
        const app = this.#table.replay(record, batch);
        if (app?.appId === record.offset) this.#createdMs.set(app.appId, batch.appendTimestampMs);
        return app;
      },
      caughtUp: (_nextOffset, beganMs) => this.barrier.checked(beganMs),
      lost: (logStart, error) => {
        if (logStart === 0 && isTaskdError(error, ErrorCode.OFFSET_OUT_OF_RANGE)) this.onReplaced();
        if (needsRepair(error)) this.#damage = error;
      },
      trouble: (error) => {
        this.#damage = needsRepair(error) ? error : undefined;
      },
    };
    this.#runtime = new ShardRuntime(log, shard, undefined, check);
    this.barrier = new ReadBarrier(clock, {
      nextOffset: () => this.#runtime.nextOffset,
      isAtEnd: () => this.#runtime.isAtEnd(),
      check: () => this.#runtime.poke(true),
    });
  }

  start(): void {
    this.#runtime.start();
  }

  stop(): void {
    this.#runtime.close();
    this.barrier.close();
  }

  /** True once the topic has been read to its end. */
  get isCaughtUp(): boolean {
    return this.#runtime.isCaughtUp;
  }

  find(name: string): BoundApp | undefined {
    return this.#table.app(name);
  }

  withId(appId: number): BoundApp | undefined {
    return this.#table.withId(appId);
  }

  /** Returns all shards that the app has ever used besides its home shard. Throws like `assertReady`. */
  extraShards(appId: number): number[] {
    this.assertReady();
    return [...(this.splits.of(appId)?.used ?? [])];
  }

  /**
   * Changes an app's extra shards by writing an `AppSplit`. Resolves with false if replay ignored the record as invalid
   * or outdated.
   */
  async split(change: taskd.IAppSplit, headers: readonly RecordHeader[] = []): Promise<boolean> {
    const record = { type: taskd.RecordType.APP_SPLIT, value: taskd.AppSplit.encode(change).finish(), headers };
    const [app] = await this.#runtime.write([record], BatchClass.OWNER);
    return app !== undefined;
  }

  /** True if another scheduler may have created this app in a record that is not read yet. An app's id is that offset. */
  isUnread(appId: number): boolean {
    return appId >= this.#runtime.nextOffset && !this.#runtime.isAtEnd();
  }

  nameOf(appId: number): string {
    return this.#table.nameOf(appId) ?? '';
  }

  /** Returns the app's creation time. For an unknown app, throws like `assertReady`, or returns 0. */
  createdMs(appId: number): number {
    if (!this.#createdMs.has(appId)) this.assertReady();
    return this.#createdMs.get(appId) ?? 0;
  }

  /** Returns all apps, sorted by name. Throws like `assertReady`. */
  list(): readonly BoundApp[] {
    this.assertReady();
    return this.#table.all().sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  /** Returns the app. If it is missing, creates it if `create` is true, and otherwise rejects with NOT_FOUND. */
  async resolve(name: string, create: boolean): Promise<BoundApp> {
    const known = this.#table.app(name);
    if (known !== undefined) return known;
    this.assertReady();
    if (!isAppName(name)) {
      const limit = `the app's name has ${Buffer.byteLength(name, 'utf8')} bytes; 1 to ${nameLengthMax} are allowed`;
      throw new TaskdError(ErrorCode.INVALID, limit);
    }
    if (!create) {
      if (!(await new Promise<boolean>((resolve) => this.barrier.pass(resolve)))) throw uncheckedLog();
      const created = this.#table.app(name);
      if (created !== undefined) return created;
      const remedy = 'to create it, put a job, submit a run or start a worker';
      throw new TaskdError(ErrorCode.NOT_FOUND, `there is no app "${name}": ${remedy}`);
    }
    const problem = newNameProblem(name);
    if (problem !== '') throw new TaskdError(ErrorCode.INVALID, `the app ${problem}`);
    if (!this.#binding.has(name)) this.admit(this.#createdMs.size + this.#binding.size);
    const binding = this.#binding.get(name) ?? this.#bind(name);
    this.#binding.set(name, binding);
    return binding;
  }

  async #bind(name: string): Promise<BoundApp> {
    try {
      await this.#runtime.write([appReservation(name, await this.#countRemoved())], BatchClass.OWNER);
      const shard = this.#table.reservedShard(name);
      if (shard !== undefined) await this.#runtime.write([appBind(name, shard)], BatchClass.OWNER);
      const app = this.#table.app(name);
      if (app !== undefined) return app;
      throw new TaskdError(ErrorCode.QUOTA, `cannot create the app: the limit of ${appsMax} apps has been reached`);
    } finally {
      this.#binding.delete(name);
    }
  }

  #countRemoved(): Promise<number[]> {
    return (this.#counting ??= inSlices(this.#clock, this.#table.countByShard(this.isRemoved)).finally(() => {
      this.#counting = undefined;
    }));
  }

  /** Throws NOT_READY until the topic has been read to its end once, or STORAGE_FAILED if damage prevents that. */
  assertReady(): void {
    if (this.#runtime.isCaughtUp) return;
    const cause = this.#damage;
    if (cause !== undefined) {
      throw new TaskdError(ErrorCode.STORAGE_FAILED, `the list of apps is out of service: ${cause.message}`, { cause });
    }
    throw notReady('the scheduler is starting and is still reading the list of apps', 100);
  }
}
