/**
 * A *throttle* holds back the runs of one budget, key or processor, because a service has said "not now". If the budget has
 * `per`, it holds only those of one value, and has the `throttleName` of that account.
 *
 * Only records change throttles: a RunReport, a RunThrottle or a ThrottleCopy begins or prolongs one, and a ThrottleEnded
 * or a RunHurry ends it. So replay reads no clock. The owner writes ThrottleEnded when its timer fires: see
 * throttle-timers.ts.
 *
 * A held run is READY, and keeps its due time and its permit. To begin or end a throttle costs the same whatever the
 * backlog: the queues of a processor or a budget are skipped, and the line of a key or a value stays out of its queue.
 */
import { isoTime } from '../../../../../base/reason.js';
import type { OwnReason } from '../../../../../base/reason-sentences.js';
import { retryDelayMsMax } from '../../../../../model/job-definition.js';
import type { LabelList } from '../../../../../model/labels.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { keyHash } from '../../formats/key-hash.js';
import type { Charge } from '../apps/budget.js';
import type { App, KeyLine, ReadyQueue, ReadyQueues } from '../apps/ready-queue.js';
import { heldBy } from '../apps/route.js';
import { AppThrottles, Throttle, type ThrottleScope } from '../apps/throttle.js';
import type { ValueLine } from '../apps/value-lines.js';
import type { LogClock } from '../log/log-clock.js';
import type { Observer } from '../observer/observer.js';
import type { RunList } from '../runs/run-list.js';
import type { RunTable } from '../runs/run-table.js';
import type { BudgetLedger } from './budget-ledger.js';

/** How many throttles the statistics of an app list. */
const shownMax = 20;

/** What `Throttles` uses of `ShardState`. */
interface ThrottleState {
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly budgets: BudgetLedger;
  readonly logClock: LogClock;
  readonly appendMs: number;
  readonly observer: Pick<Observer, 'throttleTimers' | 'recalls'> | undefined;
}

/** A RunHurry has ended the throttle of a processor or a budget. */
export interface Hurried {
  readonly appId: number;
  readonly scope: ThrottleScope;
  readonly name: string;
  readonly appendMs: number;
}

export class Throttles {
  /** For the other shards of a split app. split/shared-throttles.ts empties this list. */
  readonly hurried: Hurried[] = [];
  readonly #state: ThrottleState;
  readonly #byVersion = new Map<number, Throttle>();
  /** The lines that the throttles of keys hold, and the queue of each. */
  readonly #lines = new Map<Throttle, Map<KeyLine, ReadyQueue>>();
  /** The same for the throttles of values. */
  readonly #valueLines = new Map<Throttle, Map<ValueLine, ReadyQueue>>();
  readonly #hashes = new WeakMap<taskd.RunPolicy, string>();

  constructor(state: ThrottleState) {
    this.#state = state;
  }

  // Replay.

  /** Applies `RunReport.throttle` or a RunThrottle for a leased run. Returns false if the app is deleted. */
  reported(row: number, budget: string, delayMs: number, offset: number): boolean {
    const { app } = this.#state.queues.of(row);
    if (app.isDeleted) return false;
    this.#prolong(app, this.targetOf(row, budget), delayMs, offset).cause = offset;
    return true;
  }

  thrown({ run, token, budget, delayMs }: taskd.RunThrottle, offset: number): boolean {
    const { runs } = this.#state;
    const row = runs.find(run);
    const isLeased = row !== 0 && runs.isLeased(row) && runs.lease.get(row) === token;
    return isLeased && this.reported(row, budget, delayMs, offset);
  }

