import { inEnglish } from '../../../base/reason-sentences.js';
import type { Sliced } from '../../../base/sliced.js';
import { type AlarmKind, type AlarmRule, type AlarmRules, jobAlarmKinds } from '../../../model/alarm-rules.js';
import type { ProblemKind } from '../../../model/problem.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import { reasonMessage } from '../../../net/wire/reason-codec.js';
import type { AlarmFacts, IncompleteUndoFact, RefusalFact, RunFact } from '../core/queries/alarm-facts.js';
import { alarmKeyOf, type Finding } from '../core/queries/finding.js';
import { attentionMs } from '../core/tables/apps/incomplete-undos.js';
import { type AlarmContext, type ShardView, WaitTimes } from '../findings/scan.js';
import { scanFindings } from '../findings/shard-findings.js';
import { type AlarmTable, refreshMs } from './alarm-table.js';
import { FindingCheck, FindingTimes, isOfFinding } from './finding-check.js';

type Change = taskd.AlarmRecord.$Properties;
type NewAlarm = taskd.Alarm.$Properties;

/**
 * Maximum number of active `dead` alarms per shard. Further dead runs get no alarm of their own. Only their number is
 * reported, by rule and app.
 */
const deadMax = 500;
/** The same for `undoIncomplete`. */
const undoIncompleteMax = 100;
/** How long a job must be unable to fire before it gets an alarm. A deploy may create its upstream job a moment later. */
const stuckMs = 10_000;
/** An app has one alarm for all its refused runs. It ends when none has been refused for this long. */
const refusalsOverMs = 10 * 60_000;
/** How long to wait for a dead run's app to appear in the app list, which can lag behind the shard. */
const unknownAppMs = 60_000;

/** Records for taskd.alarms. Some new alarms still lack the error of their finding. */
export interface FindingChanges {
  readonly changes: Change[];
  readonly findings: ReadonlyMap<string, Finding>;
}

/**
 * Compares one shard with its alarms. The owner of the shard calls both checks regularly, and writes the resulting records
 * to taskd.alarms before it calls them again.
 */
export class AlarmWatch {
  readonly #shard: number;
  /** When the scheduler started. Wall clock. */
  readonly #startedMs: number;
  readonly #times = new FindingTimes();
  readonly #waits = new WaitTimes();
  /** For each finding `noWorker`: how many runs of its app had been cancelled when it was first seen. */
  #cancelled = new Map<string, number>();

  constructor(shard: number, startedMs: number) {
    this.#shard = shard;
    this.#startedMs = startedMs;
  }

