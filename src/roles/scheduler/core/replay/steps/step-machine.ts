/**
 * Every entry of a journal is added by `add`. That closes the entry's wait, wakes a suspended run, and ends the long
 * polls on the journal. A RunStep is fenced by the lease's token, and its sequence number makes it count once. It
 * resets the run's counts of lost leases and stops.
 *
 * A *suspended* run is SCHEDULED, without a lease, in the middle of an attempt. It keeps its job's turn and its permit
 * at its gate, and its next lease counts for no rate. Only the owner has timers for waits: see wait-timers.ts.
 *
 * A *restart* keeps the run's id and row, and gives it an empty journal. flow-facts.ts and receipts.ts have what
 * outlasts a journal.
 */
import { closings, lateFromMs, takesSignal } from '../../../../../model/event-order.js';
import { type ChildEnd, isMarking, Marks } from '../../../../../model/marks.js';
import {
  replayRulesConversations,
  replayRulesDeclarations,
  replayRulesDeploys,
  replayRulesLibraries,
  replayRulesMailbox,
  replayRulesOutcomes,
  replayRulesStopping,
  replayRulesTogether,
  replayRulesUndo,
} from '../../../../../model/replay-rules.js';
import { defaultsBytesMax, stepNameLengthMax } from '../../../../../model/steps.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { SmallMap } from '../../containers/small-map.js';
import { argumentsMark } from '../../derived/stored-defaults.js';
import { untakenOf } from '../../derived/untaken-signals.js';
import type { Entry, Journal, Signal, Wait } from '../../tables/journals/journal.js';
import { opensWait, stepRefusal, usageOf } from '../../tables/journals/step-rules.js';
import { goesOnAfterCancel } from '../../tables/relations/compensations.js';
import { stopsMax } from '../../tables/runs/retry-policy.js';
import type { Tables } from '../../tables/shard-state.js';
import type { RunWaiting } from '../waiting/run-waiting.js';
import { noteChildEnd } from './child-work.js';
import { countLateFailure, cutLateDelay, forgetLateFailures } from './late-failures.js';
import { noteUndoingStep } from './undoing.js';

const { RunState, StepKind } = taskd;

/** A run in an extra shard tries again to pay for its step after this time, which doubles up to the maximum. */
const payAgainMsMin = 250;
const payAgainMsMax = 60_000;

type State = Tables<
  | 'runs'
  | 'queues'
  | 'journals'
  | 'outputs'
  | 'gates'
  | 'payments'
  | 'receipts'
  | 'stopFacts'
  | 'rules'
  | 'appendMs'
  | 'observer'
  | 'continueTrace'
  | 'hasResumptions'
>;

/** Applies the records that add entries to journals. `RunMachine` applies the report that suspends a run. */
export class StepMachine {
  readonly #state: State;
  readonly #waiting: RunWaiting;

  constructor(state: State, waiting: RunWaiting) {
    this.#state = state;
    this.#waiting = waiting;
  }

  /** RunStep: takes effect only with the run's lease, in sequence, and within the limits. */
  stored(message: taskd.RunStep, offset: number, appendMs: number): boolean {
    const { runs, journals, rules } = this.#state;
    const row = runs.find(message.run);
    const isStored = this.#store(row, message, offset, appendMs);
    const journal = rules < replayRulesMailbox ? undefined : journals.edit(row);
    // Waits that begin together get their signals after the last one is stored. Deliver them even if that record is void.
    if (
      journal !== undefined &&
      (journal.isGathering || (isStored && message.step!.kind === StepKind.STEP_KIND_WAIT))
    ) {
      const { kind, beforeEntry } = (isStored && (message.step as taskd.Step)) || {};
      if (kind === StepKind.STEP_KIND_WAIT && rules >= replayRulesConversations)
        journal.beforeEntry = Math.max(journal.beforeEntry ?? 0, beforeEntry ?? journal.length);
      journal.isGathering = isStored && message.more;
      this.deliver(row, appendMs);
    }
    return isStored;
  }

