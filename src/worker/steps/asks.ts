/** Takes the processor's calls of `step`, `sleep`, `waitFor`, `call` and `patched`, and its notes, and settles their promises. */
import { invalid } from '../../base/errors.js';
import { thrownMessage } from '../../base/thrown.js';
import {
  checkSubmitOptions,
  type DeclaredTask,
  encodeArguments,
  isTask,
  partsOf,
  submissionOf,
  submitNames,
} from '../../model/declared-task.js';
import { addressOf } from '../../model/event-order.js';
import { checkNoRival, checkUnusedName } from '../../model/flow-rules.js';
import type { Submission } from '../../model/job-definition.js';
import { decodePayload, type PayloadFormat, resultValue, withClasses } from '../../model/payload.js';
import { patchName, replyName, restartName, statusName, timeName, undoName } from '../../model/step-keys.js';
import { signalSchema } from '../../model/task-signals.js';
import { hasTimeLimit, needsTimeLimit } from '../../model/widening.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { inPresentContext } from '../../runtime/node/scope.js';
import type { Span } from '../../runtime/node/tracing.js';
import { insteadOfCrash, neverUnhandled } from '../../runtime/node/unhandled.js';
import { AttemptStopped } from '../attempts/run-error.js';
import { Ask, type AskOwner, type NoteKind, type Shared } from './ask.js';
import type { Hand } from './core/execution-core.js';
import type { Slot, SlotKind } from './core/slot.js';
import { ErrorClassifier } from './error-classifier.js';
import type { LeftOff, Step } from './journal-link.js';
import { type BadSignal, messageOf } from './messages.js';
import { RestartChildren } from './restart-children.js';
import type { ChildRun, StepOptions, TaskCallOptions, UndoOptions, WaitOptions } from './step-context.js';
import { rejectionStep } from './step-errors.js';
import { StepPromise } from './step-promise.js';
import {
  callStep,
  catchUpOf,
  checkedSignalNames,
  checkKeep,
  checkStepName,
  isCancellableWait,
  replyStep,
  type StepWork,
  sleepStep,
  statusStep,
  stepWork,
  taskChild,
  undoNames,
  undoOf,
  waitStep,
} from './step-requests.js';
import { resultsOf, type StepTries } from './step-tries.js';

const { StepKind } = taskd;

const taskCallNames = { ...submitNames, cancellable: true, keep: true, catchUp: true, ...undoNames } as const;

export class Asks implements AskOwner {
  /** Gets each request once it has its slot. It is called in the async context of the request. */
  onEntered: ((ask: Ask) => void) | undefined;
  readonly #shared: Shared;
  readonly #tries: StepTries;
  readonly #onAwaited: (ask: Ask) => void;
  readonly #names = new Set<string>();
  #children: RestartChildren | undefined;
  #classifier: ErrorClassifier<Ask> | undefined;
  /** The latest wait for each address, and for each signal the number of the waits for that signal alone. */
  #signalWaits: { readonly latest: Map<string, Ask>; readonly numbers: Map<string, number> } | undefined;
  #listWaits = 0;
  #statuses = 0;
  #restarts = 0;
  /** The requests that came before the journal was read. */
  #early: (() => void)[] = [];
  #hands = 0;

  constructor(shared: Shared, tries: StepTries, onAwaited: (ask: Ask) => void) {
    this.#shared = shared;
    this.#tries = tries;
    this.#onAwaited = onAwaited;
  }

