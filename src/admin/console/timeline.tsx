import type { ComponentChildren, VNode } from 'preact';
import { useRef, useState } from 'preact/hooks';
import { endRun } from './actions.js';
import { ApiError, get, pathOf, send } from './api.js';
import type { Run, Timeline, TimelineStep } from './generated/api.js';
import { ActionButton, Answer, type Column, List } from './list.js';
import { useLoaded } from './loading.js';
import { attempt } from './notices.js';
import { firstLine, plainText } from './plain-text.js';
import { count } from './quantities.js';
import { may } from './rights.js';
import { goIfStillHere } from './router.js';
import { RunLink } from './run-link.js';
import { isDead, isOver } from './run-states.js';
import { State } from './runs.js';
import { SignalDialog } from './signal-dialog.js';
import { type TextKey, text } from './texts.js';
import { type Row, timelineRows } from './timeline-rows.js';
import { Ago, ShortTime, shownDuration } from './times.js';

const refreshMs = 2_000;
/** Each refresh reads all steps, so the pause between two grows by this much for each step. */
const pauseMsPerStep = 2;
const rowsMax = 50;

const noTimeline: Timeline = { steps: [], inbox: [], attempts: [] };

/** An ended run that is only in the history has no stored timeline. */
async function loadTimeline(path: string, signal: AbortSignal): Promise<Timeline> {
  try {
    return await get<Timeline>(path, signal);
  } catch (error) {
    if (error instanceof ApiError && error.status === 404) return noTimeline;
    throw error;
  }
}

/** What has happened in a run, with the actions on its steps. `onChanged` reloads the run. */
export function RunTimeline({ run, onChanged }: { run: Run; onChanged: () => void }): VNode {
  const path = pathOf(['runs', run.id, 'timeline']);
  const [isSignalling, setSignalling] = useState(false);
  const stepCount = useRef(0);
  const pauseMs = Math.floor((stepCount.current * pauseMsPerStep) / refreshMs) * refreshMs;
  const loaded = useLoaded(
    // A run with many steps can change its state more often than they can be read.
    `${path} ${pauseMs === 0 ? run.state : isOver(run)}`,
    refreshMs + pauseMs,
    (signal) => loadTimeline(path, signal),
    () => isOver(run),
  );
  const { steps } = loaded.value ?? noTimeline;
  stepCount.current = steps.length;
  const awaited = steps.flatMap(({ kind, state, name }) => (kind === 'waitFor' && state === 'waiting' ? [name] : []));
  const reload = (): void => {
    onChanged();
    loaded.reload();
  };
  return (
    <section class="timeline" aria-label={text('timeline')}>
      <header class="subtitle">
        <h2>{text('timeline')}</h2>
        <span class="gap" />
        {steps.length > 0 && <ActionButton action={endRun} row={run} name={run.id} onDone={reload} />}
        {(!isOver(run) || (isDead(run) && steps.length > 0)) && may('submit', run.app) && (
          <button type="button" onClick={() => setSignalling(true)}>
            {text('sendSignal')}
          </button>
        )}
      </header>
      <Answer of={loaded} show={(timeline) => <Rows run={run} rows={timelineRows(run, timeline)} />} />
      {isSignalling && (
        <SignalDialog id={run.id} names={[...new Set(awaited)]} onSent={reload} onClose={() => setSignalling(false)} />
      )}
    </section>
  );
}

/** One page of the rows that match the filter. */
function Rows({ run, rows }: { run: Run; rows: readonly Row[] }): VNode {
  const [filter, setFilter] = useState('');
  const [wantedPage, setPage] = useState(0);
  const go = goIfStillHere();
  const wanted = filter.trim().toLowerCase();
  const matching = wanted === '' ? rows : rows.filter((row) => searchText(row).includes(wanted));
  const lastPage = Math.max(0, Math.ceil(matching.length / rowsMax) - 1);
  const page = Math.min(wantedPage, lastPage);
  const shown = matching.slice(page * rowsMax, (page + 1) * rowsMax);
  const replay = async ({ name }: TimelineStep): Promise<void> => {
    if (!confirm(text('replayFromSure', plainText(name)))) return;
    const made = await attempt(() =>
      send<{ id: string }>('POST', pathOf(['runs', run.id, 'replay']), { fromStep: name }),
    );
    if (made !== undefined) go(['runs', made.id]);
  };
  const buttons = (row: Row): ComponentChildren =>
    row.kind === 'step' && (
      <button type="button" onClick={() => replay(row.step)}>
        {text('replayFrom')}
      </button>
    );
  const turn = (title: TextKey, to: number): VNode => (
    <button type="button" disabled={to === page || to < 0 || to > lastPage} onClick={() => setPage(to)}>
      {text(title)}
    </button>
  );
  return (
    <>
      {(rows.length > rowsMax || filter !== '') && (
        <div class="filters">
          <input
            type="search"
            placeholder={text('filterSteps')}
            aria-label={text('filterSteps')}
            value={filter}
            onInput={(event) => {
              setFilter(event.currentTarget.value);
              setPage(0);
            }}
          />
          <span class="gap" />
          {shown.length > 0 && (
            <span class="quiet">
              {text('rowsOf', count(page * rowsMax + 1), count(page * rowsMax + shown.length), count(matching.length))}
            </span>
          )}
          {turn('firstPage', 0)}
          {turn('previousPage', page - 1)}
          {turn('nextPage', page + 1)}
          {turn('lastPage', lastPage)}
        </div>
      )}
      <List
        key={page}
        rows={shown}
        nameOf={({ id }) => id}
        empty="none"
        columns={columnsOf(run, shown)}
        {...(isDead(run) && may('submit', run.app) && rows.some(({ kind }) => kind === 'step') ? { buttons } : {})}
      />
    </>
  );
}