  context(table: AlarmTable, rules: AlarmRules): AlarmContext {
    return { rules, active: table.lastingIn(this.#shard), waits: this.#waits };
  }

  *checkFindings(
    view: ShardView,
    table: AlarmTable,
    rules: AlarmRules,
    wallMs: number,
    monoMs: number,
  ): Sliced<FindingChanges> {
    const check = new FindingCheck(this.#shard, table.lastingIn(this.#shard), this.#times, wallMs, monoMs);
    const findings = new Map<string, Finding>();
    const cancelled = new Map<string, number>();
    const wants = (kind: ProblemKind): boolean => rules.has(alarmKindOf(kind));
    const scan = { wallMs, monoMs, alarms: this.context(table, rules), wants };
    const partial = yield* scanFindings(view, scan, (finding) => {
      const { kind, appId, sinceMs, lastedMs, isMild } = finding;
      // An incomplete undoing is announced run by run. A run that waits for a worker has the alarm `noWorker`.
      if (kind === 'undoIncomplete' || (kind === 'cannotFire' && 'wait' in finding.reason)) return;
      const app = view.nameOf(appId);
      const rule = rules.find(alarmKindOf(kind), app, kind === 'noWorker' ? '' : finding.job);
      if (rule === undefined) return;
      const key = alarmKeyOf(finding, app);
      let isDue = true;
      if (kind === 'noWorker') {
        const count = view.facts.cancelledIn(appId);
        cancelled.set(key, this.#cancelled.get(key) ?? count);
        // If all waiting runs are young, a worker took the older ones between two checks, unless they were cancelled.
        isDue = wallMs - sinceMs! >= rule.limits.noWorker! || sinceMs! > wallMs || count > cancelled.get(key)!;
      }
      const describe = (): NewAlarm => {
        findings.set(key, finding);
        return this.#about(finding, app);
      };
      const lastsMs = kind === 'cannotFire' ? stuckMs : undefined;
      check.see({ key, rule, sinceMs, lastedMs, isMild, isDue, lastsMs, describe });
    });
    this.#cancelled = cancelled;
    return {
      changes: check.changes(partial.map((kind) => (kind === 'cannotFire' ? 'skipped/after/' : kind))),
      findings,
    };
  }

  /** Begins and ends the alarms about single runs that have ended. */
  checkRuns(view: ShardView, table: AlarmTable, rules: AlarmRules, wallMs: number): Change[] {
    const changes: Change[] = [];
    for (const [key, { alarm, writtenMs }] of table.lastingIn(this.#shard)) {
      if (isOfFinding(key)) continue;
      const reason = isDeadlockAlarm(alarm) ? undefined : this.#endOf(alarm, view.facts, wallMs);
      if (reason !== undefined) changes.push({ ended: { shard: this.#shard, key, reason } });
      else if (wallMs - writtenMs > refreshMs) changes.push({ kept: alarm });
    }
    this.#findFailed(view, table, rules, changes, wallMs);
    return changes;
  }

  #about(finding: Finding, app: string): NewAlarm {
    const {
      kind,
      appId,
      job = '',
      processor = '',
      calendar = '',
      worker = '',
      reason,
      failure,
      limit,
      token,
    } = finding;
    // `alarmReason` words the other kinds from their figures.
    const hasReason =
      jobAlarmKinds.some((each) => each === kind) ||
      kind === 'undoFailing' ||
      (kind === 'failing' && job !== '') ||
      (kind === 'paused' && worker !== '');
    return {
      ...{ app, appId, job: kind === 'noWorker' ? '' : job, processor, calendar, worker },
      ...{ run: finding.runs?.[0] ?? null, token: token ?? 0, ready: finding.backlog?.ready ?? 0 },
      ...(limit !== undefined && { limit }),
      ...(failure && { errorRun: failure.run, errorShard: failure.shard ?? this.#shard }),
      error: kind === 'cannotFire' ? inEnglish(reason) : (finding.error ?? ''),
      ...(hasReason && { reason: reasonMessage(reason), text: inEnglish(reason) }),
    };
  }

  /** Returns why an alarm of the kind `dead`, `refused` or `undoIncomplete` ends, or undefined if it stays active. */
  #endOf({ key, kind, run, appId, sinceMs }: taskd.Alarm, facts: AlarmFacts, wallMs: number): string | undefined {
    // A clock that was set back must not prolong the alarm.
    if (key === refusedKey(appId))
      return Math.abs(wallMs - facts.refusedMs(appId)) < refusalsOverMs ? undefined : 'no further run was refused';
    const fate = facts.fateOf(run ?? 0);
    if (kind === 'dead') return fate === 'dead' ? undefined : fate;
    if (fate === 'replayed' || facts.isPurged(run ?? 0)) return fate;
    return Math.abs(wallMs - sinceMs) < attentionMs ? undefined : 'a day has passed';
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

  #alarm(kind: AlarmKind, subject: string, { receivers }: AlarmRule, app: string, sinceMs: number): NewAlarm {
    return { shard: this.#shard, key: `${kind}/${subject}`, kind, app, sinceMs, receivers: [...receivers] };
  }
}

const refusedKey = (appId: number): string => `refused/${appId}`;

/** deadlock-watch.ts begins and ends these. In old data, their kind can be `dead`. */
export const isDeadlockAlarm = ({ key }: NewAlarm): boolean => key!.startsWith('deadlock/');

/** A job that can't fire has the alarm `skipped`. No rule matches a kind without an alarm. */
const alarmKindOf = (kind: ProblemKind): AlarmKind => (kind === 'cannotFire' ? 'skipped' : (kind as AlarmKind));

function aboutRun(fact: RunFact | IncompleteUndoFact): NewAlarm {
  const { run, job, processor } = fact;
  return { run, job, processor, ...('token' in fact && { token: fact.token }) };
}
