/**
 * The calls of a shard. A *call* is a CALL entry in a journal, and its id is the offset of its RunStep. Usually that
 * record also creates the *child*, which then has the same id. A *remote* call has its child in another shard or app,
 * where the child is a *guest*: see calls.proto and shard/call-relay.ts.
 */

import { digestOf } from '../../../../../base/digest.js';
import { NumberList } from '../../../../../base/number-list.js';
import { SetMap } from '../../../../../base/set-map.js';
import { eachOf, type Sliced } from '../../../../../base/sliced.js';
import { type ChildEnd, childEndOf, flagsOf } from '../../../../../model/marks.js';
import { replayRulesBudgets, replayRulesOutcomes, replayRulesUndo } from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { OffsetMap } from '../../containers/offset-map.js';
import { inParts } from '../../formats/section.js';
import type { ReadyQueues } from '../apps/ready-queue.js';
import type { Journals, Loan } from '../journals/journals.js';
import { Flag, type RunTable } from '../runs/run-table.js';
import { isLimiting, type LimitState, limitKeyOf, limitsOf } from '../tasks/applied-limits.js';
import { ancestorsOfChild, type CallerPlace } from './ancestors.js';
import { heldKeyForms } from './held-keys.js';
import type { RunRelations } from './part-group.js';
import type { Recencies } from './recencies.js';
import type { RunLines } from './run-lines.js';
import { UndoneChildren } from './undone-children.js';
import type { WindDown, WindDowns } from './wind-downs.js';

/** A call whose child's end will close it. */
export interface Call {
  readonly id: number;
  readonly appendMs: number;
  /** The id of the run whose journal has the call's open wait. A replay takes it over. */
  run: number;
  /** The child's app. */
  readonly appId: number;
  /** The child's shard if the call is remote, otherwise -1. */
  readonly shard: number;
  /** The child's id, or -1 while it is unknown. */
  child: number;
  /** The offset of the CANCEL, if the code has cancelled the call. That record closes a local call, unless the child succeeds. */
  cancelAt?: number;
}

/** A remote call that is open or winds down. */
export type RemoteCall = Pick<Call, 'id' | 'appendMs' | 'shard'>;

/** Identifies a call in the whole cluster. */
export type CallId = Pick<taskd.CallId, 'shard' | 'id' | 'appendMs'>;

/** The child of a remote call. It outlasts the child's row, until its call neither is open nor winds down. */
export interface Guest {
  readonly call: CallId;
  readonly appId: number;
  readonly child: number;
  /** The child's final state, and the offset of the record that ended it. Both are 0 until then. See also `erase`. */
  state: taskd.RunState | 0;
  cause: number;
  /** Set if the child may have left work behind. */
  left?: ChildEnd;
  /** The code has cancelled the call, and that has reached the child. */
  isCancelled?: true;
}

/** What a call has in common with the same call of a replay. See calls.proto. */
export type Origin = Pick<taskd.Caller, 'originRun' | 'originMs'>;

/** What `Calls` uses of `ShardState`. */
interface CallState extends LimitState {
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly relations: RunRelations;
  readonly journals: Journals;
  readonly lines: RunLines;
  readonly recencies: Recencies;
  readonly windDowns: WindDowns;
  readonly rules: number;
}

/** Maximum number of entries in one part of a checkpoint. */
const partEntriesMax = 1_024;

/** After this many changes in one turn, the relay compares everything. */
export const changesMax = 4_096;

/** The shard at the other end, or -1 for a local call. */
export const peerOf = (end: RemoteCall | Guest): number => ('call' in end ? end.call.shard : end.shard);

export const callKey = ({ shard, id, appendMs }: CallId): string => `${shard}:${id}:${appendMs}`;

