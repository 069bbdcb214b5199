/**
 * What limits an execution. Its three parts change independently.
 *
 * ```
 * brake   none ── drain ──▶ draining ── hold ──▶ held ── leave ──▶ leaving
 *
 * stop    none ── first cancel ──▶ undoing next ── stop, returned ──▶ stopped
 *          ▲ └── failed for good ──▶ failure ─┐
 *          └────── late tries given up ───────┘
 *
 * cancel  seeking ─ seeking ended ─▶ cancelling ── code given up ──▶ ignoring
 *                                      ▲    │ code ended
 *                             wound up └─ closing
 * ```
 */
export interface ExecutionState {
  /**
   * Why the run should leave its worker.
   * - `draining`: it is suspended instead of beginning a step.
   * - `held`: it doesn't linger either.
   * - `leaving`: the code gets no further outcome either.
   */
  readonly brake: 'none' | 'draining' | 'held' | 'leaving';
  /**
   * Why the attempt ends.
   * - `undoing next`: a first cancel has come, so the run is executed again to undo its work. So steps that are not cancellable go on, and the code gets no
   *   failure while a step executes.
   * - `stopped`: the attempt was stopped in another way, and no step goes on.
   * - `failure`: the processor has failed for good, so the run may be undone next.
   */
  readonly stop: 'none' | 'undoing next' | 'stopped' | 'failure';
  /**
   * What becomes of the cancellable requests, if the run was cancelled before this execution began.
   * - `seeking`: they wait, and the run stays, because the code has yet to reach a step that must be undone.
   * - `cancelling`: they get the cancel, as soon as no step or call that is not cancellable is left.
   * - `closing`: the processor has ended. They get the cancel only if the processor has already got it, and no failure is stored.
   * - `ignoring`: they wait for ever.
   */
  readonly cancel: 'none' | 'seeking' | 'cancelling' | 'closing' | 'ignoring';
}

export type ExecutionEvent =
  /** The answer to a store says that the worker drains, or that the run is paused. */
  | 'drain'
  /** A pause, a throttle, or a lack of memory for waits. */
  | 'hold'
  /** The code can't go on with this run. */
  | 'leave'
  | 'first cancel'
  | 'stop'
  | 'returned'
  | 'failed for good'
  | 'late tries given up'
  | 'seeking ended'
  | 'code given up'
  | 'code ended'
  | 'wound up';

export function firstState(start: { readonly isCancelled: boolean; readonly isUndoing?: boolean }): ExecutionState {
  return {
    brake: 'none',
    stop: 'none',
    cancel: start.isUndoing ? 'seeking' : start.isCancelled ? 'cancelling' : 'none',
  };
}

export function nextState(state: ExecutionState, event: ExecutionEvent): ExecutionState {
  const { brake, stop, cancel } = state;
  switch (event) {
    case 'drain':
      return brake === 'none' ? { ...state, brake: 'draining' } : state;
    case 'hold':
      return brake === 'leaving' ? state : { ...state, brake: 'held' };
    case 'leave':
      return { ...state, brake: 'leaving' };
    case 'first cancel':
      return { ...state, stop: 'undoing next' };
    case 'stop':
      return { ...state, stop: 'stopped' };
    case 'returned':
      return stop === 'undoing next' ? { ...state, stop: 'stopped' } : state;
    case 'failed for good':
      return stop === 'none' ? { ...state, stop: 'failure' } : state;
    case 'late tries given up':
      return stop === 'failure' ? { ...state, stop: 'none' } : state;
    case 'seeking ended':
      return cancel === 'seeking' ? { ...state, cancel: 'cancelling' } : state;
    case 'code given up':
      return { ...state, cancel: 'ignoring' };
    case 'code ended':
      return { ...state, cancel: 'closing' };
    case 'wound up':
      return { ...state, cancel: 'cancelling' };
  }
}

/** True if the attempt was stopped, so that no step begins. */
export const isStopped = ({ stop }: ExecutionState): boolean => stop === 'undoing next' || stop === 'stopped';

/** True if the run may be undone next, so that its end waits for the late tries of steps with an undo. */
export const undoesNext = ({ stop }: ExecutionState): boolean => stop === 'undoing next' || stop === 'failure';

export const mayLinger = ({ brake }: ExecutionState): boolean => brake === 'none' || brake === 'draining';
