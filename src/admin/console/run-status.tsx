/** The top of a run's page: what the run waits for, or why it has failed, and the action that helps. */

import type { ComponentChildren, VNode } from 'preact';
import type { Reason } from '../../base/reason.js';
import type { Action } from './actions.js';
import type { Run, TimelineStep } from './generated/api.js';
import { ActionButton } from './list.js';
import { PauseButton } from './pauses.js';
import { plainText, shortError } from './plain-text.js';
import { may } from './rights.js';
import { goIfStillHere, linkTo } from './router.js';
import { catchUp, delayCodes, purgeRun, replayRun, replayWith, retryNow, skipUndoing } from './run-actions.js';
import { isDeadLetter, isOver, type KnownRun, stateColours } from './run-states.js';
import { reasonsIn } from './run-tree.js';
import { messageText, reasonText, type TextKey, text } from './texts.js';
import { currentFlow, type Flow } from './timeline-tree.js';
import { Time } from './times.js';

interface StatusProps {
  readonly run: KnownRun;
  /** Undefined until the timeline is loaded. */
  readonly flow: Flow | undefined;
  /** Opens the dialog for a signal to the run or to one of its children. */
  readonly onSignal: (id: string) => void;
  /** Opens the dialog "Edit and replay". */
  readonly onEdit: () => void;
  readonly onChanged: () => void;
}

export const waitsForSignal = ({ waitReason }: KnownRun): boolean =>
  reasonsIn(waitReason).some(({ code }) => code === 'signal');

export function RunStatus(props: StatusProps): VNode | null {
  const { run, onEdit, onChanged } = props;
  const go = goIfStillHere();
  const colour = run.isUndoIncomplete ? 'dead' : stateColours[run.state];
  if (run.isErased) {
    return (
      <Panel colour={run.isUndoIncomplete ? colour : 'neutral'} title={text('erased')} words={text('erasedNote')}>
        {run.isUndoIncomplete && <p>{text('erasedUndoNote')}</p>}
      </Panel>
    );
  }
  const error = run.error === null ? '' : plainText(messageText(run.error));
  const whole = <WholeError of={error} />;
  if (isOver(run)) {
    if (error === '' && colour !== 'dead') return null;
    const replay: Action<Run> = {
      ...replayRun,
      look: 'main',
      perform: async ({ id }, send) => go(['runs', await replayWith(send, id)]),
    };
    const actions = isDeadLetter(run) && may('submit', run.app) && (
      <>
        <ActionButton action={replay} row={run} name={run.id} onDone={onChanged} />
        <button type="button" onClick={onEdit}>
          {text('editReplay')}
        </button>
        <ActionButton action={purgeRun} row={run} name={run.id} onDone={onChanged} />
      </>
    );
    const replayLink = run.replayedAs !== undefined && (
      <a class="button" href={linkTo(['runs', run.replayedAs])}>
        {text('openReplay')}
      </a>
    );
    const title = text(run.isUndoIncomplete ? 'undoIncomplete' : run.state === 'CANCELLED' ? 'reason' : 'error');
    return (
      <Panel {...{ colour, title }} actions={replayLink || actions} words={shortError(error) || text('noErrorText')}>
        <FailedStep of={props.flow} />
        {whole}
        {run.isUndoIncomplete && <p>{text('undoIncompleteNote')}</p>}
        {run.isUnlisted && !replayLink && <p class="quiet">{text('unlistedNote')}</p>}
      </Panel>
    );
  }
  const isDelayed = reasonsIn(run.waitReason).some(({ code }) => delayCodes.includes(code));
  const words = run.waitsFor ? reasonText(run.waitReason, run.waitsFor) : run.worker;
  if (words === null) return null;
  const child = props.flow && currentFlow(props.flow).run;
  const isAtChild = child !== undefined && child.id !== run.id && child.waitsFor !== null;
  return (
    <Panel {...{ colour, words }} title={text(run.waitsFor ? 'why' : 'runningOn')} actions={<Help {...props} />}>
      {isAtChild && (
        <p>
          <a href={linkTo(['runs', child.id])}>{child.processor}</a>{' '}
          {text('waitsForJobs', reasonText(child.waitReason, child.waitsFor!))}
        </p>
      )}
      {isDelayed && Date.parse(run.due!) > Date.now() && (
        <p>
          {text('due')} <Time at={run.due} withDistance />
        </p>
      )}
      {error !== '' && <p>{text('lastError', shortError(error))}</p>}
      <FailedStep of={props.flow} />
      {whole}
    </Panel>
  );
}