export class Calls {
  readonly #state: CallState;
  /** By the call's id. */
  readonly open: OffsetMap<Call> = new OffsetMap<Call>();
  /** By `callKey`. */
  readonly guests: Map<string, Guest> = new Map<string, Guest>();
  /** The guests that have not ended, by the child's id. */
  readonly liveGuests: Map<number, Guest> = new Map<number, Guest>();
  /** The other guests, by the child's id. A child that was adopted can have several. */
  readonly #endedGuests = new SetMap<number, Guest>();
  /** The shards at the other end of remote calls and guests, also of former ones. */
  readonly peers: Set<number> = new Set<number>();
  /** The remote calls and the guests that have changed, up to `changesMax`. The relay empties the list. */
  readonly changes: (RemoteCall | Guest)[] = [];
  readonly undone: UndoneChildren;

  constructor(state: CallState) {
    this.#state = state;
    this.undone = new UndoneChildren(state);
  }

  addCall(call: Call): void {
    this.open.add(call.id, call);
    if (call.shard >= 0) this.#changed(call);
  }

  /** Returns the call, or undefined if it is not open. */
  removeCall(id: number): Call | undefined {
    const call = this.open.get(id);
    if (this.open.delete(id) && call!.shard >= 0) this.#changed(call!);
    return call;
  }

  cancelByCode(call: Call, at: number): void {
    call.cancelAt = at;
    if (call.shard >= 0) this.#changed(call);
  }

  addGuest(guest: Guest): void {
    this.#changed(guest);
    this.guests.set(callKey(guest.call), guest);
    if (guest.state === 0) this.liveGuests.set(guest.child, guest);
    else this.#endedGuests.add(guest.child, guest);
  }

  endGuest(guest: Guest, state: taskd.RunState, cause: number, end: ChildEnd): void {
    guest.state = state;
    guest.cause = cause;
    this.#setLeft(guest, end);
    this.liveGuests.delete(guest.child);
    this.#endedGuests.add(guest.child, guest);
    this.#state.windDowns.beginLocal(guest.child);
    this.#changed(guest);
  }

  /** Call this when a child ends. If a cancel has ended its guest, the caller can still learn of its outcome. */
  endedLate(child: number, state: taskd.RunState, cause: number, end: ChildEnd): void {
    for (const guest of this.#state.rules < replayRulesUndo ? [] : this.#endedGuests.get(child)) {
      if (guest.cause !== 0) continue;
      if (state === taskd.RunState.SUCCEEDED) Object.assign(guest, { state, cause });
      this.#setLeft(guest, end);
      this.#changed(guest);
    }
  }

