import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { ApiError, get, pathOf } from './api.js';
import { valueText } from './arguments.js';
import { awaitedSignals } from './awaited-signals.js';
import type { Run, Timeline } from './generated/api.js';
import { RunPolicies } from './job-policies.js';
import { ActionButton, Answer } from './list.js';
import { useLoaded } from './loading.js';
import { Parts } from './parts.js';
import { plainText, shortError } from './plain-text.js';
import { count, size } from './quantities.js';
import { may } from './rights.js';
import { linkTo, type Place } from './router.js';
import { cancelRun, eraseNotUndone, eraseRun } from './run-actions.js';
import { hasEditableArguments, ReplayDialog, RunDialog } from './run-dialog.js';
import { Labels, Pair, State, Took } from './run-facts.js';
import { RunLog } from './run-log.js';
import { RunOutput } from './run-output.js';
import { markUnlisted } from './run-search.js';
import { isActive, isDeadLetter, isOver, type KnownRun } from './run-states.js';
import { RunStatus, waitsForSignal } from './run-status.js';
import { costTexts } from './settings.js';
import { SignalDialog } from './signal-dialog.js';
import { messageText, text } from './texts.js';
import { TimelineRows, useFlow } from './timeline.js';
import { currentFlow } from './timeline-tree.js';
import { Time } from './times.js';

const refreshMs = 1_000;
const endedRefreshMs = 3_000;

/** The page for one run. It also polls a run that has ended, because that can be erased or replayed. */
export function RunPage({ id, place }: { id: string; place: Place }): VNode {
  const path = pathOf(['runs', id], { truncate: 'true' });
  const load = async (signal: AbortSignal): Promise<KnownRun> =>
    (await markUnlisted([await get<Run>(path, signal)], signal))[0]!;
  const [hasEnded, setEnded] = useState(false);
  const loaded = useLoaded(path, hasEnded ? endedRefreshMs : refreshMs, load);
  const isNowOver = loaded.value !== undefined && isOver(loaded.value);
  useEffect(() => setEnded(isNowOver), [isNowOver]);
  const isGone = loaded.error instanceof ApiError && loaded.error.isFinal;
  return (
    <Answer
      of={isGone ? { ...loaded, value: undefined } : loaded}
      // A new key drops all that the page has loaded, and closes its dialogs.
      show={(run) => <Details key={`${run.id} ${run.isErased}`} of={run} place={place} reload={loaded.reload} />}
    />
  );
}

/** A dead letter has "Edit and replay" instead, because a new run would repeat its finished steps. */
function canRunAgain(run: KnownRun): boolean {
  if (isDeadLetter(run) || run.part !== undefined || !hasEditableArguments(run)) return false;
  if (run.parts === undefined || run.job !== null) return true;
  // A map lacks its items, and a parent with a summary may show that as its processor.
  const { parts, broadcast, summary } = run.settings ?? {};
  return (parts ?? broadcast) !== undefined && summary === undefined;
}

function Details({ of: run, place, reload }: { of: KnownRun; place: Place; reload: () => void }): VNode {
  const [dialog, setDialog] = useState<'again' | 'replay'>();
  /** The id of the run for which the dialog of a signal is open. */
  const [signalled, setSignalled] = useState<string>();
  const flow = useFlow(run);
  const steps = flow.value?.timeline.steps ?? [];
  const takesSignals = !isOver(run) || (isDeadLetter(run) && steps.length > 0);
  const isSignalOffered = [run, flow.value ? currentFlow(flow.value).run : run].some(waitsForSignal);
  const onChanged = (): void => {
    reload();
    flow.reload();
  };
  const signalledFlow = flow.value && (signalled === run.id ? flow.value : currentFlow(flow.value));
  useEffect(() => {
    document.title = `${run.processor} · ${run.id} · taskd`;
  }, [place]);
  return (
    <>
      <nav class="trail">
        <a href={linkTo(['runs'])}>{text('runs')}</a>
        <a href={linkTo(['apps', run.app, 'runs'])}>{run.app}</a>
        {run.job !== null && <a href={linkTo(['apps', run.app, 'jobs', run.job])}>{run.job}</a>}
      </nav>
      <header class="title run-title">
        <h1>
          {run.processor} <small class="quiet id">{run.id}</small>
        </h1>
        <State of={run} />
        <Labels of={run} />
        <span class="gap" />
        <ActionButton action={cancelRun} row={run} name={run.id} onDone={onChanged} />
        {may('submit', run.app) && canRunAgain(run) && (
          <button type="button" onClick={() => setDialog('again')}>
            {text('runAgain')}
          </button>
        )}
        <ActionButton action={eraseRun} row={run} name={run.id} onDone={onChanged} />
        <ActionButton action={eraseNotUndone} row={run} name={run.id} onDone={onChanged} />
      </header>
      <RunStatus
        run={run}
        flow={flow.value}
        onSignal={setSignalled}
        onEdit={() => setDialog('replay')}
        onChanged={onChanged}
      />
      <Facts of={run} throttles={flow.value?.timeline.throttles} />
      {run.parts && <Parts id={run.id} counts={run.parts} place={place} />}
      {run.status !== undefined && <Block title={text('flowStatus')} value={run.status} />}
      <section class="timeline" aria-label={text('timeline')}>
        <header class="subtitle">
          <h2>{text('timeline')}</h2>
          {takesSignals && !isSignalOffered && may('submit', run.app) && (
            <button type="button" onClick={() => setSignalled(run.id)}>
              {text('sendSignal')}
            </button>
          )}
        </header>
        <Answer of={flow} show={(value) => <TimelineRows run={run} flow={value} onUnfold={flow.setUnfolded} />} />
      </section>
      {!run.isErased && <Contents of={run} />}
      {dialog === 'again' && <RunDialog of={run} onClose={() => setDialog(undefined)} />}
      {dialog === 'replay' && <ReplayDialog of={run} onClose={() => setDialog(undefined)} />}
      {signalled !== undefined && signalledFlow && (
        <SignalDialog
          id={signalled}
          awaited={awaitedSignals(signalledFlow.timeline.steps)}
          onSent={onChanged}
          onClose={() => setSignalled(undefined)}
        />
      )}
    </>
  );
}

