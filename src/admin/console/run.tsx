import type { ComponentChildren, VNode } from 'preact';
import { useState } from 'preact/hooks';
import { cancelRun, purgeRun, retryNow } from './actions.js';
import { get, pathOf, send } from './api.js';
import type { Run } from './generated/api.js';
import { jsonText } from './json.js';
import { ActionButton, Answer } from './list.js';
import { useLoaded } from './loading.js';
import { attempt } from './notices.js';
import { Parts } from './parts.js';
import { plainText } from './plain-text.js';
import { size } from './quantities.js';
import { may } from './rights.js';
import { goIfStillHere, linkTo, type Place } from './router.js';
import { RunDialog } from './run-dialog.js';
import { RunLog } from './run-log.js';
import { isDead, isOver } from './run-states.js';
import { State, Took } from './runs.js';
import { reasonText, text } from './texts.js';
import { RunTimeline } from './timeline.js';
import { Instant } from './times.js';

const refreshMs = 1_000;

/** The page for one run. Polls every second until the run ends. */
export function RunPage({ id, place }: { id: string; place: Place }): VNode {
  const path = pathOf(['runs', id]);
  const loaded = useLoaded(path, refreshMs, (signal) => get<Run>(`${path}?truncate=true`, signal), isOver);
  return <Answer of={loaded} show={(run) => <Details of={run} place={place} reload={loaded.reload} />} />;
}

/**
 * True if "Run again" is available. It is unavailable in these cases:
 * - The run's arguments are no longer stored, were not loaded from their artifact, are truncated, or are not JSON.
 * - The run is a part of another run.
 * - The run has parts, but belongs to no job.
 */
function canRunAgain(run: Run): boolean {
  if ((run.warning ?? run.argumentsArtifact) !== undefined && run.arguments === null) return false;
  if (run.part !== undefined || (run.parts !== undefined && run.job === null)) return false;
  return run.argumentsBytes === undefined && (run.argumentsBase64 === undefined || run.arguments === null);
}

function Details({ of: run, place, reload }: { of: Run; place: Place; reload: () => void }): VNode {
  const [isAsking, setAsking] = useState(false);
  const go = goIfStillHere();
  const replay = async (): Promise<void> => {
    const made = await attempt(() => send<{ id: string }>('POST', pathOf(['runs', run.id, 'replay'])));
    if (made !== undefined) go(['runs', made.id]);
  };
  return (
    <>
      <nav class="trail">
        <a href={linkTo(['apps', run.app, 'runs'])}>{run.app}</a>
        {run.job !== null && <a href={linkTo(['apps', run.app, 'jobs', run.job])}>{run.job}</a>}
      </nav>
      <header class="title">
        <h1>
          {text('run')} {run.id}
        </h1>
        <State of={run} />
        <span class="gap" />
        <ActionButton action={retryNow} row={run} name={run.id} onDone={reload} />
        <ActionButton action={cancelRun} row={run} name={run.id} onDone={reload} />
        {isDead(run) && may('submit', run.app) && (
          <button type="button" class="main" onClick={replay}>
            {text('replay')}
          </button>
        )}
        <ActionButton action={purgeRun} row={run} name={run.id} onDone={reload} />
        {may('submit', run.app) && (
          <button type="button" disabled={!canRunAgain(run)} onClick={() => setAsking(true)}>
            {text('runAgain')}
          </button>
        )}
      </header>
      {run.waitsFor && (
        <p class="why">
          <strong>{text('why')}</strong> {reasonText(run.waitReason, run.waitsFor)}
        </p>
      )}
      {run.error && <Block title={text('error')} isError value={run.error} />}
      <dl>
        <dt>{text('processor')}</dt>
        <dd>{run.processor}</dd>
        <dt>{text('attempt')}</dt>
        <dd>
          {text('attemptOf', run.attempt, run.attemptsMax)}
          {run.lost > 0 && <span class="quiet"> {text('lostWorkers', run.lost)}</span>}
        </dd>
        <dt>{text('worker')}</dt>
        <dd>{run.worker ?? '–'}</dd>
        <dt>{text('priority')}</dt>
        <dd>{run.priority}</dd>
        {(['created', 'due', 'started', 'ended'] as const).map((name) => (
          <Pair key={name} title={text(name)}>
            {run[name] === null ? '–' : <Instant at={run[name]} />}
          </Pair>
        ))}
        <dt>{text('took')}</dt>
        <dd>
          <Took of={run} />
        </dd>
        {run.replayOf !== null && (
          <Pair title={text('replayOf')}>
            <a href={linkTo(['runs', run.replayOf])}>{run.replayOf}</a>
          </Pair>
        )}
        <Links of={run} />
      </dl>
      {run.parts && <Parts id={run.id} counts={run.parts} isOver={isOver(run)} place={place} />}
      <RunTimeline key={run.id} run={run} onChanged={reload} />
      <RunLog id={run.id} />
      {run.warning !== undefined && <p class="why">{run.warning}</p>}
      <Block
        title={text('arguments')}
        value={run.arguments}
        fullBytes={run.argumentsBytes}
        artifact={run.argumentsArtifact}
      />
      {run.state === 'SUCCEEDED' && (
        <Block title={text('result')} value={run.result} fullBytes={run.resultBytes} artifact={run.resultArtifact} />
      )}
      {isAsking && <RunDialog of={run} onClose={() => setAsking(false)} />}
    </>
  );
}