/** Names the step whose error has ended the last attempt, and the one in each child that has caused that. */
function FailedStep({ of: flow }: { of: Flow | undefined }): VNode | null {
  const names: string[] = [];
  for (let inner: Flow | string | undefined = flow; typeof inner === 'object' && inner.failedStep !== undefined;) {
    names.push(plainText(inner.failedStep.name));
    inner = inner.children.get(inner.failedStep.child?.id ?? '');
  }
  return names.length === 0 ? null : <p>{text('failedStep', names.join(' → '))}</p>;
}

/** Folds away the rest of an error that has more than the line which names it. */
export function WholeError({ of: error }: { of: string }): VNode | null {
  if (error === shortError(error)) return null;
  return (
    <details>
      <summary>{text('wholeError')}</summary>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it. */}
      <pre tabIndex={0}>{error}</pre>
    </details>
  );
}

interface PanelProps {
  readonly colour: string;
  readonly title: string;
  readonly words: string;
  readonly actions?: ComponentChildren;
  readonly children?: ComponentChildren;
}

export function Panel({ colour, title, words, actions, children }: PanelProps): VNode {
  return (
    <section class={`status ${colour}`} aria-label={title}>
      <div>
        <h2>{title}</h2>
        <p class="words">{words}</p>
      </div>
      <div class="row">{actions}</div>
      {children}
    </section>
  );
}

/** The actions that end the wait, and links to what causes it. */
function Help({ run, flow, onSignal, onChanged }: StatusProps): VNode {
  const steps = flow?.timeline.steps ?? [];
  const waiting = [run, ...(flow ? [currentFlow(flow).run] : [])];
  const signalled = waiting.find(waitsForSignal);
  const retried = waiting.find(retryNow.applies) ?? run;
  const reasons = reasonsIn(run.waitReason);
  const has = (code: string): boolean => reasons.some((reason) => reason.code === code);
  const links = new Map(reasons.flatMap((reason) => causeOf(reason, run, steps)));
  return (
    <>
      {signalled && may('submit', signalled.app) && (
        <button type="button" class="main" onClick={() => onSignal(signalled.id)}>
          {signalled === run ? text('sendSignal') : text('signalToChild', signalled.processor)}
        </button>
      )}
      <ActionButton action={retryNow} row={retried} name={retried.id} onDone={onChanged} />
      <ActionButton action={catchUp} row={run} name={run.id} onDone={onChanged} />
      {has('appPaused') && <PauseButton app={run.app} isPaused onDone={onChanged} />}
      {has('processorPaused') && <PauseButton app={run.app} processor={run.processor} isPaused onDone={onChanged} />}
      {(run.hasUndo || steps.length > 0) && (
        <ActionButton action={skipUndoing} row={run} name={run.id} onDone={onChanged} />
      )}
      {[...links].map(([title, link]) => (
        <a key={title} class="button" href={link}>
          {text(title)}
        </a>
      ))}
    </>
  );
}

// biome-ignore format: a list of codes
const workerCodes = [
  'noWorker', 'noRoutedWorker', 'noStepsWorker', 'noLibraryWorker', 'noBroadcastWorker', 'workerLacks', 'workersLack',
  'workersBlocked', 'workersReserved', 'suspect', 'strategy', 'slot', 'batch', 'freeSlot', 'otherSlot', 'workerPaused', 'workersPaused',
  'droppedField',
];

/** The page that shows the cause of a wait, if there is one. */
function causeOf(reason: Reason, run: KnownRun, steps: readonly TimelineStep[]): [TextKey, string][] {
  const { id, app, job, key } = run;
  if (workerCodes.includes(reason.code)) return [['showWorkers', linkTo(['apps', app, 'workers'])]];
  if (reason.code.startsWith('budget')) return [['showBudgets', linkTo(['apps', app, 'budgets'])]];
  switch (reason.code) {
    case 'child': {
      const child = steps.find(({ name }) => name === reason['name'])?.child?.id;
      return child ? [['openChild', linkTo(['runs', child])]] : [];
    }
    case 'jobTurn':
    case 'debounceTurn':
    case 'orderTurn':
    case 'overlapTurn':
    case 'tenantTurn':
      return [['openThatRun', linkTo(['runs', `${id.split(':')[0]}:${reason['run']}`])]];
    case 'descendantEnd':
      return [['openThatRun', linkTo(['runs', `${reason['shard']}:${reason['run']}`])]];
    case 'concurrency':
    case 'rate':
      return [['showLimited', linkTo(['runs'], key === undefined ? { app, job: job ?? '' } : { app, key })]];
    case 'appConcurrency':
    case 'appRate':
    case 'appShards':
      return [['showLimits', linkTo(['apps', app, 'settings'])]];
    case 'parts':
    case 'partsStop':
    case 'childrenStop':
      return [['allChildren', linkTo(['runs'], { parent: id })]];
    default:
      return [];
  }
}