  #store(row: number, message: taskd.RunStep, offset: number, appendMs: number): boolean {
    const { runs, journals, rules } = this.#state;
    const step = message.step as taskd.Step | null;
    if (step == null || row === 0 || !runs.isLeased(row) || runs.lease.get(row) !== message.token) return false;
    if (runs.isErased(row)) return false;
    const before = journals.of(row);
    if (message.sequence !== (before?.stored?.length ?? 0) + 1) return false;
    if (stepRefusal(step, usageOf(before), rules) !== undefined) return false;
    const journal = journals.ensure(row);
    (journal.stored ??= []).push(journal.length);
    if (step.accepted != null) this.accept(row, step.accepted as taskd.Accepted);
    journal.steps++;
    journal.bytes += step.value.length;
    this.#state.continueTrace(message.run, step.traceparent);
    // Progress resets the counts of losses and stops. A mark is no progress, because its step may still crash the worker.
    if (step.kind < StepKind.STEP_KIND_MARK) {
      runs.lost.set(row, 0);
      runs.abandoned.set(row, 0);
      runs.stops.set(row, 0);
    }
    if (step.closes == null && step.kind !== StepKind.STEP_KIND_CANCEL) noteTry(journal, step, offset);
    if (rules >= replayRulesUndo && isMarking(step)) journal.marks ??= new Marks();
    journal.marks?.stored(step, offset);
    if (rules >= replayRulesLibraries) {
      journal.requireLibrary(Math.min(step.libraryRules, rules));
      journal.typedFrom = message.knowsTypes ? journal.untypedEntries : null;
    }
    if (step.beginsList) journal.underWay = undefined;
    if (journal.undoing !== undefined) noteUndoingStep(journal.undoing, step, offset);
    if (journal.tries !== undefined) noteFailedTries(journal, step, offset);
    const isFirstWait = journal.waits === undefined && opensWait(step.kind);
    const isRetrying = journal.tries !== undefined && (journal.marks === undefined || isRetry(journal, step));
    if (isFirstWait || isRetrying) this.#measure(row, step, offset, appendMs);
    if (step.afterEntries != null) (journal.places ??= new Map()).set(offset, step.afterEntries);
    this.#state.outputs.stepStored(row, step);
    this.add(row, { at: offset, closes: step.closes ?? -1, appendMs });
    if (step.kind === StepKind.STEP_KIND_RESULT && rules >= replayRulesMailbox)
      this.#publish(row, journal, step, offset);
    if (opensWait(step.kind)) this.open(row, journal, waitOf(step, offset, appendMs, rules), appendMs);
    // `CallMachine` cancels a child.
    const cancelled = step.kind === StepKind.STEP_KIND_CANCEL ? journal.waits?.get(step.cancels) : undefined;
    if (cancelled !== undefined && cancelled.kind !== StepKind.STEP_KIND_CALL)
      this.add(row, { at: offset, closes: cancelled.id, appendMs });
    return true;
  }

  /** Call this for a step or a report of the run's lease. */
  accept(row: number, { hasArguments, waits, defaults }: taskd.Accepted): void {
    const { runs, journals, rules } = this.#state;
    const keepsDefaults = defaults.length > 0 && defaults.length <= defaultsBytesMax && rules >= replayRulesOutcomes;
    if (keepsDefaults && !runs.isErased(row))
      journals.ensure(row).defaults = { bytes: new Uint8Array(defaults), mark: argumentsMark(this.#state, row) };
    const journal = rules < replayRulesDeclarations ? undefined : journals.edit(row);
    if (journal === undefined) return;
    if (hasArguments) journal.acceptedAt = runs.argumentsAt(row);
    // The limit keeps a faulty worker from filling the memory.
    for (const id of waits)
      if ((journal.acceptedWaits?.size ?? 0) < journal.length) (journal.acceptedWaits ??= new Set()).add(id);
  }

  /** Makes a result that is a status or a reply visible outside the run. */
  #publish(row: number, journal: Journal, { isStatus, repliesTo }: taskd.Step, offset: number): void {
    const { journals, receipts } = this.#state;
    if (isStatus) journals.facts.setStatus(row, offset);
    const signal = repliesTo == null || receipts.size === 0 ? undefined : journal.closerOf(repliesTo);
    if (signal !== undefined) receipts.update(signal.at, { run: journal.run, replyAt: offset });
  }

  /** Gives the run a signal that has just arrived. */
  signalled(row: number, signal: Signal): void {
    const journal = this.#state.journals.ensure(row);
    const { appendMs } = signal;
    journal.receive([signal]);
    if (journal.waits === undefined || journal.isGathering) return;
    const hasOrder = this.#state.rules >= replayRulesMailbox;
    const concerned: Wait[] = [];
    for (const wait of this.closableWaits(row)) {
      if (takesSignal(wait, signal)) concerned.push(hasOrder ? wait : { ...wait, dueMs: -1 });
      else if (hasOrder && wait.dueMs >= 0 && wait.dueMs <= appendMs) concerned.push(wait);
    }
    this.#close(row, journal, closings(concerned, [signal]), appendMs);
    if (journal.isSuspended) this.#leftUntaken(row, signal);
  }

  /** Newer code may wait for this signal, so the first one with its name makes the run execute. */
  #leftUntaken(row: number, { at, name, appendMs }: Signal): void {
    if (untakenOf(this.#state, row)?.signals.find((each) => each.name === name)?.at === at) this.wake(row, appendMs);
  }

  /** Closes the waits for which the inbox has signals, and those that were due before such a signal. See model/event-order.ts. */
  deliver(row: number, appendMs: number): void {
    const journal = this.#state.journals.edit(row);
    if (journal === undefined || journal.isGathering) return;
    const { beforeEntry } = journal;
    journal.beforeEntry = null;
    if (journal.waits === undefined || journal.inbox === undefined) return;
    const nowMs = this.#state.rules >= replayRulesUndo ? appendMs : undefined;
    this.#close(row, journal, closings(this.closableWaits(row), journal.inbox, nowMs), appendMs, beforeEntry);
  }

  #close(
    row: number,
    journal: Journal,
    waits: readonly (readonly [Wait, Signal?])[],
    appendMs: number,
    beforeEntry: number | null = null,
  ): void {
    for (const [wait, signal] of waits) {
      if (signal === undefined) this.#noteDue(journal, wait);
      else {
        const place = beforeEntry === null ? undefined : journal.overtaken(beforeEntry, signal);
        if (place !== undefined) (journal.places ??= new Map()).set(signal.at, place);
        journal.take(signal);
      }
      this.add(row, { at: signal?.at ?? wait.id, closes: wait.id, appendMs });
    }
  }

  /** Updates `Journal.lateFrom`. */
  #noteDue(journal: Journal, wait: Wait): void {
    if (journal.inbox === undefined || wait.kind === StepKind.STEP_KIND_RETRY) return;
    if (this.#state.rules >= replayRulesConversations && journal.inbox[0]!.appendMs < lateFromMs(wait))
      (journal.lateFrom ??= new Map()).set(wait.id, lateFromMs(wait));
  }

  /** Call this when a lease of a run with a journal has ended. */
  leaseEnded(row: number, journal: Journal): void {
    journal.stored = undefined;
    journal.isWoken = false;
    journal.marks?.leaseEnded();
    this.#state.observer?.widerWorkers.changed(row);
    if (this.#state.rules < replayRulesMailbox) return;
    if ((journal.waits ?? journal.taken) !== undefined) journal.leasedEntries = journal.length;
    if (!journal.isGathering) return;
    journal.isGathering = false;
    this.deliver(row, this.#state.appendMs);
  }

  /**
   * Counts the tries of a run's steps for its processor's failure rate, from the run's first retry on.
   *
   * - Earlier steps don't count, because their successes would hide a step that always fails.
   * - Later steps do. Otherwise a long flow with one failed try would show a failure rate of 50%.
   * - A flow's first wait counts as a success. Otherwise flows that sleep for days would show only their failures.
   */
  #measure(row: number, step: taskd.Step, offset: number, appendMs: number): void {
    const { runs, queues } = this.#state;
    const activity = queues.tallies.measure(queues.of(row).tally, appendMs);
    const hasFailed = step.kind === StepKind.STEP_KIND_RETRY && step.errorName !== 'RetryAfter';
    if (hasFailed) activity?.failed(runs.id.get(row), offset, appendMs);
    else if (
      step.kind === StepKind.STEP_KIND_RESULT ||
      (opensWait(step.kind) && step.kind !== StepKind.STEP_KIND_RETRY)
    )
      activity?.succeeded(-1, appendMs);
  }

  /** StepDue: void if the wait is closed or gets the cancel, or the run has ended. */
  due({ run, wait }: taskd.StepDue, offset: number, appendMs: number): boolean {
    const { runs, journals } = this.#state;
    const row = runs.find(run);
    const journal = row === 0 || !runs.isLive(row) ? undefined : journals.edit(row);
    if (journal?.late?.delay?.id === wait) {
      cutLateDelay(this.#state, row, journal);
      this.#repeatLateBranch(row, journal, appendMs);
      return true;
    }
    const open = journal?.waits?.get(wait);
    if (open === undefined || open.dueMs < 0) return false;
    if (open.kind !== StepKind.STEP_KIND_RETRY && this.#getsCancel(row, open)) return false;
    this.#noteDue(journal!, open);
    this.add(row, { at: offset, closes: wait, appendMs });
    return true;
  }

  /** The run's open waits, oldest first, without those that only the cancel may close. */
  closableWaits(row: number): Iterable<Readonly<Wait>> {
    const waits = this.#state.journals.of(row)?.waits?.values() ?? [];
    return this.#state.runs.compensates(row) ? [...waits].filter((wait) => !this.#getsCancel(row, wait)) : waits;
  }

  /**
   * True if neither its time nor a signal may close this sleep or wait. Otherwise it could win a race while the worker
   * stores the cancel. Only the losers would throw then, and the flow would go on without undoing anything.
   */
  #getsCancel(row: number, wait: Readonly<Wait>): boolean {
    const { runs, rules } = this.#state;
    return runs.compensates(row) && rules >= replayRulesTogether && !goesOnAfterCancel(wait, rules);
  }

  /** RunWoken. It may arrive before the report of the suspension, or during a later lease that began without its `busyMs`. */
  woken(message: taskd.RunWoken, offset: number, appendMs: number): boolean {
    const { run, busyMs } = message;
    const { runs, journals } = this.#state;
    const row = runs.find(run);
    const journal = journals.edit(row);
    if (journal === undefined || !runs.isLive(row)) return false;
    if (message.triesWorker && this.#state.rules >= replayRulesDeploys) {
      if (journal.mismatch !== undefined || (journal.isSuspended && untakenOf(this.#state, row)))
        this.wake(row, appendMs);
      return true;
    }
    if (busyMs === 0 && this.#state.rules >= replayRulesUndo) {
      if (runs.isErased(row) || !countLateFailure(this.#state, row, journal, message, { offset, appendMs }))
        return false;
      if (journal.late!.count === 1) this.#repeatLateBranch(row, journal, appendMs);
      return true;
    }
    if (busyMs === 0 && this.#state.rules >= replayRulesTogether) {
      if (journal.hasFailedLate) return false;
      journal.hasFailedLate = true;
    }
    journal.busyMs = Math.max(journal.busyMs, busyMs);
    this.#state.outputs.woken(row);
    // Code that wakes its run after each suspension, but stores nothing, must not keep the run busy for ever.
    if (journal.idleSuspensions >= stopsMax) return true;
    if (runs.isLeased(row)) journal.isWoken = true;
    else if (journal.isSuspended) journal.idleSuspensions++;
    this.wake(row, appendMs);
    return true;
  }

  /** The delays between late failures limit these executions, so they don't count as idle. */
  #repeatLateBranch(row: number, journal: Journal, appendMs: number): void {
    this.#state.outputs.woken(row);
    if (this.#state.runs.isLeased(row)) journal.isWoken = true;
    this.wake(row, appendMs);
  }

  /** Every entry is added here. Closes the entry's wait, wakes the run if it is suspended, and notifies its watchers. */
  add(row: number, entry: Entry): void {
    const { runs, journals, observer } = this.#state;
    const journal = journals.ensure(row);
    const wait = journal.waits?.get(entry.closes);
    if (wait !== undefined) observer?.waitTimers.disarm(row, wait);
    forgetLateFailures(this.#state, row, journal);
    journal.add(entry);
    this.wake(row, entry.appendMs);
    runs.watches.stepped(row);
  }

  /** Like `add`, for the end of a child. */
  closeCall(caller: number, entry: Entry, hasFailed: boolean, end: ChildEnd): void {
    const row = this.#state.runs.find(caller);
    const journal = this.#state.journals.ensure(row);
    noteChildEnd(this.#state, row, entry.closes, end);
    if (hasFailed && this.#state.rules >= replayRulesTogether) (journal.failedCalls ??= []).push(entry.closes);
    this.add(row, entry);
  }

  /**
   * Makes the run READY if it is suspended, unless its cancelled children are still at work. If the run was waiting for
   * the budgets of a step, that wait ends, because the run now has other work.
   */
  wake(row: number, appendMs: number): void {
    const { runs, journals } = this.#state;
    if (journals.isSuspended(row) ? journals.awaitsChildren(row) : !this.awaitsBudgets(row)) return;
    if (runs.isLeased(row)) {
      journals.ensure(row).awaitedStep = undefined;
      return;
    }
    this.#waiting.stopWaiting(row);
    this.stopAwaitingBudgets(row);
    this.#waiting.startSoon(row, appendMs);
  }

  awaitsBudgets(row: number): boolean {
    const { journals } = this.#state;
    return journals.isResumed(row) && journals.of(row)!.awaitedStep !== undefined;
  }

  /**
   * Lets a run whose lease has just ended wait for the budgets of a step. Only the app's home shard has budgets. A
   * run in another shard can't queue for them, so it is executed again after a delay, and its worker asks again.
   */
  awaitBudgets(row: number, step: taskd.AwaitedStep, appendMs: number): void {
    const { journals, queues } = this.#state;
    const journal = journals.ensure(row);
    const names = step.uses.map(({ name }) => name!);
    journal.awaitedStep = step;
    if (names.every((name) => queues.of(row).app.budgets.has(name))) {
      queues.routeStep(row, names);
      this.#waiting.startSoon(row, appendMs);
      return;
    }
    const waitMs = payAgainMsMin * 2 ** journal.idleSuspensions;
    if (waitMs < payAgainMsMax) journal.idleSuspensions++;
    this.#waiting.waitFor(row, RunState.SCHEDULED, Math.min(waitMs, payAgainMsMax), appendMs);
  }

  /** The run must not be leased or in a queue. */
  stopAwaitingBudgets(row: number): void {
    const { journals, queues } = this.#state;
    if (queues.of(row).route?.stepBudgets !== undefined) queues.routeStep(row, undefined);
    if (journals.of(row)?.awaitedStep !== undefined) journals.ensure(row).awaitedStep = undefined;
  }

  /** Call this when a lease of the run ends, and a later one will go on with its attempt. */
  attemptRests(row: number): void {
    const { runs, journals, hasResumptions } = this.#state;
    if (hasResumptions) journals.ensure(row).began ??= { dueMs: runs.due.get(row), startedMs: runs.started.get(row) };
  }

  /** Call this when the run's attempt has failed or is lost, after its lease has ended. Its next lease is a new start. */
  attemptEnded(row: number): void {
    const { runs, journals, gates } = this.#state;
    const journal = journals.edit(row);
    if (journal === undefined) return;
    this.stopAwaitingBudgets(row);
    this.#state.payments.forgetCorrections(row);
    forgetLateFailures(this.#state, row, journal);
    runs.due.set(row, journals.dueMs(row));
    runs.started.set(row, journals.startedMs(row));
    journal.began = undefined;
    journal.isResumed = false;
    gates.stopResting(row);
  }

  /** The waits of an ended run stay open, without timers, because the replay of a dead letter goes on with them. */
  runEnded(row: number): void {
    this.attemptEnded(row);
    const waits = this.#state.journals.of(row)?.waits;
    if (waits !== undefined) for (const wait of waits.values()) this.#state.observer?.waitTimers.disarm(row, wait);
  }

  open(row: number, journal: Journal, wait: Wait, appendMs: number): void {
    const takesAtOnce = wait.kind === StepKind.STEP_KIND_WAIT && this.#state.rules < replayRulesMailbox;
    const signal = takesAtOnce ? journal.inbox?.find(({ name }) => name === wait.name) : undefined;
    if (signal !== undefined) {
      this.#close(row, journal, [[wait, signal]], appendMs);
      return;
    }
    (journal.waits ??= new SmallMap()).set(wait.id, wait);
    this.#state.observer?.waitTimers.arm(row, wait);
  }
}

/** Updates `Journal.tries`. */
function noteTry(journal: Journal, { kind, name }: taskd.Step, id: number): void {
  const ids = journal.tries?.get(name);
  if (ids !== undefined) ids.push(id);
  else if (kind === StepKind.STEP_KIND_RETRY || kind === StepKind.STEP_KIND_MARK)
    (journal.tries ??= new Map()).set(name, [id]);
}

/** Updates `Journal.failedTries`. The success of another step says nothing about the one that is retried. */
function noteFailedTries(journal: Journal, { kind, name, errorName, isCancel }: taskd.Step, id: number): void {
  const { failedTries, undoing } = journal;
  if (kind === StepKind.STEP_KIND_RETRY && errorName !== 'RetryAfter') {
    const before = failedTries !== undefined && failedTries.at > (undoing?.since ?? -1) ? failedTries.count : 0;
    journal.failedTries = { count: before + 1, at: id };
  } else if (failedTries !== undefined && (isCancel || (kind < StepKind.STEP_KIND_MARK && journal.wasRetried(name))))
    journal.failedTries = undefined;
}

const isRetry = (journal: Journal, { kind, name }: taskd.Step): boolean =>
  kind === StepKind.STEP_KIND_RETRY || journal.wasRetried(name);

export function waitOf(step: taskd.Step, id: number, appendMs: number, rules: number): Wait {
  const { kind, name, signalName, signalNames: names, untilMs, delayMs } = step;
  const isTimed = kind !== StepKind.STEP_KIND_CALL;
  const isDelay = isTimed && untilMs == null && delayMs != null;
  const wait: Wait = {
    id,
    kind,
    name: (kind === StepKind.STEP_KIND_WAIT && signalName) || name,
    dueMs: isDelay ? appendMs + delayMs : ((isTimed ? untilMs : null) ?? -1),
    sinceMs: isDelay ? appendMs : 0,
  };
  if (step.isUncancellable && rules >= replayRulesTogether) wait.isUncancellable = true;
  if (step.keepsWork && rules >= replayRulesStopping) wait.keepsWork = true;
  if (step.about && rules >= replayRulesConversations) wait.about = step.about;
  const isList = kind === StepKind.STEP_KIND_WAIT && names.length > 0 && rules >= replayRulesMailbox;
  return isList ? { ...wait, names, name: names.join(', ').slice(0, stepNameLengthMax) } : wait;
}
