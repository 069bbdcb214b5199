import type { AlarmKind, AlarmRule, AlarmRules } from '../../../model/alarm-rules.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { Job } from '../core/jobs/job-table.js';
import type { AlarmFacts, IncompleteUndoFact, QueueFact, RefusalFact, RunFact } from '../core/queries/alarm-facts.js';
import { attentionMs } from '../core/runs/incomplete-undos.js';
import { type AlarmTable, type LastingAlarm, refreshMs } from './alarm-table.js';
import { type AppShards, hasRecovered, latestFailure } from './failing-processors.js';
import { isProblemAlarm } from './problem-check.js';

type Change = taskd.AlarmRecord.$Properties;
type NewAlarm = taskd.Alarm.$Properties;

/**
 * Maximum number of active `dead` alarms per shard. Further dead runs get no alarm of their own. Only their number is
 * reported, by rule and app.
 */
const deadMax = 500;
/** The same for `undoIncomplete`. */
const undoIncompleteMax = 100;
/** Once a shard has this many active alarms, new alarms are raised only for runs that have ended, and for deadlocks. */
const lastingMax = 1_000;
/** To prevent flapping, an alarm for which `mayFlap` holds ends only after its condition has been false this long. */
const calmMs = 30_000;
/**
 * Maximum number of jobs that one check examines for `skipped` alarms. Tens of thousands of jobs can miss their
 * scheduled time during an outage, and examining them all at once would take 0.2 s.
 */
const jobsMax = 5_000;
/** How long a job must be unable to fire before it gets an alarm. A deploy may create its upstream job a moment later. */
const stuckMs = 10_000;
/** How long a processor must be failing before it gets an alarm. Successes may soon outweigh a burst of failures. */
const failingMs = 30_000;
/** An app has one alarm for all its refused runs. It ends when none has been refused for this long. */
const refusalsOverMs = 10 * 60_000;
/** How long to wait for a dead run's app to appear in the app list, which can lag behind the shard. */
const unknownAppMs = 60_000;

/** A condition that currently holds. `isDue` is true once it has held long enough to raise an alarm. */
interface Found {
  readonly alarm: NewAlarm;
  readonly isDue: boolean;
}

interface Unserved {
  /** When the queue was first found to have no worker. Monotonic clock. */
  readonly sinceMs: number;
  /** Number of the app's cancelled runs at that time. */
  readonly cancelled: number;
}

export interface ShardView {
  readonly facts: AlarmFacts;
  readonly nextOffset: number;
  readonly nameOf: (appId: number) => string;
  /**
   * For split apps whose home shard is this one: their queues in other shards. Only an app's home shard checks
   * `queueLength` and `queueAge`, so it needs the app's queues from every shard.
   */
  readonly elsewhere?: readonly QueueFact[];
  /** The ids of the split apps that have runs in this shard, but whose home shard is another one. */
  readonly guests?: ReadonlySet<number>;
  /** The extra shards of the split apps whose home shard is this one, by app id. */
  readonly extras?: ReadonlyMap<number, AppShards>;
}

/**
 * Compares the state of one shard with its alarms. The owner of the shard calls `check` regularly, and writes the
 * resulting records to taskd.alarms before it calls `check` again.
 *
 * The active alarms are stored in the topic. This object only tracks how long conditions have been true or false. These
 * durations start at zero again when the shard changes owner. An alarm about a missing worker or a queue may then start
 * or end late, but is never raised twice.
 */
export class AlarmWatch {
  readonly #shard: number;
  /** When the scheduler started. Wall clock. */
  readonly #startedMs: number;
  /** The queues that have no worker, by alarm key. */
  #unserved = new Map<string, Unserved>();
  /**
   * When each app's oldest ready run was first seen with a due time in the future, by app id. Monotonic clock. This
   * happens after the wall clock was set back. The run's age is then measured from the time in this map.
   */
  #aheadSinceMs = new Map<number, number>();
  /** When the condition of an active alarm became false, by alarm key. Monotonic clock. */
  #calmSinceMs = new Map<string, number>();
  /** When each processor without an alarm was first found failing, by alarm key. Monotonic clock. */
  #failingSinceMs = new Map<string, number>();
  /** When a run was last seen waiting for a slot on its worker, by lease token. Wall clock. */
  #waitingMs = new Map<number, number>();
  /** Iterates over the jobs that missed a scheduled time. Each check resumes where the previous check stopped. */
  #missed: Iterator<Job> | undefined;
  /** Like `#missed`, for the jobs with `after`. */
  #downstream: Iterator<Job> | undefined;
  /** When each job with `after` was first found unable to fire. Monotonic clock. */
  readonly #stuckSinceMs = new WeakMap<Job, number>();