  /** Makes the relay look at the cancelled child, which may have stopped working. */
  mayHaveStopped(child: number): void {
    for (const guest of this.#endedGuests.get(child)) this.#changed(guest);
  }

  #setLeft(guest: Guest, end: ChildEnd): void {
    if (mayLeaveWork(end) && this.#state.rules >= replayRulesUndo) guest.left = end;
    else delete guest.left;
  }

  /** Returns the guest, or undefined if the call has none. */
  removeGuest(call: CallId): Guest | undefined {
    const guest = this.guests.get(callKey(call));
    if (guest === undefined) return undefined;
    this.guests.delete(callKey(call));
    if (guest.state === 0) this.liveGuests.delete(guest.child);
    else this.#endedGuests.delete(guest.child, guest);
    return guest;
  }

  /** Makes the relay compare the remote calls that the wind-down concerns. */
  windDownChanged(windDown: WindDown): void {
    if (windDown.shard >= 0) this.#changed(windDown);
    else this.mayHaveStopped(windDown.id);
  }

  /** Ends the app's chosen guests as CANCELLED with the cause 0, also those that have ended in another way. */
  erase(appId: number, isChosen: (run: number) => boolean): Sliced {
    return eachOf(this.guests.values(), (guest) => {
      if (guest.appId === appId && isChosen(guest.child))
        this.endGuest(guest, taskd.RunState.CANCELLED, 0, { outcome: 'unknown' });
    });
  }

  /** The name of the call's step. */
  nameOf({ id, run }: Call): string {
    const { runs, journals } = this.#state;
    return journals.of(runs.find(run))?.waits?.get(id)?.name ?? '';
  }

  /** Describes the run with this id, for a child that it calls. */
  callerOf(run: number, place?: CallerPlace): { readonly appId: number; readonly caller: taskd.Caller.$Properties } {
    const { runs, queues, relations } = this.#state;
    const row = runs.find(run);
    const appId = queues.of(row).app.id;
    const { depth = 0, heldKeys = [], isUndoing = false } = relations.callers.get(row) ?? {};
    const key = isLimiting(limitsOf(this.#state, row)) ? limitKeyOf(this.#state, row) : '';
    const own = this.#state.rules >= replayRulesBudgets ? this.#state.lines.heldBy(row) : [];
    if (key !== '') own.push(heldKeyForms(appId, key, this.#state.rules)[0]);
    const ancestors = ancestorsOfChild(this.#state, row, run, place);
    return {
      appId,
      caller: {
        run,
        depth: depth + 1,
        ancestors,
        heldKeys: own.length > 0 ? [...heldKeys, ...own] : heldKeys,
        ...(this.#state.rules >= replayRulesOutcomes && (isUndoing || runs.isCancelled(row)) && { isUndoing: true }),
      },
    };
  }

  /**
   * Returns the origin of the call `name` of a run in this shard, or undefined if the run has no journal. `shard` is this
   * shard if the child is in another one, otherwise -1.
   */
  originOf(run: number, name: string, shard: number): Origin | undefined {
    const { runs, journals } = this.#state;
    const journal = journals.of(runs.find(run));
    if (journal === undefined) return undefined;
    const originRun = journal.renewedCalls?.get(name) ?? journal.originRun;
    const hash = Buffer.from(digestOf(Buffer.from(`${shard}:${originRun}:${journal.originMs}:${name}`)));
    // To a worker, an `originMs` of 0 means that the scheduler has no steps.
    return { originRun: hash.readUIntBE(0, 6), originMs: hash.readUIntBE(6, 6) + 1 };
  }

  /** True if the run is a replay with a correction, its own or that of an earlier replay. */
  isCorrected(run: number): boolean {
    return this.#state.relations.corrected.has(this.#state.runs.find(run));
  }

  /** Returns the run of this shard that a call with this origin should adopt, if any. Only for the owner's decisions. */
  earlierChild(appId: number, origin: Origin): taskd.EarlierChild.$Properties | undefined {
    const kept = this.#keptChild(appId, origin);
    if (kept !== undefined) return kept;
    const superseded = this.#state.recencies.supersededChild(origin);
    if (superseded !== undefined) return { run: superseded, isSuperseded: true };
    const undone = this.undone.find(origin);
    return undone === undefined ? undefined : { run: undone, isUndone: true };
  }

  #keptChild(appId: number, { originRun, originMs }: Origin): taskd.EarlierChild.$Properties | undefined {
    const { runs, queues, relations } = this.#state;
    const row = relations.latestChildren.get(originRun);
    if (row === undefined || relations.callers.get(row)!.originMs !== originMs) return undefined;
    if (queues.of(row).app.id !== appId || runs.hasFlag(row, Flag.REPLAYED)) return undefined;
    if (runs.isErased(row)) return undefined;
    const run = runs.id.get(row);
    if (runs.hasFlag(row, Flag.DROPPED)) {
      // A new child would repeat the undone steps with their old keys.
      if (runs.compensates(row) && this.#state.rules >= replayRulesUndo)
        return { run, state: taskd.RunState.CANCELLED, cause: runs.cause.get(row) };
      // A new child would cancel or overwrite the newer run.
      return this.#state.recencies.isSuperseded(row) ? { run, isSuperseded: true } : undefined;
    }
    if (runs.isLive(row) || runs.isDeadLetter(row)) return { run };
    const state = runs.state.get(row);
    return state === taskd.RunState.REFUSED ? undefined : { run, state, cause: runs.cause.get(row) };
  }

  /** Adds the offsets of the records that calls and guests refer to. */
  *addNeeded(offsets: NumberList): Sliced {
    yield* eachOf(this.open.values(), ({ cancelAt }) => cancelAt !== undefined && offsets.push(cancelAt));
    yield* eachOf(this.guests.values(), ({ cause }) => cause !== 0 && offsets.push(cause));
  }

  /** The offsets of the records in this shard that may name an artifact of the app, which remote calls still need. */
  *payloadOffsets(appId: number): Sliced<NumberList> {
    const offsets = new NumberList();
    yield* eachOf(this.open.values(), (call) => call.shard >= 0 && call.appId === appId && offsets.push(call.id));
    yield* eachOf(this.guests.values(), (each) => each.cause !== 0 && each.appId === appId && offsets.push(each.cause));
    yield* eachOf(this.#allLoans(), (loan) => loan.appId === appId && offsets.push(loan.at));
    return offsets;
  }

  *saved(): Generator<taskd.SavedCalls.$Properties | undefined> {
    const { runs, relations } = this.#state;
    const orNull = (value: number): number | null => (value < 0 ? null : value);
    for (const calls of inParts(this.open.values(), partEntriesMax)) {
      yield {
        open: calls.map(({ id, appendMs, run, appId, shard, child, cancelAt = null }) => ({
          cancelAt,
          id,
          appendMs,
          run,
          appId,
          shard: orNull(shard),
          child: orNull(child),
        })),
      };
    }
    for (const guests of inParts(this.guests.values(), partEntriesMax))
      yield { guests: guests.map(({ left, ...guest }) => ({ ...guest, ...flagsOf(left) })) };
    const { callers } = relations;
    const rows = callers.size === 0 ? [] : yield* runs.sortedById((visit) => callers.eachRow(visit));
    for (const some of inParts(rows, partEntriesMax))
      yield { children: some.map((row) => ({ run: runs.id.get(row), caller: callers.get(row)! })) };
    for (const loans of inParts(this.#allLoans(), partEntriesMax)) yield { loans };
    for (const undone of inParts(this.undone.values(), partEntriesMax)) yield { undone };
  }

  /** Call this after the runs and the journals have been restored. */
  restore(saved: taskd.SavedCalls): void {
    const { runs, relations, journals } = this.#state;
    for (const { id, appendMs, run, appId, shard, child, cancelAt } of saved.open as taskd.SavedCall[]) {
      this.addCall({
        id,
        appendMs,
        run,
        appId,
        shard: shard ?? -1,
        child: child ?? -1,
        ...(cancelAt != null && { cancelAt }),
      });
    }
    for (const each of saved.guests as taskd.SavedGuest[]) {
      const { call, appId, child, state, cause } = each;
      const left = childEndOf(each, each.state === taskd.RunState.SUCCEEDED);
      const rare = { ...(mayLeaveWork(left) && { left }), ...(each.isCancelled && { isCancelled: true as const }) };
      this.addGuest({ call: call as taskd.CallId, appId, child, state, cause, ...rare });
    }
    for (const { run, caller } of saved.children as taskd.SavedChild[]) {
      relations.setCaller(runs, runs.find(run), caller as taskd.Caller);
    }
    relations.callers.packUnused();
    for (const { run, appId, at } of saved.loans as taskd.SavedLoan[]) journals.addLoan(runs.find(run), { appId, at });
    for (const child of saved.undone as taskd.SavedUndoneChild[]) this.undone.add(child);
  }

  #changed(change: RemoteCall | Guest): void {
    this.peers.add(peerOf(change));
    if (this.changes.length < changesMax) this.changes.push(change);
  }

  *#allLoans(): Generator<Loan & { readonly run: number }> {
    const { journals } = this.#state;
    for (const [row, loans] of journals.loans) {
      const journal = journals.of(row)!;
      // A replay from an earlier step drops entries, and the log then stops carrying their records.
      const kept = new Set(Array.from({ length: journal.length }, (_, index) => journal.at(index).at));
      for (const loan of loans) if (kept.has(loan.at)) yield { ...loan, run: journal.run };
    }
  }
}

function mayLeaveWork({ outcome, hasUndos }: ChildEnd): boolean {
  return outcome === 'unknown' || outcome === 'incomplete' || hasUndos === true;
}
