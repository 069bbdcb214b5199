import { invalid } from '../base/errors.js';
import { taskd } from '../net/wire/generated/messages.js';
import { reasonIn } from '../net/wire/reason-codec.js';
import { endedStates, type FinalState, type RunState, runStates } from './answers/run-state.js';
import { usesIn } from './budgets.js';
import type { Run } from './generated/answers/runs.js';
import { type PayloadFormat, withResult } from './payload.js';
import { formatRunId } from './run-id.js';
import { byInput, linksOf } from './run-links.js';
import { settingsIn, taskSettingsIn } from './run-settings.js';
import type { RunId } from './tasks.js';
import { attached } from './values/detached.js';
import { shownPayload } from './values/trailer.js';

export type { Run } from './generated/answers/runs.js';

export { endedStates, type FinalState, type RunState, runStates };

export const finalStates: ReadonlySet<RunState> = new Set(endedStates);

/** Final states of runs that used up their attempts. */
export const deadStates: readonly RunState[] = ['DEAD', 'TIMED_OUT'];

/** A run in any state, with its decoded result. */
export interface RunWithValue<R = unknown> extends Run {
  /**
   * The processor's result, decoded from JSON or by the codec. A result in another format is left as bytes. Undefined
   * unless the run has succeeded and its whole result is still stored.
   */
  readonly value: R | undefined;
}

/** The stored copies of the errors of dead letters. They are no field of a run, so that logs don't show them. @internal */
export const errorCopies: WeakMap<Run, string> = new WeakMap();

/** Adds `value` and `status` to `run`. `R` is what the caller knows about the run's state and result. @internal */
export function withValue<R extends RunWithValue = RunWithValue>(run: Run, format: PayloadFormat): R {
  const hasValue = run.state === 'SUCCEEDED' && run.resultBytes === undefined;
  if (run.encodedStatus !== undefined)
    withResult(run, 'status', run.encodedStatus, format, 'the contents of the status');
  return (hasValue ? withResult(run, 'value', run.result, format) : Object.assign(run, { value: undefined })) as R;
}

/** A run in a final state, successful or not. */
export interface EndedRun extends Run {
  /**
   * The processor's result, decoded from JSON or by the codec. A result in another format is left as bytes. Undefined
   * if the processor returned nothing.
   */
  readonly value: unknown;
}

/** A run whose processor has returned. `R` is the type of its result. */
export interface SucceededRun<R = unknown> extends EndedRun {
  /** Compare this with 'SUCCEEDED', and the compiler knows the type of `value`. */
  readonly state: 'SUCCEEDED';
  /** What the processor returned, decoded from JSON or by the codec. */
  readonly value: R;
}

/** A run that ended without a result; `error` says why. */
export interface UnsuccessfulRun extends EndedRun {
  /** How the run ended. DEAD and TIMED_OUT runs are dead letters, which can be replayed. */
  readonly state: Exclude<FinalState, 'SUCCEEDED'>;
  /** Always undefined, because the run has no result. */
  readonly value: undefined;
}

/** A part of a run, as `runs.parts` yields it. Check `state` to narrow `value`, the part's decoded result. */
export type Part<R = unknown> = PartFields &
  (
    | { readonly state: 'SUCCEEDED'; readonly value: R }
    | { readonly state: Exclude<RunState, 'SUCCEEDED'> | undefined; readonly value: undefined }
  );

interface PartFields {
  readonly index: number;
  /** Id of the part's latest run. Undefined until the part is created. */
  readonly id: string | undefined;
  /** State of the part's latest run. Undefined until the part is created. */
  readonly state: RunState | undefined;
  readonly result: Uint8Array;
  readonly error: string;
  /** For a broadcast, and for a part that only the history has: the part's worker. Otherwise empty. */
  readonly workerId: string;
}

const stateNames = new Map(runStates.map((name) => [taskd.RunState[name], name]));

/** @internal */
export const isFinal = (state: taskd.RunState): boolean => finalStates.has(stateNames.get(state)!);