/** Renders a run's key, fire time and related runs, as entries of a `<dl>`. */
function Links({ of: { key, fire, part, caller, after } }: { of: Run }): VNode {
  return (
    <>
      {key !== undefined && <Pair title={text('key')}>{plainText(key)}</Pair>}
      {fire && (
        <Pair title={text('fire')}>
          <Instant at={fire} />
        </Pair>
      )}
      {part && (
        <Pair title={text('parent')}>
          <a href={linkTo(['runs', part.parent])}>{part.parent}</a>{' '}
          <span class="quiet">{text('partOf', part.index, part.total)}</span>
        </Pair>
      )}
      {caller && (
        <Pair title={text('caller')}>
          <a href={linkTo(['runs', caller])}>{caller}</a>
        </Pair>
      )}
      {after && (
        <Pair title={text('cameAfter')}>
          {Object.entries(after).map(([job, id]) => (
            <div key={job}>
              <span>{plainText(job)}</span> <a href={linkTo(['runs', id])}>{id}</a>
            </div>
          ))}
        </Pair>
      )}
    </>
  );
}

export function Pair({ title, children }: { title: string; children: ComponentChildren }): VNode {
  return (
    <>
      <dt>{title}</dt>
      <dd>{children}</dd>
    </>
  );
}

interface BlockProps {
  readonly title: string;
  readonly value: unknown;
  readonly isError?: boolean;
  /** The full size in bytes, if `value` is truncated. */
  readonly fullBytes?: number | undefined;
  /** The digest of the artifact that holds the value. Shown if the value was not loaded. */
  readonly artifact?: string | undefined;
}

/** Shows user data, such as arguments or a result, as text under a heading. */
export function Block({ title, value, isError, fullBytes, artifact }: BlockProps): VNode {
  return (
    <section class={isError ? 'block bad' : 'block'}>
      <h2>{title}</h2>
      {fullBytes !== undefined && <p class="quiet">{text('cutValue', size(fullBytes))}</p>}
      {value === null || value === undefined ? (
        <p class="quiet digest">{artifact === undefined ? text('none') : text('inArtifact', artifact)}</p>
      ) : (
        // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it.
        <pre tabIndex={0}>{typeof value === 'string' ? plainText(value) : jsonText(value, 2)}</pre>
      )}
    </section>
  );
}