function Facts({ of: run, throttles }: { of: Run; throttles: Timeline['throttles'] }): VNode {
  const { app, worker } = run;
  return (
    <dl class="facts">
      {(['created', 'due', 'started', 'ended'] as const).map(
        (name) =>
          run[name] !== null &&
          (name !== 'due' || run.due !== run.created) && (
            <Pair key={name} title={text(name)}>
              <Time at={run[name]} />
            </Pair>
          ),
      )}
      {run.started !== null && (isOver(run) || isActive(run)) && (
        <Pair title={text('took')}>
          <Took of={run} />
        </Pair>
      )}
      {run.attempt + run.lost > 0 && (
        <Pair title={text('attempt')}>
          {text('attemptOf', run.attempt, run.attemptsMax)}
          {run.lost > 0 && <span class="quiet"> {text('lostWorkers', run.lost)}</span>}
        </Pair>
      )}
      {run.progress !== undefined && <Pair title={text('progress')}>{Math.floor(run.progress * 100)} %</Pair>}
      {run.restarts !== undefined && <Pair title={text('restarts')}>{count(run.restarts)}</Pair>}
      {run.unreadSignals !== undefined && <Pair title={text('unreadSignals')}>{count(run.unreadSignals)}</Pair>}
      {run.refusedSignals !== undefined && <Pair title={text('refusedSignals')}>{count(run.refusedSignals)}</Pair>}
      {throttles && (
        <Pair title={text('throttled')}>
          <span title={shortError(throttles.error)}>{text('throttledTimes', count(throttles.count))}</span>{' '}
          <Time at={throttles.last} />
        </Pair>
      )}
      {worker !== null && (
        <Pair title={text('worker')}>
          <a href={linkTo(['runs'], { app, worker })}>{worker}</a>
        </Pair>
      )}
      {run.priority > 0 && <Pair title={text('priority')}>{run.priority}</Pair>}
      {run.replayOf !== null && (
        <Pair title={text('replayOf')}>
          <a href={linkTo(['runs', run.replayOf])}>{run.replayOf}</a>
        </Pair>
      )}
      {run.replayedAs !== undefined && (
        <Pair title={text('replayedAs')}>
          <a href={linkTo(['runs', run.replayedAs])}>{run.replayedAs}</a>
        </Pair>
      )}
      {run.duplicateOf !== undefined && (
        <Pair title={text('duplicateOf')}>
          <a href={linkTo(['runs', run.duplicateOf])}>{run.duplicateOf}</a>
        </Pair>
      )}
      <Links of={run} />
      <RunPolicies of={run} />
    </dl>
  );
}

/** The output, the log, the arguments and the result. */
function Contents({ of: run }: { of: Run }): VNode {
  return (
    <>
      {run.outputCount !== undefined && <RunOutput id={run.id} />}
      <RunLog id={run.id} />
      {run.warning !== undefined && <p class="why">{messageText(run.warning)}</p>}
      <div class="values">
        <Block
          title={text('arguments')}
          value={run.arguments}
          fullBytes={run.argumentsBytes}
          artifact={run.argumentsArtifact}
        />
        {run.state === 'SUCCEEDED' && (
          <Block title={text('result')} value={run.result} fullBytes={run.resultBytes} artifact={run.resultArtifact} />
        )}
      </div>
    </>
  );
}

/** Renders a run's key, budgets, fire time and related runs, as entries of a `<dl>`. */
function Links({ of: { app, key, ordered, uses, fire, part, caller, after } }: { of: Run }): VNode {
  return (
    <>
      {key !== undefined && (
        <Pair title={text('key')}>
          <a href={linkTo(['runs'], { app, key })}>{plainText(key)}</a>
          {ordered && <span class="quiet"> {text('inOrder')}</span>}
        </Pair>
      )}
      {uses && (
        <Pair title={text('uses')}>
          <a href={linkTo(['apps', app, 'budgets'])}>{plainText(costTexts(uses).join(', '))}</a>
        </Pair>
      )}
      {fire && (
        <Pair title={text('fire')}>
          <Time at={fire} />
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

interface BlockProps {
  readonly title: string;
  readonly value: unknown;
  /** The full size in bytes, if `value` is truncated. */
  readonly fullBytes?: number | undefined;
  /** The digest of the artifact that holds the value. Shown if the value was not loaded. */
  readonly artifact?: string | undefined;
}

/** Shows user data, such as arguments or a result, as text under a heading. */
export function Block({ title, value, fullBytes, artifact }: BlockProps): VNode {
  return (
    <section class="block">
      <h2>{title}</h2>
      {fullBytes !== undefined && <p class="quiet">{text('cutValue', size(fullBytes))}</p>}
      {value === null || value === undefined ? (
        <p class="quiet digest">{artifact === undefined ? text('none') : text('inArtifact', artifact)}</p>
      ) : (
        // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it.
        <pre tabIndex={0}>{plainText(valueText(value))}</pre>
      )}
    </section>
  );
}
