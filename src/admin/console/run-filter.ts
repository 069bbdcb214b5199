/** The filters of a list of runs, as they are in the page's address, and what they mean to the HTTP API. */
import type { BulkRunAction, Run, RunState } from './generated/api.js';
import { cancellableStates, deadStates, finalStates, runStates, stateGroups } from './run-states.js';

const hourMs = 3_600_000;
export const periodsMs: Readonly<Record<string, number>> = {
  lastHour: hourMs,
  lastDay: 24 * hourMs,
  lastWeek: 7 * 24 * hourMs,
};

/** An empty text stands for any value. */
export type RunFilter = Readonly<Record<TextFilter, string>> & {
  /** Each is `name=value`. */
  readonly label: readonly string[];
};

// biome-ignore format: a kind of filter in each line
const textFilters = [
  'app', 'job', 'processor', 'key', 'text', 'worker', 'parent',
  // A state or the name of a group of states, and the id of a group of failures.
  'state', 'failure',
  // A key of `periodsMs`, or 'between' for `since` and `until` in the browser's time zone.
  'period', 'since', 'until',
  // 'end' if the period is about the end of a run, and not its creation.
  'by',
] as const;
export type TextFilter = (typeof textFilters)[number];

export function filterOf(search: URLSearchParams, fixed: Partial<RunFilter>): RunFilter {
  const texts = Object.fromEntries(textFilters.map((name) => [name, search.get(name) ?? '']));
  const filter = { ...texts, label: search.getAll('label').filter(Boolean), ...fixed } as RunFilter;
  const hasTime = Boolean(filter.period || filter.since || filter.until);
  // Only an app has a list of dead letters.
  const state = filter.state === 'dead' && filter.app === '' ? 'failed' : filter.state;
  return { ...filter, state, period: filter.period || (hasTime ? 'between' : ''), by: hasTime ? filter.by : '' };
}

/** Splits `name=value`. Only the value may contain `=`. */
export function labelEntry(label: string): [name: string, value: string] {
  const [name = '', ...value] = label.split('=');
  return [name, value.join('=')];
}

export const labelTexts = (labels: Run['labels'] = {}): string[] =>
  Object.entries(labels).map(([name, value]) => `${name}=${value}`);

/**
 * The labels in a text that the user has typed. A comma separates two labels only if `name=` follows, because a value
 * may contain commas. One of the `known` labels stays as it is, and its value alone is enough if no other has it.
 */
export function typedLabels(typed: string, known: readonly string[]): string[] {
  if (known.includes(typed)) return [typed];
  const completed = known.filter((label) => labelEntry(label)[1] === typed.trim());
  if (completed.length === 1 && !typed.includes('=')) return completed;
  const entries = typed.split(/,(?=[^=,]+=)/).map(labelEntry);
  return entries.map(([name, value]) => `${name.trim()}=${value.trim()}`);
}

/** Adds labels to the filter. They replace those with the same names, because a run has one value for each name. */
export function withLabels(filter: RunFilter, labels: readonly string[]): Pick<RunFilter, 'label'> {
  const names = labels.map((label) => labelEntry(label)[0]);
  return { label: [...filter.label.filter((other) => !names.includes(labelEntry(other)[0])), ...new Set(labels)] };
}

/** An unknown state is kept, so that the server refuses it. */
export function statesOf({ state }: RunFilter): readonly RunState[] {
  if (state === '') return runStates;
  return Object.hasOwn(stateGroups, state)
    ? stateGroups[state as keyof typeof stateGroups]
    : [state.toUpperCase() as RunState];
}

/** A time that can't be read is kept, so that the server refuses it. */
export function timesOf({ period, since, until }: RunFilter, nowMs: number): Record<'since' | 'until', string> {
  const instant = (at: string): string => new Date(at).toJSON() ?? at;
  if (!Object.hasOwn(periodsMs, period)) return { since: instant(since), until: instant(until) };
  return { since: new Date(nowMs - periodsMs[period]!).toJSON(), until: '' };
}

/**
 * The list of the API that has the runs. The search knows all runs, but not which of them are still dead letters. Only
 * the history finds runs by their worker or by the time of their end.
 */
export function sourceOf({ app, state, failure, worker, by }: RunFilter): 'search' | 'deadLetters' | 'history' {
  if (app !== '' && (state === 'dead' || failure !== '')) return 'deadLetters';
  return worker !== '' || by === 'end' ? 'history' : 'search';
}

export const parentOf = (run: Run): string | undefined => run.part?.parent ?? run.caller;

/** Checks in the browser what the dead letters and the history can't check. */
export function matches(run: Run, filter: RunFilter, nowMs: number): boolean {
  const { since, until } = timesOf(filter, nowMs);
  const at = (filter.by === 'end' ? run.ended : run.created) ?? '';
  const values = { processor: run.processor, key: run.key, worker: run.worker, parent: parentOf(run) };
  const labels = labelTexts(run.labels);
  const texts = [run.id, run.job, run.processor, run.error];
  return (
    Object.entries(values).every(([name, value]) => ['', value].includes(filter[name as TextFilter])) &&
    filter.label.every((label) => labels.includes(label)) &&
    statesOf(filter).includes(run.state) &&
    at >= since &&
    (until === '' || at < until) &&
    (sourceOf(filter) === 'history' || texts.some((each) => each?.toLowerCase().includes(filter.text.toLowerCase())))
  );
}

export const endedStatesOf = (filter: RunFilter): RunState[] => common(statesOf(filter), finalStates);

const common = (a: readonly RunState[], b: readonly RunState[]): RunState[] => a.filter((state) => b.includes(state));

const actionStates = { cancel: cancellableStates, replay: deadStates, purge: deadStates, erase: runStates };

/** Why a bulk action can't be applied to a filter. Each is the key of a text. */
export type BulkRefusal = 'bulkCannotFilter' | 'bulkNoStates' | 'bulkEraseDead' | 'bulkEraseAll';

/** The request that selects the runs of `filter` to which `action` applies. It never selects a run that isn't listed. */
export function bulkBody(filter: RunFilter, action: BulkRunAction, nowMs: number): object | BulkRefusal {
  const { job, processor, key, failure, label } = filter;
  const labels = Object.fromEntries(label.map(labelEntry));
  const hasNameTwice = Object.keys(labels).length < new Set(label).size;
  if (filter.text || filter.worker || filter.parent || filter.by || hasNameTwice) return 'bulkCannotFilter';
  const isDeadLetters = sourceOf(filter) === 'deadLetters';
  const states = common(common(statesOf(filter), actionStates[action]), isDeadLetters ? deadStates : runStates);
  if (states.length === 0) return 'bulkNoStates';
  // By its states, an erasure would also hit the dead runs that were replayed or purged.
  if (action === 'erase' && isDeadLetters) return 'bulkEraseDead';
  const conditions = {
    ...Object.fromEntries(
      Object.entries({ job, processor, key, failure, ...timesOf(filter, nowMs) }).filter(([, value]) => value !== ''),
    ),
    ...(label.length > 0 && { labels }),
    ...(filter.state !== '' && { states }),
  };
  return action === 'erase' && Object.keys(conditions).length === 0 ? 'bulkEraseAll' : { action, ...conditions };
}
