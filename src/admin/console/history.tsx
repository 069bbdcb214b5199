import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { replayRun } from './actions.js';
import { csvText, ExportButton } from './export.js';
import type { Run } from './generated/api.js';
import { type HistoryQuery, searchHistory } from './history-search.js';
import { ActionButton, Answer, List, Pages } from './list.js';
import { useLoaded } from './loading.js';
import { notify } from './notices.js';
import { count } from './quantities.js';
import { linkTo, type Place, refine } from './router.js';
import { RunLink } from './run-link.js';
import { deadStates, finalStates } from './run-states.js';
import { lastError, ofWhat, State, Took } from './runs.js';
import { type TextKey, text } from './texts.js';
import { ShortTime } from './times.js';

const rowsMax = 50;
const exportedMax = 10_000;
const retryMs = 3_000;
const hourMs = 3_600_000;
const periodsMs = new Map<TextKey, number>([
  ['lastHour', hourMs],
  ['lastDay', 24 * hourMs],
  ['lastWeek', 7 * 24 * hourMs],
]);

export const recentFailuresLink: string = linkTo(['history'], { state: 'failed', period: 'lastDay' });

/** Converts the URL's filters to API parameters. In the URL, `since` and `until` are in the browser's time zone. */
function queryOf({ query }: Place): HistoryQuery {
  const { app, job, worker, text, state, period, since, until } = query;
  const periodMs = periodsMs.get(period as TextKey);
  const instant = (at: string | number | undefined): string | undefined => (at ? new Date(at).toJSON() : undefined);
  return {
    ...{ app, job, worker, text },
    state: state === 'failed' ? deadStates.join(',') : state,
    since: instant(periodMs === undefined ? since : Date.now() - periodMs),
    until: instant(until),
  };
}

async function exported(place: Place, signal: AbortSignal): Promise<string> {
  const fields = ['id', 'app', 'job', 'processor', 'state', 'attempt', 'worker', 'started', 'ended', 'error'] as const;
  const { runs, next } = await searchHistory(queryOf(place), exportedMax, signal);
  if (next !== null) notify(text('exportCut', count(exportedMax)));
  return csvText([fields, ...runs.map((run) => fields.map((name) => run[name]))]);
}

/** Searches the ended runs of all apps. It doesn't refresh by itself, because a search may read the whole history. */
export function History({ place }: { place: Place }): VNode {
  const [round, setRound] = useState(0);
  return (
    <>
      <header class="title">
        <h1>{text('history')}</h1>
        <span class="gap" />
        <button type="button" onClick={() => setRound(round + 1)}>
          {text('refresh')}
        </button>
        <ExportButton title="exportCsv" file="history.csv" load={(signal) => exported(place, signal)} />
      </header>
      <Filters place={place} />
      <Results key={JSON.stringify([round, place.query])} place={place} />
    </>
  );
}

function Filters({ place: { parts, query } }: { place: Place }): VNode {
  const change = (values: HistoryQuery): void => refine(parts, { ...query, from: undefined, ...values });
  const field = (name: string, title: TextKey): VNode => (
    <input
      type="search"
      name={name}
      placeholder={text(title)}
      aria-label={text(title)}
      value={query[name] ?? ''}
      onInput={(event) => change({ [name]: event.currentTarget.value })}
    />
  );
  const { state = '', period = '' } = query;
  return (
    <search class="filters">
      {field('text', 'searchText')}
      <select
        aria-label={text('state')}
        value={state}
        onChange={(event) => change({ state: event.currentTarget.value })}
      >
        <option value="">{text('anyState')}</option>
        <option value="failed">{text('failedStates')}</option>
        {finalStates.map((name) => (
          <option key={name} value={name}>
            {text(name)}
          </option>
        ))}
      </select>
      <select
        aria-label={text('period')}
        value={period}
        onChange={(event) => change({ period: event.currentTarget.value, since: undefined, until: undefined })}
      >
        <option value="">{text('anyTime')}</option>
        {[...periodsMs.keys(), 'between' as const].map((name) => (
          <option key={name} value={name}>
            {text(name)}
          </option>
        ))}
      </select>
      {period === 'between' &&
        (['since', 'until'] as const).map((name) => (
          <input
            key={name}
            type="datetime-local"
            aria-label={text(name)}
            value={query[name] ?? ''}
            onChange={(event) => change({ [name]: event.currentTarget.value })}
          />
        ))}
      {field('app', 'app')}
      {field('job', 'job')}
      {field('worker', 'worker')}
    </search>
  );
}

function Results({ place }: { place: Place }): VNode {
  const [found, setFound] = useState<readonly Run[]>();
  const loaded = useLoaded(
    '',
    retryMs,
    (signal) => searchHistory({ ...queryOf(place), before: place.query['from'] }, rowsMax, signal, setFound),
    () => true,
  );
  const isSearching = loaded.value === undefined;
  return (
    <Answer
      of={{ ...loaded, value: loaded.value?.runs ?? found }}
      show={(runs) => (
        <>
          {(runs.length > 0 || !isSearching) && <EndedRuns runs={runs} onChanged={loaded.reload} />}
          {isSearching && !loaded.error && <p class="empty">{text('searching')}</p>}
          <Pages place={place} next={loaded.value?.next ?? null} />
        </>
      )}
    />
  );
}

function EndedRuns({ runs, onChanged }: { runs: readonly Run[]; onChanged: () => void }): VNode {
  return (
    <List
      rows={runs}
      nameOf={({ id }) => id}
      empty="noMatches"
      actions={[replayRun]}
      onChanged={onChanged}
      columns={[
        { title: 'run', cell: ({ id }) => <RunLink id={id} /> },
        { title: 'state', cell: (run) => <State of={run} /> },
        { title: 'app', cell: ({ app }) => app },
        ofWhat,
        { title: 'ended', cell: ({ ended }) => ended && <ShortTime at={ended} /> },
        { title: 'took', cell: (run) => <Took of={run} /> },
        { title: 'worker', cell: ({ worker }) => worker },
        lastError,
      ]}
      buttons={(run) => <ActionButton action={replayRun} row={run} name={run.id} onDone={onChanged} />}
    />
  );
}