const stepStates: Readonly<Record<TimelineStep['state'], readonly [TextKey, colour: string]>> = {
  waiting: ['waiting', 'waiting'],
  succeeded: ['succeeded', 'good'],
  failed: ['failedStates', 'dead'],
  'timed-out': ['timedOut', ''],
  cancelled: ['cancelled', ''],
};

/** The state of a step or of a past attempt. */
function stateOf(row: Row): readonly [TextKey, colour: string] | undefined {
  if (row.kind === 'step') return stepStates[row.step.state];
  if (row.kind === 'attempt') return row.past && [row.past.isLost ? 'lostWorker' : 'failedStates', 'dead'];
  return row.kind === 'inbox' || row.endMs === undefined ? stepStates.waiting : undefined;
}

function titleOf(row: Row): string {
  if (row.kind === 'step') return plainText(row.step.name);
  if (row.kind === 'inbox') return plainText(row.name);
  return row.kind === 'attempt' ? `${text('attempt')} ${row.attempt}` : text(row.kind);
}

function searchText(row: Row): string {
  const state = stateOf(row);
  return `${titleOf(row)} ${state === undefined ? '' : text(state[0])}`.toLowerCase();
}

/** The bars of `rows` share a scale, which reaches from the first start to the last end. */
function columnsOf(run: Run, rows: readonly Row[]): Column<Row>[] {
  const nowMs = Date.now();
  const endOf = ({ startMs, endMs }: Row): number => Math.max(startMs, endMs ?? nowMs);
  const fromMs = rows[0]?.startMs ?? 0;
  const spanMs = Math.max(1, ...rows.map((row) => endOf(row) - fromMs));
  const share = (ms: number): string => `${(100 * ms) / spanMs}%`;
  return [
    { title: 'event', cell: (row) => <Title of={row} /> },
    {
      title: 'state',
      cell: (row) => {
        const isCurrent = row.kind === 'attempt' && row.past === undefined;
        if (isCurrent && run.state !== 'SCHEDULED') return <State of={run} />;
        const state = isCurrent ? stepStates.waiting : stateOf(row);
        if (state === undefined) return null;
        return <span class={`state ${state[1]}`}>{text(state[0])}</span>;
      },
    },
    { title: 'started', cell: ({ startMs }) => <ShortTime at={new Date(startMs).toISOString()} /> },
    {
      title: 'took',
      cell: (row) => (
        <span class="span">
          <span class="id">{row.kind === 'inbox' ? '–' : shownDuration(endOf(row) - row.startMs)}</span>
          <span class="track">
            <span
              class={`bar ${stateOf(row)?.[1] ?? (row.kind === 'attempt' ? 'running' : '')}`}
              style={{ '--start': share(row.startMs - fromMs), '--length': share(endOf(row) - row.startMs) }}
            />
          </span>
        </span>
      ),
    },
    { title: 'details', cell: (row) => <Outcome of={row} /> },
  ];
}

function Title({ of: row }: { of: Row }): VNode {
  if (row.kind !== 'step' && row.kind !== 'inbox') return <strong>{titleOf(row)}</strong>;
  return (
    <span class="inner">
      <span>{titleOf(row)}</span> <code class="quiet">{row.kind === 'step' ? row.step.kind : 'signal'}</code>
    </span>
  );
}

function Outcome({ of: row }: { of: Row }): VNode | null {
  if (row.kind === 'inbox') return <span class="cut">{text('inInbox')}</span>;
  if (row.kind === 'attempt') return row.past ? <span class="cut">{firstLine(row.past.error)}</span> : null;
  if (row.kind !== 'step') {
    return row.endMs === undefined && row.dueMs !== undefined ? <Due at={new Date(row.dueMs).toISOString()} /> : null;
  }
  const { child, tries = 0, due, outcome } = row.step;
  return (
    <>
      {child && (
        <div>
          <span>{plainText(child.processor)}</span> {child.id !== null && <RunLink id={child.id} />}
        </div>
      )}
      {tries > 1 && <div>{text('tries', tries)}</div>}
      {due !== null && row.endMs === undefined && <Due at={due} />}
      {outcome !== '' && <span class="cut">{plainText(outcome)}</span>}
    </>
  );
}

function Due({ at }: { at: string }): VNode {
  return (
    <div>
      {text('due')} <Ago at={at} />
    </div>
  );
}