  /** Names the throttle that `reported` would begin. */
  targetOf(row: number, budget: string): Pick<Throttle, 'scope' | 'name'> {
    // The owner refuses the name of a budget whose label the run lacks, but a worker may write its report itself.
    const name = budget === '' ? undefined : this.#state.budgets.throttleName(row, budget);
    if (name !== undefined) return { scope: 'budget', name };
    const key = this.#keyOf(row);
    if (key !== undefined) return { scope: 'key', name: key };
    return { scope: 'processor', name: this.#state.queues.of(row).processor };
  }

  copied({ appId, isBudget, name, leftMs }: taskd.ThrottleCopy, offset: number): boolean {
    const app = this.#state.queues.app(appId);
    // The other shard could not tell which value was meant.
    if (isBudget && app.budgets.get(name)?.per) return false;
    this.#prolong(app, { scope: isBudget ? 'budget' : 'processor', name }, leftMs, offset);
    return true;
  }

  ended({ version }: taskd.ThrottleEnded): boolean {
    const throttle = this.#byVersion.get(version);
    if (throttle !== undefined) this.#end(throttle);
    return throttle !== undefined;
  }

  /** Ends the throttles that hold the run. Returns false if there is none. */
  hurry(row: number): boolean {
    const isHeld = this.holds(row);
    for (let throttle = this.#of(row); throttle !== undefined; throttle = this.#of(row)) {
      const { scope, appId, name } = throttle;
      if (scope !== 'key') this.hurried.push({ appId, scope, name, appendMs: this.#state.appendMs });
      this.#end(throttle);
    }
    return isHeld;
  }

  appDeleted(app: App): void {
    for (const throttle of app.throttles?.all() ?? []) this.#end(throttle);
  }

  *saved(): Generator<taskd.SavedThrottle.$Properties> {
    for (const { appId, scope, name, version, sinceMs, untilMs, cause } of this.#byVersion.values()) {
      yield { appId, scope, name, version, sinceMs, untilMs, cause };
    }
  }

  restore({ appId, scope, name, version, sinceMs, untilMs, cause }: taskd.SavedThrottle): void {
    const throttle = this.#add(this.#state.queues.app(appId), scope as ThrottleScope, name);
    this.#byVersion.set(version, Object.assign(throttle, { version, sinceMs, untilMs, cause }));
  }

  #prolong(app: App, { scope, name }: Pick<Throttle, 'scope' | 'name'>, delayMs: number, offset: number): Throttle {
    const { appendMs, observer } = this.#state;
    const existing = app.throttles?.[scope].get(name);
    const throttle = existing ?? this.#add(app, scope, name);
    const lastsMs = Math.max(0, Math.min(delayMs, retryDelayMsMax));
    throttle.untilMs = appendMs + Math.max(throttle.leftMs(appendMs), lastsMs);
    throttle.sinceMs = appendMs;
    this.#byVersion.delete(throttle.version);
    this.#byVersion.set((throttle.version = offset), throttle);
    observer?.throttleTimers.prolonged(throttle, lastsMs);
    if (existing === undefined) observer?.recalls.throttled(throttle);
    return throttle;
  }

  #add(app: App, scope: ThrottleScope, name: string): Throttle {
    const throttle = new Throttle(app.id, scope, name);
    (app.throttles ??= new AppThrottles())[scope].set(name, throttle);
    return throttle;
  }

  #end(throttle: Throttle): void {
    const { appId, scope, name, version } = throttle;
    const app = this.#state.queues.app(appId);
    this.#byVersion.delete(version);
    this.#state.observer?.throttleTimers.ended(throttle);
    app.throttles![scope].delete(name);
    if (app.throttles!.size === 0) app.throttles = undefined;
    for (const [line, queue] of this.#lines.get(throttle) ?? []) queue.releaseLine(this.#state.runs, line);
    this.#lines.delete(throttle);
    for (const [line, queue] of this.#valueLines.get(throttle) ?? []) queue.releaseValue(this.#state.runs, line);
    this.#valueLines.delete(throttle);
  }

  // Queries.

  all(): Iterable<Throttle> {
    return this.#byVersion.values();
  }

  holds(row: number): boolean {
    return this.#byVersion.size > 0 && this.#of(row) !== undefined;
  }

  covers({ appId, scope, name }: Throttle, row: number): boolean {
    const queue = this.#state.queues.of(row);
    if (queue.app.id !== appId) return false;
    if (scope === 'budget')
      return [heldBy(queue.route), this.#state.budgets.throttleNames(row)].some((names) => names?.includes(name));
    return name === (scope === 'key' ? this.#keyOf(row) : queue.processor);
  }

  ofApp(appId: number): AppThrottles | undefined {
    return this.#state.queues.apps.get(appId)?.throttles;
  }

  /** How much of the throttle's time is left, by the log's clock. */
  leftMs(throttle: Throttle): number {
    return Math.ceil(throttle.leftMs(this.#state.logClock.nowMs));
  }

  /** Names the throttle that holds the run longest, if any. */
  waitReason(row: number): OwnReason | undefined {
    const throttle = this.#of(row);
    if (throttle === undefined) return undefined;
    const { scope, name } = throttle;
    if (scope === 'budget') return this.#budgetReason(throttle, row);
    const time = isoTime(throttle.untilMs);
    if (scope === 'key') return { code: 'keyThrottled', key: this.#state.runs.policyOf(row)!.key, time };
    return { code: 'processorThrottled', processor: name, time };
  }

  /** Names a throttle that holds a payment, if any. */
  reasonFor({ throttles }: App, charges: readonly Charge[], labels: LabelList): OwnReason | undefined {
    const [throttle] = charges.flatMap(({ budget }) => throttles?.budget.get(budget.throttleName) ?? []);
    return throttle && this.#budgetReason(throttle, labels);
  }

  #budgetReason(throttle: Throttle, labels: number | LabelList): OwnReason {
    const { budget } = throttle;
    return { code: 'budgetThrottled', budget, value: this.#valueOf(throttle, labels), time: isoTime(throttle.untilMs) };
  }

  /** For the throttle of a value: that value, according to the labels of one of its runs. */
  #valueOf({ appId, budget, isOfValue }: Throttle, labels: number | LabelList): string | undefined {
    const per = isOfValue ? this.#state.queues.app(appId).budgets.get(budget)?.per : undefined;
    return per ? this.#state.budgets.valueIn(labels, per) : undefined;
  }

  /** Yields the first run of each line that a throttle holds, and the number of runs that its queue's size omits. */
  *heldLines(): Generator<Pick<RunList, 'head' | 'size'>> {
    for (const lines of this.#lines.values()) {
      for (const { behind } of lines.keys()) if (behind.size > 0) yield behind;
    }
    for (const lines of this.#valueLines.values()) {
      for (const { behind } of lines.keys()) if (behind.size > 0) yield { head: behind.head, size: 0 };
    }
  }

  /** A key or a value is known only while one of its runs waits in a held line. */
  shown({ throttles }: App): taskd.ThrottleView.$Properties[] {
    const shown: taskd.ThrottleView.$Properties[] = [];
    for (const throttle of throttles?.all() ?? []) {
      const { scope, name, untilMs } = throttle;
      const lines = this.#lines.get(throttle) ?? this.#valueLines.get(throttle);
      const row = [...(lines?.keys() ?? [])].find(({ behind }) => behind.size > 0)?.behind.head;
      const view: taskd.ThrottleView.$Properties = { scope, name, untilMs };
      if (scope === 'key') view.name = row === undefined ? '' : this.#state.runs.policyOf(row)!.key;
      else if (throttle.isOfValue)
        [view.name, view.value] = [throttle.budget, this.#valueOf(throttle, row ?? []) ?? ''];
      if (shown.push(view) === shownMax) break;
    }
    return shown;
  }

  /** The throttle that holds the run longest. */
  #of(row: number): Throttle | undefined {
    const { app, processor, route } = this.#state.queues.of(row);
    if (app.throttles === undefined) return undefined;
    const found = [app.throttles.processor.get(processor), this.#ofKey(row), ...this.#ofValues(row)];
    for (const name of heldBy(route) ?? []) found.push(app.throttles.budget.get(name));
    return found.reduce((a, b) => ((b?.untilMs ?? 0) > (a?.untilMs ?? 0) ? b : a));
  }

  /** The throttles of the run's values that its queue doesn't name. */
  #ofValues(row: number): Throttle[] {
    const { app, route } = this.#state.queues.of(row);
    const names = app.throttles?.budget.size ? heldBy(route) : undefined;
    if (names === undefined) return [];
    const own = this.#state.budgets.throttleNames(row)!;
    return own.flatMap((name, i) => (name === names[i] ? [] : (app.throttles!.budget.get(name) ?? [])));
  }

  #ofKey(row: number): Throttle | undefined {
    const byKey = this.#state.queues.of(row).app.throttles?.key;
    return byKey?.size ? byKey.get(this.#keyOf(row) ?? '') : undefined;
  }

  /** A throttle outlasts the runs of its key, which may be erased. So it has only the key's hash. */
  #keyOf(row: number): string | undefined {
    const policy = this.#state.runs.policyOf(row);
    if (!policy?.key) return undefined;
    if (!this.#hashes.has(policy)) this.#hashes.set(policy, keyHash(policy.key));
    return this.#hashes.get(policy);
  }

  // The owner.

  /** Checks a queued run just before its lease. If its key or its value is throttled, holds that line and returns false. */
  mayLease(row: number): boolean {
    if (this.#byVersion.size === 0) return true;
    const throttle = this.#ofKey(row);
    if (throttle === undefined) return !this.#holdValue(row);
    const queue = this.#state.queues.of(row);
    const lines = this.#lines.get(throttle) ?? new Map<KeyLine, ReadyQueue>();
    for (const line of lines.keys()) if (line.listed + line.behind.size === 0) lines.delete(line);
    this.#lines.set(throttle, lines.set(queue.holdLine(this.#state.runs, row), queue));
    return false;
  }

  /** Returns false if none of the run's values is throttled. */
  #holdValue(row: number): boolean {
    const { runs, queues } = this.#state;
    const [throttle] = this.#ofValues(row);
    if (throttle === undefined) return false;
    const lines = this.#valueLines.get(throttle) ?? new Map<ValueLine, ReadyQueue>();
    for (const line of lines.keys()) if (line.size === 0) lines.delete(line);
    const line = queues.values.of(row)!;
    queues.of(row).holdValue(runs, line);
    this.#valueLines.set(throttle, lines.set(line, queues.of(row)));
    return true;
  }
}
