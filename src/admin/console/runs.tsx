import type { VNode } from 'preact';
import { cancelRun, purgeRun, replayRun } from './actions.js';
import { get, pathOf } from './api.js';
import { BulkButton, type BulkFields } from './bulk-dialog.js';
import type { Run, RunPage } from './generated/api.js';
import { ActionButton, Answer, type Column, List, Pages } from './list.js';
import { useLoaded } from './loading.js';
import { firstLine } from './plain-text.js';
import { go, linkTo, type Place } from './router.js';
import { RunLink } from './run-link.js';
import { activeStates, deadStates, runStates, waitingStates } from './run-states.js';
import { reasonText, type TextKey, text } from './texts.js';
import { Ago, shownDuration } from './times.js';

const refreshMs = 3_000;

/** Named groups of states, used in the filter and in links. */
const groups: Readonly<Partial<Record<TextKey, readonly string[]>>> = {
  waiting: waitingStates,
  running: activeStates,
  dead: deadStates,
};

/** Returns the initial action and state for the bulk dialog, based on the list's state filter. */
function bulkFields(state: string): BulkFields {
  if (state === 'dead') return { action: 'replay' };
  if (deadStates.some((each) => each === state)) return { action: 'replay', state };
  if (state === 'running') return { action: 'cancel', state: 'RUNNING' };
  const canCancel = ['waiting', 'RUNNING', ...waitingStates].includes(state);
  return { action: 'cancel', state: canCancel ? state : '' };
}

/** Lists the runs of an app, newest first. If `job` is given, lists only that job's runs. */
export function Runs({ app, place, job }: { app: string; place: Place; job?: string }): VNode {
  const { state = '', from, failure } = place.query;
  const ofJob = job ?? place.query['job'];
  const path = pathOf(['apps', app, 'runs'], {
    state: groups[state as TextKey]?.join(',') ?? state,
    job: ofJob,
    failure,
    before: from,
  });
  const loaded = useLoaded(path, refreshMs, (signal) => get<RunPage>(path, signal));
  const filterBy = (change: Record<string, string>): void => {
    go(place.parts, { ...place.query, from: undefined, failure: undefined, ...change });
  };
  return (
    <>
      <div class="filters">
        <select
          aria-label={text('state')}
          value={state}
          onChange={(event) => filterBy({ state: event.currentTarget.value })}
        >
          <option value="">{text('anyState')}</option>
          {Object.keys(groups).map((name) => (
            <option key={name} value={name}>
              {text(name as TextKey)}
            </option>
          ))}
          {runStates.map((name) => (
            <option key={name} value={name}>
              {text(name)}
            </option>
          ))}
        </select>
        {job === undefined && (
          <input
            type="search"
            placeholder={text('filterJob')}
            aria-label={text('filterJob')}
            value={ofJob ?? ''}
            onChange={(event) => filterBy({ job: event.currentTarget.value })}
          />
        )}
        <BulkButton
          app={app}
          kind="runs"
          initial={{ ...bulkFields(state), job: ofJob ?? '', failure: failure ?? '' }}
          onChanged={loaded.reload}
        />
        <span class="gap" />
        <a href={linkTo(['history'], { app, job: ofJob })}>{text('olderRuns')}</a>
      </div>
      {failure && (
        <p class="why">
          {text('oneFailure')} <a href={linkTo(['failures'], { app })}>{text('allFailures')}</a>
        </p>
      )}
      <Answer
        of={loaded}
        show={({ runs, next }) => (
          <>
            <List
              rows={runs}
              nameOf={({ id }) => id}
              empty="noRuns"
              actions={[cancelRun, replayRun, purgeRun]}
              onChanged={loaded.reload}
              columns={[
                { title: 'run', cell: ({ id }) => <RunLink id={id} /> },
                { title: 'state', cell: (run) => <State of={run} /> },
                ...(job === undefined ? [ofWhat] : []),
                { title: 'due', cell: ({ due }) => <Ago at={due} /> },
                { title: 'took', cell: (run) => <Took of={run} /> },
                { title: 'worker', cell: ({ worker }) => worker ?? <span class="quiet">–</span> },
                ...(state === 'dead' ? [] : [why]),
                lastError,
              ]}
              buttons={(run) => (
                <>
                  <ActionButton action={cancelRun} row={run} name={run.id} onDone={loaded.reload} />
                  <ActionButton action={replayRun} row={run} name={run.id} onDone={loaded.reload} />
                </>
              )}
            />
            <Pages place={place} next={next} />
          </>
        )}
      />
    </>
  );
}

const why: Column<Run> = {
  title: 'why',
  cell: ({ waitsFor, waitReason }) => waitsFor && <span class="cut">{reasonText(waitReason, waitsFor)}</span>,
};

export const lastError: Column<Run> = {
  title: 'error',
  cell: ({ error }) => error && <span class="cut">{firstLine(error)}</span>,
};

export const ofWhat: Column<Pick<Run, 'app' | 'job' | 'processor'>> = {
  title: 'job',
  cell: ({ app, job, processor }) =>
    job === null ? <span class="quiet">{processor}</span> : <a href={linkTo(['apps', app, 'jobs', job])}>{job}</a>,
};

const colours: Readonly<Partial<Record<string, string>>> = {
  ...{ SUCCEEDED: 'good', DEAD: 'dead', TIMED_OUT: 'dead', REFUSED: 'dead' },
  ...{ RUNNING: 'running', CANCELLING: 'running', RETRY_WAIT: 'waiting', READY: 'waiting' },
};

export function State({ of: { state } }: { of: Pick<Run, 'state'> }): VNode {
  return <span class={`state ${colours[state] ?? ''}`}>{text(state)}</span>;
}

/** Shows the time from the start of the latest attempt to the end of the run, or until now while it is running. */
export function Took({ of: { state, started, ended } }: { of: Run }): VNode {
  if (started === null || (ended === null && !activeStates.some((each) => each === state)))
    return <span class="quiet">–</span>;
  const ms = (ended === null ? Date.now() : Date.parse(ended)) - Date.parse(started);
  return <span>{shownDuration(Math.max(0, ms))}</span>;
}
