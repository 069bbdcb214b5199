/** Makes one list of what the servers have said. Each cause gets one entry. */
import { alarmReason } from '../../model/alarm-reason.js';
import { type Problem, type ProblemKind, problemKinds, worded } from '../../model/problem.js';
import type { Alarm } from '../jobs/alarms.js';
import type { ProcessorStats } from '../jobs/app-processors.js';
import { type ExhaustedBudget, problemsOfApp } from './processor-problems.js';

const runsMax = 100;

export interface Findings {
  /** What needs no further judgement. But a `noWorker` only says that a task without workers has a schedule. */
  readonly problems: readonly Problem[];
  readonly processors: readonly ProcessorStats[];
  readonly budgets: readonly ExhaustedBudget[];
  /** The latest errors of processors. */
  readonly errors: readonly { readonly app: string; readonly processor: string; readonly error: string }[];
  /** Newest first. */
  readonly alarms: readonly Alarm[];
}

/** Most urgent first. The order doesn't depend on numbers or times, so entries stay in place. */
export function problemsOf({ problems, processors, budgets, errors, alarms }: Findings): Problem[] {
  const [processorsOf, budgetsOf] = [Map.groupBy(processors, ({ app }) => app), Map.groupBy(budgets, ({ app }) => app)];
  const errorOf = new Map(errors.map(({ app, processor, error }) => [keyOf(app, processor), error]));
  const isOrphan = ({ kind }: Problem): boolean => kind === 'noWorker';
  const orphans = new Set(problems.filter(isOrphan).map(({ app, job }) => keyOf(app, job)));
  const ofApps = [...new Set([...processorsOf.keys(), ...budgetsOf.keys()])]
    .flatMap((app) => problemsOfApp(app, processorsOf.get(app) ?? [], budgetsOf.get(app) ?? []))
    .map((problem) => {
      const { app = '', processor: job = '' } = problem;
      if (isOrphan(problem) && orphans.has(keyOf(app, job)))
        return { ...problem, job, ...worded({ code: 'unservedJob', app, job }) };
      const error = problem.kind === 'failing' && errorOf.get(keyOf(problem.app, problem.processor));
      return error ? { ...problem, error } : problem;
    });
  const found = [...problems.filter((problem) => !isOrphan(problem)), ...ofApps];
  const told = new Set(found.flatMap(alarmsToldBy));
  const untold = alarms.filter((alarm) => !namesOf(alarm).some((name) => told.has(name)));
  const alike = Map.groupBy(untold, (alarm) => keyOf(alarm.kind, alarm.app, subjectOf(alarm), alarm.server));
  return [...found, ...Array.from(alike.values(), problemOfAlarms)]
    .map((problem) => ({
      problem,
      rank: problemKinds.indexOf(problem.kind),
      name: keyOf(problem.app, subjectOf(problem)),
    }))
    .sort((a, b) => a.rank - b.rank || Number(a.name > b.name) - Number(a.name < b.name))
    .map(({ problem }) => problem);
}

const keyOf = (...parts: (string | undefined)[]): string => parts.map((part) => part ?? '').join('\0');

function subjectOf({ job, processor, calendar, group, topic }: Problem | Alarm): string {
  return group ? keyOf(group, topic) : job ? keyOf('job', job) : calendar || processor || '';
}

/** The alarms that would only repeat a problem, as `namesOf` names them. */
function alarmsToldBy(problem: Problem): string[] {
  const { kind, app, backlog } = problem;
  const subject = subjectOf(problem);
  return [
    keyOf(kind, app, kind === 'noWorker' ? problem.processor : subject),
    ...(kind === 'failing' || kind === 'lastRunDead' ? [keyOf('dead', app, subject)] : []),
    ...(backlog ? [keyOf('queueLength', app, ''), keyOf('queueAge', app, '')] : []),
  ];
}

/** An alarm is told by a problem about its own subject, or about its processor. One problem has all pauses of an app. */
function namesOf(alarm: Alarm): string[] {
  const { app, processor, error } = alarm;
  const kind = alarm.kind === 'skipped' && error !== '' ? 'cannotFire' : alarm.kind;
  return [keyOf(kind, app, subjectOf(alarm)), keyOf(kind, app, kind === 'paused' ? '' : processor)];
}

function problemOfAlarms(alarms: readonly Alarm[]): Problem {
  const newest = alarms[0]!;
  const { kind, app, job, processor, calendar, group, topic, worker, server, sinceMs, error, text } = newest;
  const runs = alarms.flatMap(({ run }) => run || []).slice(0, runsMax);
  return {
    kind: kind as ProblemKind,
    ...withoutEmpty({ app, job, processor, calendar, group, topic, worker, server, sinceMs, error }),
    ...(runs.length > 0 && { runs }),
    ...worded(alarmReason(newest)),
    ...(text && { text }),
    ...(alarms.length > 1 && { alarms: alarms.length }),
  };
}

/** Leaves out the fields that are empty or 0. */
export function withoutEmpty<T extends object>(fields: T): { [Name in keyof T]?: NonNullable<T[Name]> } {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value)) as never;
}
