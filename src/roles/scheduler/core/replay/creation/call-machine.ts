import { type ChildEnd, childEndOf } from '../../../../../model/marks.js';
import {
  replayRulesBudgets,
  replayRulesConversations,
  replayRulesDeclarations,
  replayRulesOutcomes,
  replayRulesTiming,
  replayRulesTogether,
} from '../../../../../model/replay-rules.js';
import { callDepthMax, childCancelled } from '../../../../../model/steps.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { correctionOf } from '../../derived/corrections.js';
import { usesOfReplay } from '../../derived/fixed-settings.js';
import { freeKeyRefusal } from '../../derived/key-refusals.js';
import { noBytes } from '../../formats/hot-records.js';
import { type CallId, callKey, type Guest } from '../../tables/relations/calls.js';
import { heldKeyForms } from '../../tables/relations/held-keys.js';
import { callerConflict } from '../../tables/relations/run-lines.js';
import type { Tables } from '../../tables/shard-state.js';
import type { RunMachine } from '../runs/run-machine.js';
import type { RunCreator } from './run-creator.js';

const superseded =
  'the earlier child of this call is superseded by a newer run with its key: if its arguments are still right, replay from this step';
const undone =
  'the earlier child of this call has undone its steps, and is gone: replay from this step to get a new child, with new keys';
const heldUp = 'the earlier child of this call is held up by another run: replay again when that has ended';

type State = Tables<
  | 'runs'
  | 'stopFacts'
  | 'queues'
  | 'erasures'
  | 'journals'
  | 'recencies'
  | 'budgets'
  | 'relations'
  | 'calls'
  | 'gates'
  | 'windDowns'
  | 'stopFacts'
  | 'rules'
  | 'continueTrace'
  | 'specs'
  | 'tasks'
>;

/**
 * Applies the records that create children, and those of calls.proto. A child that can't be created as it was asked for
 * is created as an invalid run. The owner refuses it, and that closes its call with the reason.
 */
export class CallMachine {
  readonly #state: State;
  readonly #runs: RunMachine;
  readonly #creator: RunCreator;

  constructor(state: State, runs: RunMachine, creator: RunCreator) {
    this.#state = state;
    this.#runs = runs;
    this.#creator = creator;
  }

  /** Call this when a RunStep has taken effect. */
  stepStored(message: taskd.RunStep, id: number, appendMs: number): void {
    const { runs, calls } = this.#state;
    const step = message.step as taskd.Step;
    if (step.closes != null && calls.open.get(step.closes)?.run === message.run) {
      this.#runs.children.cancel(step.closes, id, appendMs);
    }
    if (step.kind === taskd.StepKind.STEP_KIND_CANCEL) this.#cancelByCode(message.run, step.cancels, id, appendMs);
    if (step.kind !== taskd.StepKind.STEP_KIND_CALL) return;
    const { run } = message;
    if (step.childShard != null) {
      calls.addCall({ id, appendMs, run, appId: step.child?.appId ?? 0, shard: step.childShard, child: -1 });
      this.#state.recencies.calledGuest(runs.find(message.run));
      return;
    }
    const { appId, caller } = calls.callerOf(run);
    calls.addCall({ id, appendMs, run, appId, shard: -1, child: id });
    const origin = calls.originOf(message.run, step.name, -1);
    this.#create(id, { ...step.child, appId }, new taskd.Caller({ ...caller, ...origin }), '', appendMs);
    this.#state.recencies.share(runs.find(message.run), runs.find(id));
  }