  constructor(shard: number, startedMs: number) {
    this.#shard = shard;
    this.#startedMs = startedMs;
  }

  check(view: ShardView, table: AlarmTable, rules: AlarmRules, wallMs: number, monoMs: number): Change[] {
    const lasting = table.lastingIn(this.#shard);
    const changes: Change[] = [];
    const found = new Map<string, Found>();
    this.#findQueues(view, rules, found, wallMs, monoMs);
    this.#findBadWorkers(view, rules, found);
    this.#findFailing(view, rules, found, lasting, wallMs, monoMs);
    this.#findPauses(view, rules, found, lasting, wallMs);
    const calm = new Map<string, number>();
    for (const [key, { alarm, writtenMs }] of lasting) {
      if (isProblemAlarm(alarm)) continue;
      const reason = isDeadlockAlarm(alarm) || mayFlap(alarm) ? undefined : this.#endOf(alarm, view.facts, wallMs);
      if (reason !== undefined) changes.push({ ended: { shard: this.#shard, key, reason } });
      else if (mayFlap(alarm) && !found.has(key)) {
        const sinceMs = this.#calmSinceMs.get(key) ?? monoMs;
        calm.set(key, sinceMs);
        if (monoMs - sinceMs >= calmMs) changes.push({ ended: { shard: this.#shard, key, reason: '' } });
      } else if (wallMs - writtenMs > refreshMs) changes.push({ kept: alarm });
    }
    this.#calmSinceMs = calm;
    this.#findSlow(view, rules, found, wallMs);
    let room = lastingMax - lasting.size;
    if (room > 0) this.#findMissed(view, rules, found, lasting, wallMs);
    if (room > 0) this.#findStuck(view, rules, found, wallMs, monoMs);
    for (const [key, { alarm, isDue }] of found) {
      if (isDue && !lasting.has(key) && room-- > 0) changes.push({ began: alarm });
    }
    this.#findFailed(view, table, rules, changes, wallMs);
    return changes;
  }

  /**
   * Checks whether an alarm of kind `dead`, `refused`, `undoIncomplete`, `slow` or `skipped` should end. If so, returns the reason, which
   * may be ''. Returns undefined if the alarm stays active, and for all other kinds.
   */
  #endOf(
    { key, kind, run, token, appId, job, error, sinceMs }: taskd.Alarm,
    facts: AlarmFacts,
    wallMs: number,
  ): string | undefined {
    // A clock that was set back must not prolong the alarm.
    if (key === refusedKey(appId))
      return Math.abs(wallMs - facts.refusedMs(appId)) < refusalsOverMs ? undefined : 'no further run was refused';
    if (kind === 'skipped' && error !== '') return facts.dependencyProblem(appId, job) === '' ? '' : undefined;
    if (kind === 'skipped') return facts.isMissed(appId, job, wallMs) ? undefined : '';
    if (kind === 'undoIncomplete') {
      if (facts.fateOf(run ?? 0) === 'replayed') return 'replayed';
      return Math.abs(wallMs - sinceMs) < attentionMs ? undefined : 'a day has passed';
    }
    if (kind === 'dead') {
      const fate = facts.fateOf(run ?? 0);
      return fate === 'dead' ? undefined : fate;
    }
    return kind === 'slow' && !facts.isLeased(run ?? 0, token) ? '' : undefined;
  }

  /** Finds the runs that have died, were refused or have left work behind since the last check, by any owner. */
  #findFailed(
    { facts, nextOffset, nameOf }: ShardView,
    table: AlarmTable,
    rules: AlarmRules,
    changes: Change[],
    wallMs: number,
  ): void {
    const shard = this.#shard;
    const read = table.readIn(shard);
    const from = read?.offset ?? 0;
    const all = [...facts.deadSince(from), ...facts.refusedSince(from), ...facts.incompleteUndosSince(from)].sort(
      (a, b) => a.causeAt - b.causeAt,
    );
    if (read === undefined) {
      // This shard has never been scanned for dead runs. Only store where the scan begins: after the runs that died
      // before this scheduler started. The next check raises alarms for the dead runs from there on.
      const first = all.find(({ sinceMs }) => sinceMs >= this.#startedMs);
      changes.push({ read: { shard, offset: first?.causeAt ?? nextOffset } });
      return;
    }
    // Stop at the first run whose app isn't known yet. A later check resumes from that run.
    const end = all.findIndex(({ appId, sinceMs }) => nameOf(appId) === '' && wallMs - sinceMs < unknownAppMs);
    const failed = end === -1 ? all : all.slice(0, end);
    const last = failed.at(-1);
    if (last !== undefined || wallMs - read.writtenMs > refreshMs) {
      changes.push({ read: { shard, offset: last === undefined ? read.offset : last.causeAt + 1 } });
    }
    const room = { dead: deadMax, undoIncomplete: undoIncompleteMax };
    for (const { alarm } of table.lastingIn(shard).values()) {
      if (alarm.kind === 'dead' || alarm.kind === 'undoIncomplete') room[alarm.kind]--;
    }
    const others = new Map<AlarmRule, Map<string, NewAlarm & { count: number }>>();
    for (const run of failed) {
      const app = nameOf(run.appId);
      if ('isRefusal' in run) {
        const rule = table.lastingIn(shard).has(refusedKey(run.appId)) ? undefined : rules.find('refused', app);
        if (rule !== undefined) changes.push({ began: this.#refusalAlarm(run, rule, app) });
        continue;
      }
      const kind = 'isUndoIncomplete' in run ? 'undoIncomplete' : 'dead';
      const rule = rules.find(kind, app, run.job);
      if (rule === undefined) continue;
      if (room[kind]-- > 0) {
        changes.push({ began: { ...this.#alarm(kind, `${run.run}`, rule, app, run.sinceMs), ...aboutRun(run) } });
        continue;
      }
      let counts = others.get(rule);
      if (counts === undefined) others.set(rule, (counts = new Map()));
      const other = counts.get(`${kind}/${app}`);
      if (other !== undefined) other.count++;
      else counts.set(`${kind}/${app}`, { ...this.#alarm(kind, '', rule, app, run.sinceMs), count: 1 });
    }
    for (const counts of others.values()) {
      for (const alarm of counts.values()) changes.push({ began: alarm });
    }
  }

  #refusalAlarm({ run, appId, processor, sinceMs }: RefusalFact, rule: AlarmRule, app: string): NewAlarm {
    return { ...this.#alarm('refused', `${appId}`, rule, app, sinceMs), run, appId, processor };
  }

  #findSlow({ facts, nameOf }: ShardView, rules: AlarmRules, found: Map<string, Found>, wallMs: number): void {
    const { slowMsMin } = rules;
    const waiting = new Map<number, number>();
    const leased = slowMsMin === undefined ? [] : facts.leasedBefore(wallMs - slowMsMin);
    for (const run of leased) {
      const waitedMs = run.isWaiting ? wallMs : this.#waitingMs.get(run.token);
      if (waitedMs !== undefined) waiting.set(run.token, waitedMs);
      const app = nameOf(run.appId);
      const rule = rules.find('slow', app, run.job);
      if (rule === undefined || run.isWaiting) continue;
      const { slowShare, limits } = rule;
      const limit = slowShare === undefined ? limits.slow! : Math.round(run.timeoutMs * slowShare);
      const sinceMs = Math.max(run.sinceMs, waitedMs ?? 0);
      if (limit === 0 || wallMs - sinceMs < limit) continue;
      const alarm = this.#alarm('slow', `${run.run}/${run.token}`, rule, app, sinceMs);
      found.set(alarm.key!, { alarm: { ...alarm, ...aboutRun(run), limit }, isDue: true });
    }
    this.#waitingMs = waiting;
  }

  /** Finds jobs that missed a scheduled time and don't have an active alarm yet. */
  #findMissed(
    { facts, nameOf }: ShardView,
    rules: AlarmRules,
    found: Map<string, Found>,
    lasting: ReadonlyMap<string, unknown>,
    wallMs: number,
  ): void {
    if (!rules.has('skipped')) return;
    this.#missed ??= facts.missedJobs(wallMs);
    for (let looked = 0; looked < jobsMax && found.size < lastingMax; looked++) {
      const next = this.#missed.next();
      if (next.done === true) {
        this.#missed = undefined;
        return;
      }
      const { appId, name: job, missedMs } = next.value;
      if (lasting.has(`skipped/${appId}/${job}`)) continue;
      const app = nameOf(appId);
      const rule = rules.find('skipped', app, job);
      if (rule === undefined) continue;
      const alarm = this.#alarm('skipped', `${appId}/${job}`, rule, app, missedMs);
      found.set(alarm.key!, { alarm: { ...alarm, job, appId }, isDue: true });
    }
  }

  /** Finds jobs with `after` that can't fire. Their alarms have the kind `skipped`, and the problem as their `error`. */
  #findStuck(
    { facts, nameOf }: ShardView,
    rules: AlarmRules,
    found: Map<string, Found>,
    wallMs: number,
    monoMs: number,
  ): void {
    if (!rules.has('skipped')) return;
    this.#downstream ??= facts.downstreamJobs();
    for (let looked = 0; looked < jobsMax && found.size < lastingMax; looked++) {
      const next = this.#downstream.next();
      if (next.done === true) {
        this.#downstream = undefined;
        return;
      }
      const { appId, name: job } = next.value;
      const error = facts.dependencyProblem(appId, job);
      if (!error) {
        this.#stuckSinceMs.delete(next.value);
        continue;
      }
      const sinceMs = this.#stuckSinceMs.get(next.value) ?? monoMs;
      this.#stuckSinceMs.set(next.value, sinceMs);
      const app = nameOf(appId);
      const rule = rules.find('skipped', app, job);
      if (rule === undefined) continue;
      const alarm = this.#alarm('skipped', `after/${appId}/${job}`, rule, app, Math.floor(wallMs));
      found.set(alarm.key!, { alarm: { ...alarm, job, appId, error }, isDue: monoMs - sinceMs >= stuckMs });
    }
  }

  #findBadWorkers({ facts, nameOf }: ShardView, rules: AlarmRules, found: Map<string, Found>): void {
    for (const { appId, worker, processor, error, errorRun, sinceMs, lastedMs } of facts.heldBackWorkers()) {
      const app = nameOf(appId);
      const rule = rules.find('badWorker', app);
      if (rule === undefined) continue;
      const alarm = this.#alarm('badWorker', JSON.stringify([appId, worker, processor]), rule, app, sinceMs);
      const limit = rule.limits.badWorker!;
      found.set(alarm.key!, {
        alarm: { ...alarm, worker, processor, error, errorRun, limit },
        isDue: lastedMs >= limit,
      });
    }
  }

  /** Only an app's home shard checks its processors, with the figures of all its shards. */
  #findFailing(
    { facts, nameOf, guests, extras = new Map<number, AppShards>() }: ShardView,
    rules: AlarmRules,
    found: Map<string, Found>,
    lasting: ReadonlyMap<string, LastingAlarm>,
    wallMs: number,
    monoMs: number,
  ): void {
    const candidates = [...facts.failedProcessors()].filter(({ appId }) => !guests?.has(appId));
    for (const [id, shards] of extras) {
      for (const extra of shards.values()) {
        for (const each of extra?.failedProcessors() ?? []) if (each.appId === id) candidates.push(each);
      }
    }
    for (const [key, { alarm }] of lasting) {
      if (key.startsWith('failing/')) candidates.push({ appId: alarm.appId, name: alarm.processor });
    }
    const failing = new Map<string, number>();
    for (const { appId, name: processor } of candidates) {
      const app = nameOf(appId);
      const rule = rules.find('failing', app);
      if (rule === undefined) continue;
      const limit = rule.limits.failing!;
      const shards = new Map([[this.#shard, facts], ...(extras.get(appId) ?? [])]);
      const check = { shards, appId, processor, percent: limit, logMs: facts.logMs };
      const alarm = this.#alarm('failing', `${appId}/${processor}`, rule, app, Math.floor(wallMs));
      const active = lasting.get(alarm.key!)?.alarm;
      if (active !== undefined) {
        if (!hasRecovered(check, active)) found.set(active.key, { alarm: active, isDue: true });
        continue;
      }
      const failure = latestFailure(check);
      if (failure === undefined) continue;
      const firstMs = this.#failingSinceMs.get(alarm.key!) ?? monoMs;
      failing.set(alarm.key!, firstMs);
      const sinceMs = Math.floor(wallMs - (monoMs - firstMs));
      found.set(alarm.key!, {
        alarm: { ...alarm, appId, processor, sinceMs, ...failure, limit },
        isDue: monoMs - firstMs >= failingMs,
      });
    }
    this.#failingSinceMs = failing;
  }

  #findPauses(
    { facts, nameOf, guests }: ShardView,
    rules: AlarmRules,
    found: Map<string, Found>,
    lasting: ReadonlyMap<string, LastingAlarm>,
    wallMs: number,
  ): void {
    for (const { appId, processor, sinceMs: beganMs } of facts.pauses()) {
      const app = nameOf(appId);
      const rule = guests?.has(appId) ? undefined : rules.find('paused', app);
      if (rule === undefined) continue;
      const subject = `${appId}/${processor}`;
      const sinceMs = beganMs ?? lasting.get(`paused/${subject}`)?.alarm.sinceMs ?? Math.floor(this.#startedMs);
      const limit = rule.limits.paused!;
      if (wallMs - sinceMs < limit) continue;
      const alarm = { ...this.#alarm('paused', subject, rule, app, sinceMs), processor, limit };
      found.set(alarm.key!, { alarm, isDue: true });
    }
  }

  #findQueues(
    { facts, nameOf, elsewhere = [], guests }: ShardView,
    rules: AlarmRules,
    found: Map<string, Found>,
    wallMs: number,
    monoMs: number,
  ): void {
    const unserved = new Map<string, Unserved>();
    const apps = new Map<number, { ready: number; length: number; oldestDueMs: number }>();
    const queues = [...facts.queues()];
    for (const { appId, ready, oldestDueMs, quietUntilMs = 0 } of [...queues, ...elsewhere]) {
      if (guests?.has(appId)) continue;
      const app = apps.get(appId);
      const length = wallMs < quietUntilMs ? 0 : ready;
      if (app === undefined) apps.set(appId, { ready, length, oldestDueMs });
      else {
        app.ready += ready;
        app.length += length;
        app.oldestDueMs = Math.min(app.oldestDueMs, oldestDueMs);
      }
    }
    for (const { appId, processor, ready, oldestDueMs, hasWorker } of queues) {
      const name = nameOf(appId);
      const rule = hasWorker ? undefined : rules.find('noWorker', name);
      if (rule === undefined) continue;
      const alarm = this.#alarm('noWorker', `${appId}/${processor}`, rule, name, oldestDueMs);
      const limit = rule.limits.noWorker!;
      const cancelled = facts.cancelledIn(appId);
      const start = this.#unserved.get(alarm.key!) ?? { sinceMs: monoMs, cancelled };
      unserved.set(alarm.key!, start);
      // If all waiting runs are young, a worker took the older ones between two checks, unless they were cancelled.
      const isStarved = wallMs - oldestDueMs >= limit || oldestDueMs > wallMs || cancelled > start.cancelled;
      const isDue = monoMs - start.sinceMs >= limit && isStarved;
      // A processor can have several queues, for example a separate one for runs whose arguments are artifacts. Raise
      // one alarm for all of them.
      const other = found.get(alarm.key!);
      const first = other?.isDue === true ? other : { alarm, isDue };
      found.set(alarm.key!, {
        ...first,
        alarm: { ...first.alarm, processor, ready: ready + (other?.alarm.ready ?? 0), limit },
      });
    }
    this.#unserved = unserved;
    const ahead = new Map<number, number>();
    for (const [appId, { ready, length, oldestDueMs }] of apps) {
      const name = nameOf(appId);
      if (oldestDueMs > wallMs) ahead.set(appId, this.#aheadSinceMs.get(appId) ?? monoMs);
      for (const [kind, value] of [
        ['queueLength', length],
        ['queueAge', Math.max(wallMs - oldestDueMs, monoMs - (ahead.get(appId) ?? monoMs))],
      ] as const) {
        const rule = rules.find(kind, name);
        const limit = rule?.limits[kind] ?? 0;
        if (rule === undefined || value <= limit) continue;
        const alarm = this.#alarm(kind, `${appId}`, rule, name, oldestDueMs);
        found.set(alarm.key!, { alarm: { ...alarm, ready, limit }, isDue: true });
      }
    }
    this.#aheadSinceMs = ahead;
  }

  #alarm(kind: AlarmKind, subject: string, { receivers }: AlarmRule, app: string, sinceMs: number): NewAlarm {
    return { shard: this.#shard, key: `${kind}/${subject}`, kind, app, sinceMs, receivers: [...receivers] };
  }
}

const refusedKey = (appId: number): string => `refused/${appId}`;

/** deadlock-watch.ts begins and ends these. In old data, their kind can be `dead`. */
export const isDeadlockAlarm = ({ key }: NewAlarm): boolean => key!.startsWith('deadlock/');

/** Goes by the key, because in old data the kind of these alarms can be `dead`. */
function mayFlap({ key }: taskd.Alarm): boolean {
  return /^(?:noWorker|badWorker|queueLength|queueAge|failing|paused)\//.test(key);
}

function aboutRun(fact: RunFact | IncompleteUndoFact): NewAlarm {
  const { run, job, processor } = fact;
  return { run, job, processor, ...('token' in fact && { token: fact.token }) };
}