  get children(): RestartChildren {
    return (this.#children ??= new RestartChildren(this.#shared, this));
  }

  get classifier(): ErrorClassifier<Ask> {
    return (this.#classifier ??= new ErrorClassifier(this.#shared.core, this.#shared.attempt));
  }

  /**
   * `given` and `options` are the second and third argument of the function `kind`. In a call of a task, `given` is the
   * task, and `options` is a pair: the child's arguments, and the call's options. The `name` of a wait may be a list.
   */
  add(kind: SlotKind, name: string, given: unknown, options: unknown): Promise<unknown> {
    const ask = new Ask(kind, name, this.#hands, this);
    try {
      if (kind === 'waitFor') ask.signals = Array.isArray(name) ? checkedSignalNames(name) : name;
      if (typeof ask.signals !== 'object') checkStepName(name, `the name of a ${kind}`);
      this.#checkAllowed(kind, name);
      this.#prepare(ask, given, options as StepOptions | undefined);
      if (catchUpOf(kind, ask.name, given, options) ?? this.#shared.attempt.flow.defaults.catchUp) ask.isCatchUp = true;
      if (ask.find === undefined) checkUnusedName(this.#names, ask.name);
      this.#accept(ask);
    } catch (error) {
      ask.reject(error);
    }
    if (kind === 'call') this.children.calls.push(ask);
    return ask.promise;
  }

  /** For a call of `now`. */
  addTime(): Promise<unknown> {
    const { core } = this.#shared;
    const ask = new Ask('step', timeName(1), this.#hands, this);
    try {
      this.#checkAllowed('now', ask.name);
      const { isPrompt } = core;
      const afterStep = isPrompt ? core.trail.latestName : null;
      ask.find = () => core.numbered.time(core.trail, isPrompt);
      ask.isCancellable = false;
      ask.isTime = ask.isCatchUp = true;
      ask.begin = () => ({ kind: StepKind.STEP_KIND_RESULT, name: ask.name, afterStep });
      this.#accept(ask);
    } catch (error) {
      ask.reject(error);
    }
    return ask.promise;
  }

  cancelCalled(ask: Ask): Promise<unknown> {
    const { attempt, unsettled } = this.#shared;
    return ask.cancelling ?? (unsettled.has(ask) ? attempt.flow.ask('cancel', ask.name, ask) : this.cancel(ask));
  }

  /** See `Cancellable.cancel`. */
  cancel(ask: Ask): Promise<unknown> {
    const { core, unsettled } = this.#shared;
    try {
      this.#checkAllowed('cancel of', ask.name);
    } catch (error) {
      return StepPromise.create((_, reject) => reject(error));
    }
    const awaitedChanged = (isAwaited: boolean): void => {
      ask.isCancelAwaited = isAwaited;
      if (isAwaited && unsettled.has(ask)) this.#onAwaited(ask);
      this.review(ask);
    };
    if (unsettled.has(ask)) this.whenLoaded(() => ask.slot && core.cancel(ask.slot, identityOf(ask)));
    return (ask.cancelling = StepPromise.create(
      (resolve, reject) =>
        StepPromise.observe(
          ask.promise,
          () => resolve(false),
          (error) =>
            error instanceof AttemptStopped ? reject(error) : resolve(ask.slot?.end === 'cancelled by its code'),
        ),
      { awaitedChanged },
    ));
  }

  /** For a reply, `wait` and `waitId` are the name and the id of the entry that has opened its signal's wait. */
  addNote(kind: NoteKind, wait: string, value: unknown, waitId: number): Promise<unknown> {
    const name = kind === 'setStatus' ? statusName(++this.#statuses) : replyName(wait);
    const ask = new Ask('step', name, this.#hands, this);
    try {
      this.#checkAllowed(kind, name);
      if (kind !== 'setStatus') checkUnusedName(this.#names, name, wait);
      const { attempt, core } = this.#shared;
      const { format } = attempt;
      let step: Step;
      if (kind === 'setStatus') step = statusStep(name, value, format);
      else if (kind === 'reply') step = replyStep(name, value, waitId, format);
      else step = rejectionStep(name, value, waitId, attempt.classes);
      ask.begin = () => step;
      if (kind === 'setStatus') {
        const { isPrompt } = core;
        ask.find = () => (step.name = core.numbered.status(core.trail.latest, step.value!, isPrompt));
      }
      ask.isNote = ask.isCatchUp = true;
      // The cancel goes to the next step or wait instead, so that a sender gets its reply.
      ask.isCancellable = false;
      this.#accept(ask);
    } catch (error) {
      // The code may not await this promise.
      this.#refuse(ask, error, `${kind} has stored nothing`);
    }
    return ask.promise;
  }

  /** For a call of `restart` after a cancel. Like a sleep, it never begins, and each execution gets the cancel there. */
  addCancelledRestart(): Promise<unknown> {
    const ask = new Ask('sleep', restartName(++this.#restarts), this.#hands, this);
    ask.isRestart = true;
    if (this.#shared.broken === undefined) this.#accept(ask);
    else ask.reject(stopFor(this.#shared.broken));
    return ask.promise;
  }

  /** Asks for the undo of the step or call `name`, whose mark has the id `mark`. */
  addUndo(name: string, mark: number, work: StepWork): Ask {
    const ask = new Ask('step', undoName(name), this.#hands, this);
    ask.undoes = mark;
    ask.isCancellable = false;
    this.#tries.prepare(ask, work);
    this.#accept(ask);
    return ask;
  }

  /** The entries of the notes that are not on disk, in the order of their calls. */
  get unstoredNotes(): Step[] {
    const isUnstored = ({ isNote, slot }: Ask): boolean =>
      !!isNote && (slot?.state !== 'done' || slot.unstoredEnd !== undefined);
    return [...this.#shared.unsettled].filter(isUnstored).map(({ begin }) => begin!()!);
  }

  /** Call this when the processor has thrown. Its notes may follow from an unstored failure, so they must not be stored. */
  warnOfLostNotes(): void {
    const [first] = this.unstoredNotes;
    if (first === undefined) return;
    const problem = `the processor has thrown without waiting for "${first.name}", so that is not stored`;
    this.#shared.attempt.warn(`${problem}: await each setStatus and reply`);
  }

  #accept(ask: Ask): void {
    if (ask.find === undefined) this.#names.add(ask.name);
    this.#shared.unsettled.add(ask);
    const enter = (): void => this.#enter(ask);
    this.whenLoaded(this.onEntered === undefined ? enter : inPresentContext(enter));
  }

  /** Rejects the request, and writes a warning unless an earlier execution has done so. */
  #refuse(ask: Ask, error: unknown, what: string): void {
    const { attempt, core, broken } = this.#shared;
    if (broken === undefined && !core.isRepeating) attempt.warn(`${what}: ${thrownMessage(error)}`);
    ask.reject(error);
  }

  patched(name: string): Promise<unknown> {
    return new Promise((resolve, reject) => {
      checkStepName(name, 'the name of a patch');
      this.#checkAllowed('patched', name);
      this.whenLoaded(() => {
        const { core, broken } = this.#shared;
        if (broken === undefined) resolve(core.patched(patchName(name)));
        else reject(stopFor(broken));
      });
    });
  }

  /** Call this when the journal was read, or can't be. */
  enterEarly(): void {
    for (const enter of this.#early.splice(0)) enter();
  }

  /** Returns a promise if an asynchronous schema delays the outcome. No other may be handed out before it resolves. */
  hand({ slot, outcome }: Hand<Ask>): Promise<void> | undefined {
    const ask = slot.ask!;
    this.#hands++;
    this.#shared.unsettled.delete(ask);
    const isUnexpected = slot.stored && needsTimeLimit(slot.stored) && !hasTimeLimit(ask.begin!()!);
    if (isUnexpected && this.#shared.core.mustFit(slot))
      return void this.#leave(ask, { step: slot.name, missing: slot.name });
    ask.begin = undefined;
    if (outcome.isCancel && slot.follows === 'a failure') this.#noteRefusal(slot);
    if (outcome.kind === StepKind.STEP_KIND_SIGNAL) return this.#handSignal(ask, outcome);
    try {
      if (ask.isTime && !slot.hasFailed) ask.fulfil(slot.stored!.lastMs || this.#shared.clock.wallMs());
      else if (outcome.kind !== StepKind.STEP_KIND_FAILURE) {
        ask.fulfil(
          ask.isNote || ask.undoes !== undefined
            ? undefined
            : valueOfOutcome(slot, outcome, this.#shared.attempt.format),
        );
      } else {
        // The step has probably failed because of the stop. That isn't stored, so no other execution has to agree.
        const isStop = slot.unstoredEnd !== undefined && this.#shared.core.isStopped;
        const error = isStop ? this.#tries.abortReason : this.#shared.errorClasses.errorOf(slot, outcome);
        this.classifier.handed(error, slot, ask.thrown);
        insteadOfCrash(error!, () => this.#shared.fail(error!));
        // `restart` throws a child's failure that no code handles.
        ask.reject(error instanceof AttemptStopped || ask.holdsRestart ? neverUnhandled(error!) : error);
      }
    } catch (error) {
      ask.reject(error);
    }
    return undefined;
  }

  /** The code must not get the outcome that was handed out for this request. */
  #leave(ask: Ask, leftOff: LeftOff): void {
    this.#shared.unsettled.add(ask);
    this.#shared.core.leave(leftOff);
  }

  #handSignal(ask: Ask, signal: Step): Promise<void> | undefined {
    const refuse = (error: unknown): void => {
      if (error instanceof AttemptStopped) {
        this.#shared.core.cancelInstead(ask.slot!);
        this.classifier.handed(error, ask.slot!, undefined);
        ask.reject(error);
      } else this.#refuse(ask, error, `waitFor "${ask.name}" has failed`);
    };
    const leave: BadSignal = (leftOff) => this.#leave(ask, leftOff);
    const give = (message: unknown): void => void (message !== undefined && ask.fulfil(message));
    try {
      const message = messageOf(this.#shared, ask, signal, leave);
      if (message instanceof Promise) return message.then(give, refuse);
      give(message);
    } catch (error) {
      refuse(error);
    }
    return undefined;
  }

  /** Call this when the processor returns. Warns of the steps and calls that it leaves behind, except the losers of races. */
  warnOfForgotten(): void {
    const [first, ...others] = [...this.#shared.unsettled].filter(
      ({ kind, slot, isAwaited, isNote, cancelling, handsBefore }) => {
        if ((kind !== 'step' && kind !== 'call') || isNote || cancelling || slot?.state === 'done') return false;
        return !(slot?.isAwaited ?? isAwaited) || ((slot?.state ?? 'new') === 'new' && handsBefore === this.#hands);
      },
    );
    if (first === undefined) return;
    const what = `${first.kind} "${first.name}"${others.length === 0 ? '' : ` and ${others.length} more`}`;
    const problem = `the processor has returned without waiting for ${what}, so that work may not be done`;
    this.#shared.attempt.warn(`${problem}: await each step and call`);
  }

  /** Checks the arguments, and sets `ask.begin`. */
  #prepare(ask: Ask, given: unknown, options: StepOptions | undefined): void {
    const { attempt, clock, spans } = this.#shared;
    const { kind, name } = ask;
    if (kind === 'step') {
      const work = stepWork(name, given, options, attempt.flow.defaults.stepRetry);
      ask.isCancellable = work.isCancellable;
      if (work.uses !== undefined) ask.uses = work.uses;
      this.#declareUndo(ask, options, work);
      this.#tries.prepare(ask, work);
    } else if (kind === 'call' && isTask(given)) {
      this.#prepareTaskCall(ask, given, ...(options as [unknown, TaskCallOptions?]));
    } else if (kind === 'call') {
      const step = callStep(name, given as ChildRun, options, clock, attempt.format);
      const [parent, { traceparent }] = [spans?.active, given as ChildRun];
      ask.isCancellable = !step.isUncancellable;
      // Like `cancellable`, the undo also counts where a step has it.
      this.#declareUndo(ask, { ...options, ...(given as ChildRun) });
      ask.begin = () => this.#opening(ask, step, parent, traceparent);
    } else {
      const step = kind === 'sleep' ? sleepStep(name, given, clock) : this.#nextWait(ask, given as WaitOptions);
      ask.isCancellable = isCancellableWait(
        kind,
        name,
        (kind === 'sleep' ? options : given) as WaitOptions | undefined,
      );
      if (!ask.isCancellable) step.isUncancellable = true;
      ask.begin = () => step;
    }
  }

  #declareUndo(ask: Ask, options: UndoOptions | undefined, work?: StepWork): void {
    const undo = undoOf(ask, options, this.#shared.attempt.flow.defaults.stepRetry, work);
    if (undo !== undefined) ask.undo = undo;
  }

  #opening(ask: Ask, call: Step, parent: Span | undefined, traceparent: string | undefined): Step {
    if (ask.undo !== undefined) call.hasUndo = true;
    const own = parent && this.#shared.spans!.beginCall(call, parent);
    if (own !== undefined) call.child!.traceparent = traceparent ?? own;
    return call;
  }

  /** The schema is checked only when the call begins, so that a stored call doesn't depend on it. */
  #prepareTaskCall(ask: Ask, task: DeclaredTask, args: unknown, options?: TaskCallOptions): void {
    const { attempt, clock, core, plan, spans } = this.#shared;
    const { format } = attempt.stepHost!;
    ask.classes = partsOf(task).classes;
    checkSubmitOptions(options, `call "${ask.name}"`, taskCallNames);
    this.#declareUndo(ask, options);
    checkKeep(ask.name, options);
    const given = { ...options, ...(task.app !== attempt.app && { app: task.app }) };
    const bytes = encodeArguments(task, args, format);
    const parent = spans?.active;
    const open = (child: Submission): void => {
      const step = callStep(ask.name, taskChild(ask.name, child), undefined, clock, format);
      core.store(ask.slot!, this.#opening(ask, step, parent, given.traceparent));
      plan();
    };
    const fail = (error: unknown): void => this.#tries.failUnstored(ask.slot!, error);
    ask.isCancellable = given.cancellable !== false;
    ask.begin = inPresentContext(() => {
      try {
        const child = submissionOf(task, bytes, given, format);
        if (child instanceof Promise) {
          const { isStopped } = core;
          const isTooLate = (): boolean => core.isStopped && !isStopped && ask.isCancellable;
          child.then((checked) => (isTooLate() ? fail(this.#tries.abortReason) : open(checked))).catch(fail);
        } else open(child);
      } catch (error) {
        fail(error);
      }
      return undefined;
    });
  }

  #nextWait(ask: Ask, options: WaitOptions | undefined): Step {
    const { attempt, clock, unsettled } = this.#shared;
    const signals = ask.signals as string | string[];
    const names = [signals].flat();
    const { latest, numbers } = (this.#signalWaits ??= { latest: new Map(), numbers: new Map() });
    if (attempt.task !== undefined) for (const name of names) signalSchema(attempt.task, name);
    const isList = typeof signals !== 'string';
    const number = (isList ? this.#listWaits : (numbers.get(signals) ?? 0)) + 1;
    const step = waitStep(signals, number, clock, options);
    const about = step.about ?? '';
    checkNoRival(names, (name) => {
      const rival = latest.get(addressOf(name, about));
      return unsettled.has(rival) && rival.cancelling === undefined ? rival.name : undefined;
    });
    ask.name = step.name!;
    ask.find = () => {
      const found = this.#shared.core.numbered.wait(signals, about, number, ask.isCancellable);
      if (!isList && found !== signals) step.signalName = signals;
      return (step.name = found);
    };
    if (isList) this.#listWaits = number;
    else numbers.set(signals, number);
    for (const name of names) latest.set(addressOf(name, about), ask);
    return step;
  }

  whenLoaded(enter: () => void): void {
    if (this.#shared.core.isLoaded) enter();
    else this.#early.push(enter);
    this.#shared.plan();
  }

  #checkAllowed(kind: string, name: string): void {
    if (this.#shared.broken !== undefined) throw stopFor(this.#shared.broken);
    const outer = this.#tries.origin.current();
    if (outer === undefined) return;
    const problem = `${kind} "${name}" was called in the function of step "${outer.step}"`;
    const remedy = 'call it in the processor, before or after that step';
    const ofQueue = 'If a queue that both share has called it, wrap the queued function in AsyncResource.bind';
    throw invalid(`${problem}: ${remedy}. ${ofQueue}`);
  }

  #enter(ask: Ask): void {
    const { core, unsettled } = this.#shared;
    const { kind } = ask;
    const name = ask.find === undefined ? ask.name : (ask.name = ask.find());
    let slot: Slot<Ask> | undefined;
    try {
      if (ask.find !== undefined) {
        checkUnusedName(this.#names, name);
        this.#names.add(name);
      }
      slot = core.ask(name, kind, ask);
    } catch (error) {
      unsettled.delete(ask);
      ask.reject(error);
      return;
    }
    if (slot === undefined) return;
    ask.slot = slot;
    if (kind === 'waitFor') core.widen(slot, ask.begin!()!);
    if (isAwaitedAtAll(ask)) core.outcomes.await(slot);
    this.onEntered?.(ask);
    if (slot.follows === 'the cancel' && core.getsCancel(slot)) this.#noteRefusal(slot);
  }

  #noteRefusal(slot: Slot<Ask>): void {
    const { attempt } = this.#shared;
    if (slot.ask!.isRestart || !slot.mayUndoWork(slot.kind, slot.hasUndo)) return;
    const isRepeated =
      slot.end === 'cancelled' && !slot.unstoredEnd && slot.stored!.lastIndex < attempt.flow.start.length;
    attempt.flow.noteRefusal(slot.kind, [slot.ask!.signals ?? slot.name].flat()[0]!, isRepeated);
  }

  awaitedChanged(ask: Ask, isAwaited: boolean): void {
    if (!this.#shared.unsettled.has(ask)) return;
    if (isAwaited) this.#onAwaited(ask);
    ask.isAwaited = isAwaited;
    this.review(ask);
  }

  /** Tells the core whether anything awaits the request. */
  review(ask: Ask): void {
    const { core, unsettled, plan } = this.#shared;
    if (!unsettled.has(ask)) return;
    if (ask.slot !== undefined && isAwaitedAtAll(ask)) core.outcomes.await(ask.slot);
    else if (ask.slot !== undefined)
      core.outcomes.abandon(ask.slot, () => StepPromise.isOnlyRaced(ask.promise) && !core.hasOldRules);
    plan();
  }
}

const isAwaitedAtAll = ({ isAwaited, isCancelAwaited, holdsRestart }: Ask): boolean =>
  isAwaited || isCancelAwaited === true || holdsRestart === true;

/** The fields by which a later execution finds a wait for signals. */
function identityOf({ kind, begin }: Ask): Step {
  if (kind !== 'waitFor') return {};
  const { signalName = null, signalNames = null, about = null } = begin!()!;
  return { signalName, signalNames, about };
}

/** What the requests of an execution reject with when it has to give up its lease because of `error`. */
export function stopFor(error: Error): AttemptStopped {
  return neverUnhandled(Object.assign(new AttemptStopped('lease-lost', error.message), { cause: error }));
}

export function valueOfOutcome({ kind, name, ask }: Slot<Ask>, outcome: Step, format: PayloadFormat): unknown {
  if (outcome.kind === StepKind.STEP_KIND_DUE) return undefined;
  const bytes = outcome.value ?? new Uint8Array(0);
  if (kind === 'call') {
    const ofChild = withClasses(format, ask?.classes);
    return resultValue(bytes, ofChild, `the results of call "${name}"`);
  }
  return outcome.isBytes ? Buffer.from(bytes) : decodePayload(bytes, resultsOf(name), format);
}