/** @internal */
export function runOf(view: taskd.RunView): Run {
  const { shard, links, trailers } = view;
  if (trailers != null) view = withTrailers(view, trailers);
  const run: { -readonly [K in keyof Run]: Run[K] } = {
    id: formatRunId(shard, view.run),
    app: view.app,
    job: view.job,
    processor: view.processor,
    state: stateNames.get(view.state) ?? 'READY',
    attempt: view.attempt,
    attemptsMax: view.attemptsMax,
    lost: view.lost,
    dueMs: view.dueMs,
    createdMs: view.createdMs,
    startedMs: view.startedMs,
    endedMs: view.endedMs,
    workerId: view.workerId,
    priority: view.priority,
    error: view.error,
    waitsFor: view.waitsFor,
    arguments: shownPayload(view.arguments),
    result: shownPayload(view.result),
  };
  if (view.delaysMs.length > 0) run.delaysMs = view.delaysMs;
  if (view.timeoutMs !== 0) run.timeoutMs = view.timeoutMs;
  if (view.stops !== 0) run.stops = view.stops;
  if (view.waitReason) run.waitReason = reasonIn(view.waitReason);
  if (view.argumentsArtifact) run.argumentsArtifact = view.argumentsArtifact;
  if (view.resultArtifact) run.resultArtifact = view.resultArtifact;
  if (view.replayOf != null) run.replayOf = formatRunId(shard, view.replayOf);
  if (view.duplicateOf != null) run.duplicateOf = formatRunId(shard, view.duplicateOf);
  if (links?.originals?.some((each) => each !== view.replayOf))
    run.originals = links.originals.map((each) => formatRunId(shard, each));
  const settings = settingsIn(view);
  if (settings !== undefined) run.settings = settings;
  if (settings !== undefined && view.origins != null) {
    const ofTask = taskSettingsIn(settings, view.origins as taskd.TaskOrigins);
    if (Object.keys(ofTask).length > 0) run.taskSettings = ofTask;
  }
  if (view.progress != null) run.progress = view.progress;
  if (view.status != null) run.encodedStatus = new Uint8Array(view.status);
  if (view.unreadSignals) run.unreadSignals = view.unreadSignals;
  if (view.refusedSignals) run.refusedSignals = view.refusedSignals;
  if (view.awaitedSignals.length > 0) {
    run.awaitedSignals = view.awaitedSignals.map(({ name, about, dueMs }) => ({
      name: name!,
      ...(about && { about }),
      ...(dueMs != null && { dueMs }),
    }));
  }
  if (view.restarts) run.restarts = view.restarts;
  if (view.hasMarks) run.hasUndo = true;
  if (view.mayUndo) run.mayUndo = true;
  if (view.servesUndoing) run.servesUndoing = true;
  if (view.isUndoIncomplete) run.isUndoIncomplete = true;
  if (view.replayUndoes) run.replayUndoes = true;
  if (view.outputCount) run.outputCount = view.outputCount;
  if (view.hasSupersededCaller) run.hasSupersededCaller = true;
  if (view.hasUndoneCaller) run.hasUndoneCaller = true;
  if (view.isErased) run.isErased = true;
  if (view.errorCopy) errorCopies.set(run, view.errorCopy);
  if (links == null) return run;
  linksOf(shard, links, run);
  if (links.ordered) run.ordered = true;
  if (links.uses?.length) run.uses = usesIn(links.uses);
  if (links.inputs?.length) run.after = byInput(links, (id) => id);
  return run;
}

function withTrailers(view: taskd.RunView, trailers: taskd.RunTrailers.$Properties): taskd.RunView {
  return new taskd.RunView({
    ...view,
    arguments: attached(view.arguments, trailers.arguments),
    result: attached(view.result, trailers.result),
    status: view.status == null ? null : attached(view.status, trailers.status),
  });
}

/** @internal */
export function partOf(
  shard: number,
  { index, run, state, error, workerId }: taskd.PartView,
  result: Uint8Array,
  format: PayloadFormat,
): Part {
  const id = run == null ? undefined : formatRunId(shard, run);
  const part = { index, id, state: stateNames.get(state), result: shownPayload(result), error, workerId };
  return withResult(part, 'value', result, format, 'the results of a part') as Part;
}

/** Returns the wire value of a state. Throws INVALID for an unknown name. @internal */
export function stateNumber(state: RunState): taskd.RunState {
  if (runStates.includes(state)) return taskd.RunState[state];
  throw invalid(`"${state}" is not a run state: use one of ${runStates.join(', ')}`);
}

/** The result of a submission. */
export interface Submitted<P extends string = string> {
  /** The run's id. Pass it to `runs.result`, `runs.get` or `runs.cancel`. */
  readonly id: RunId<P>;
  /**
   * Set if an earlier run has the idempotency key, or has made `overlap: 'skip'` skip the submission. `id` is then the id
   * of that run, which is unchanged.
   */
  readonly isDuplicate?: true;
  /**
   * For a duplicate: how the earlier run has ended. It is set if that run has expired, so that `runs.result` can't tell
   * you. It may also be set for an old run that only the history has.
   */
  readonly state?: FinalState;
}

/** The result of a submission, with facts of its run. @internal */
export interface DescribedSubmitted extends Submitted {
  readonly createdMs?: number;
  /** Set only if the submission has joined an earlier run. */
  readonly labels?: Readonly<Record<string, string>>;
}

/** How many of a run's parts have ended. @internal */
export function endedParts(parts: taskd.PartCounts.$Properties | null | undefined): number {
  return (parts?.succeeded ?? 0) + (parts?.failed ?? 0);
}