  /** The call stays open until its child has ended. */
  #cancelByCode(run: number, id: number, offset: number, appendMs: number): void {
    const call = this.#state.calls.open.get(id);
    if (call?.run !== run || call.cancelAt !== undefined) return;
    this.#state.calls.cancelByCode(call, offset);
    if (call.shard < 0) this.#runs.stops.cancelled(call.child, offset, appendMs);
  }

  taken({ call, caller, callerAppId, child, earlier }: taskd.CallTaken, id: number, appendMs: number): boolean {
    const { calls, queues } = this.#state;
    if (call == null || caller == null || calls.guests.has(callKey(call as CallId))) return false;
    const appId = child?.appId ?? callerAppId;
    const app = queues.app(appId);
    const { isDeleted } = app;
    const refusal =
      child == null
        ? 'the call was lost to damage on disk'
        : isDeleted && appId !== callerAppId
          ? "the child's app was deleted: to create it again, put a job or submit a run"
          : '';
    const guest: Guest = { call: call as CallId, appId, child: id, state: 0, cause: 0 };
    if (earlier != null && refusal === '') {
      return this.#adopt(guest, earlier as taskd.EarlierChild, caller as taskd.Caller, child!, appendMs);
    }
    calls.addGuest(guest);
    this.#create(id, { ...child, appId }, caller as taskd.Caller, refusal, appendMs);
    if (refusal !== '') app.isDeleted = isDeleted;
    return true;
  }

  /** Gives a call the run of an earlier call. Returns false if that run has changed since the owner looked. */
  #adopt(
    guest: Guest,
    { run, state, cause, isSuperseded, isUndone, isCorrected }: taskd.EarlierChild,
    caller: taskd.Caller,
    child: taskd.RunSubmit.$Properties,
    appendMs: number,
  ): boolean {
    const { runs, calls, relations, erasures, recencies, budgets, queues, rules } = this.#state;
    if (erasures.covers(guest.appId, run) && !((isSuperseded || isUndone) && rules >= replayRulesOutcomes))
      return false;
    if (state !== 0) {
      calls.addGuest({ ...guest, child: run, state, cause });
      this.#state.windDowns.beginLocal(run);
      return true;
    }
    const id = guest.child;
    const refuse = (refusal: string): true => {
      calls.addGuest(guest);
      this.#create(id, { ...child, appId: guest.appId }, caller, refusal, appendMs);
      return true;
    };
    if (isSuperseded) return refuse(superseded);
    if (isUndone) return refuse(undone);
    const row = runs.find(run);
    if (row === 0 || !(runs.isLive(row) || runs.isDeadLetter(row))) return false;
    if (runs.isLive(row) && !calls.liveGuests.has(run) && !calls.open.has(run)) {
      calls.addGuest({ ...guest, child: run });
      return true;
    }
    if (runs.isLive(row)) return refuse(heldUp);
    if (recencies.isSuperseded(row)) return refuse(superseded);
    const given = { ...child, arguments: child.arguments ?? noBytes, labels: child.policy?.labels ?? [] };
    const checked = isCorrected ? correctionOf(this.#state, row, given) : undefined;
    // A child that can't be corrected, such as one with parts, is replayed as it was.
    const correction = typeof checked === 'string' ? undefined : checked;
    const uses = usesOfReplay(this.#state, row, correction?.arguments !== undefined);
    const misfit =
      rules >= replayRulesTogether ? budgets.problem(queues.of(row).app, uses, correction?.labels ?? row) : '';
    if (misfit !== '') return refuse(misfit);
    if (!this.#creator.childReplayed(id, row, appendMs, correction)) return refuse(heldUp);
    calls.addGuest(guest);
    relations.setCaller(runs, runs.find(id), caller);
    this.#state.gates.reviewLender(runs.find(id));
    this.#state.continueTrace(id, child.traceparent ?? '');
    return true;
  }

  answered(message: taskd.CallAnswered, at: number, appendMs: number): boolean {
    const { call: id, child, outcome, windsDown, hasUndos } = message;
    const { runs, journals, calls } = this.#state;
    const call = calls.open.get(id);
    const isResult = outcome?.kind === taskd.StepKind.STEP_KIND_RESULT;
    const end = childEndOf({ ...outcome, hasUndos }, isResult);
    if (call === undefined && isResult) return this.#answeredLate(message, end, at, appendMs);
    if (call === undefined || call.shard < 0) return false;
    call.child = child;
    if (outcome == null) return true;
    calls.removeCall(id);
    if (windsDown) this.#runs.windDowns.leftBehind(call);
    if (outcome.app && outcome.valueArtifact) journals.addLoan(runs.find(call.run), { appId: call.appId, at });
    const hasFailed = outcome.kind === taskd.StepKind.STEP_KIND_FAILURE && outcome.errorName !== childCancelled;
    this.#runs.steps.closeCall(call.run, { at, closes: id, appendMs }, hasFailed && !outcome.isOwnCancel, end);
    return true;
  }

  /** The child of a cancelled call has succeeded, so its caller must get the result, and undo it. */
  #answeredLate(
    { call: id, outcome, appId }: taskd.CallAnswered,
    end: ChildEnd,
    at: number,
    appendMs: number,
  ): boolean {
    const { runs, journals, calls, windDowns } = this.#state;
    const windDown = windDowns.byId.get(id);
    if (windDown === undefined || windDown.shard < 0 || !windDowns.awaitsResult(windDown)) return false;
    const { waiter } = windDown;
    if (outcome?.app && outcome.valueArtifact) journals.addLoan(runs.find(waiter!), { appId, at });
    this.#runs.steps.closeCall(waiter!, { at, closes: id, appendMs }, false, end);
    calls.windDownChanged(windDown);
    return true;
  }

  dropped({ call, windsDown, isOwnCancel }: taskd.CallDropped, offset: number, appendMs: number): boolean {
    if (isOwnCancel && call != null && this.#state.rules >= replayRulesConversations) {
      const guest = this.#state.calls.guests.get(callKey(call as CallId));
      if (guest?.state !== 0 || guest.isCancelled) return false;
      guest.isCancelled = true;
      this.#runs.stops.cancelled(guest.child, offset, appendMs);
      return true;
    }
    if (windsDown && call != null) return this.#cancelGuest(call as CallId, offset, appendMs);
    const guest = call == null ? undefined : this.#state.calls.removeGuest(call as CallId);
    if (guest?.state === 0) this.#runs.stops.cancelled(guest.child, offset, appendMs);
    return guest !== undefined;
  }

  /** A call without a guest gets one whose child is `offset`, which is the id of no run. */
  #cancelGuest(call: CallId, offset: number, appendMs: number): boolean {
    const { calls } = this.#state;
    const state = taskd.RunState.CANCELLED;
    const guest = calls.guests.get(callKey(call));
    if (guest === undefined) calls.addGuest({ call, appId: 0, child: offset, state, cause: 0 });
    else if (guest.state !== 0) return false;
    else {
      calls.endGuest(guest, state, 0, { outcome: 'unknown' });
      this.#runs.stops.cancelled(guest.child, offset, appendMs);
    }
    return true;
  }

  #create(id: number, child: Child, caller: taskd.Caller, refusal: string, appendMs: number): void {
    const { runs, relations, journals } = this.#state;
    const problem = refusal || this.#problem(child, caller, appendMs);
    // With these two fields, the submission would create no run.
    const value = taskd.RunSubmit.encode(
      problem === '' ? child : { ...child, parent: null, idempotencyKey: '' },
    ).finish();
    this.#creator.submitted({ offset: id, value }, appendMs, problem, caller.heldKeys);
    const row = runs.find(id);
    relations.setCaller(runs, row, caller);
    this.#state.gates.reviewLender(row);
    const journal = journals.ensure(row);
    journal.originRun = caller.originRun;
    journal.originMs = caller.originMs;
  }

  /** Returns why a run with these settings can't be a child, or ''. */
  #problem(child: Child, { depth, heldKeys }: taskd.Caller, appendMs: number): string {
    const { appId, parent, policy, idempotencyKey, debounce } = child;
    if (depth > callDepthMax) {
      return `calls are nested more than ${callDepthMax} deep: end the recursion, or go on with runs.submit`;
    }
    if (parent != null || policy?.map)
      return "a child can't be a map or one of its items: call each item, or use parts";
    if (debounce != null && this.#state.rules >= replayRulesTiming)
      return "a child can't be debounced, because each call has a child of its own: submit the run in a step";
    if (policy?.overlap === taskd.Overlap.OVERLAP_SKIP && this.#state.rules >= replayRulesBudgets)
      return "a child can't be skipped, because each call has a child of its own: submit the run in a step";
    const conflict = callerConflict(child, heldKeys);
    if (conflict !== '') return conflict;
    const isHeld = (key: string): boolean =>
      heldKeyForms(appId, key, this.#state.rules).some((form) => heldKeys.includes(form));
    // Under later rules, the child uses its caller's place: see loans.ts.
    const hasNoLoans = this.#state.rules < replayRulesDeclarations;
    if (hasNoLoans && policy?.key && (policy.concurrency || policy.rate != null) && isHeld(policy.key)) {
      const key = JSON.stringify(policy.key);
      return `the child could wait for ever for a place of the key ${key}, because its caller keeps one while it waits: give the child another key, or neither concurrency nor rate`;
    }
    const holder = idempotencyKey
      ? this.#state.queues.app(appId).idempotencyKeys?.find(idempotencyKey, appendMs)
      : undefined;
    if (holder === undefined && !(idempotencyKey && freeKeyRefusal(this.#state, appId, idempotencyKey))) return '';
    return `another run has the idempotency key ${JSON.stringify(idempotencyKey)}: give the child another key, or none. A call creates its child only once, also without a key`;
  }
}

type Child = taskd.RunSubmit.$Properties & { readonly appId: number };
