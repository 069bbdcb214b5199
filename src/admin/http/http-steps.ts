import { ErrorCode, invalid, isTaskdError } from '../../base/errors.js';
import { Mutex } from '../../base/mutex.js';
import { shown } from '../../base/options.js';
import { cancelRefuses, checkNoRival, checkUnusedName, isStrict, otherKind } from '../../model/flow-rules.js';
import type { JournalEntry, Step } from '../../model/journal/entry.js';
import { JournalReader } from '../../model/journal/journal-reader.js';
import { type Redo, redoableNames, toRedo } from '../../model/journal/redo.js';
import { awaitedSignals, type StoredStep } from '../../model/journal/stored-step.js';
import type { Visit } from '../../model/journal/trail.js';
import type { PastCheck } from '../../model/past-check.js';
import { nameToRemove } from '../../model/removed.js';
import { cancelName, patchName, waitName } from '../../model/step-keys.js';
import { beginsWait, ownCancel } from '../../model/step-kinds.js';
import type { RunStep } from '../../model/steps.js';
import { widenedWait } from '../../model/widening.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { JournalStart, LeftOff, SignalsRead } from '../../worker/steps/journal-link.js';
import { isDueWithin } from '../../worker/steps/linger.js';
import { HttpJournal, type HttpLink } from './http-journal.js';
import { HttpMarks, type OpenUndo, type TryEnd } from './http-marks.js';
import { type CheckRequest, HttpPast } from './http-past.js';
import { type ToldStep, ToldSteps } from './told-steps.js';
import { followed, trailOfJournal, trailOfReached } from './worker-trail.js';

const { StepKind } = taskd;

const cancelled = { kind: StepKind.STEP_KIND_FAILURE, isCancel: true, error: 'the run was cancelled' };

export type NamedStep = Step & { readonly name: string };

export interface StepRequest {
  readonly kind: RunStep['kind'];
  readonly step: NamedStep;
  /** For a wait: as in `waitName` or `listWaitName`. */
  readonly number: number;
}

/** Stores what the requests ask for in one write. If it is repeated, it stores nothing twice. */
type Write = (requests: readonly StepRequest[]) => Promise<void>;

interface Addition {
  readonly requests: readonly StepRequest[];
  resolve(): void;
  reject(error: unknown): void;
}

export interface Checking {
  /** True if the worker holds back what doesn't fit a run's stored steps. */
  readonly checksSteps?: boolean;
  /** True if its library has no way to list what the code has removed. So later code may pass over its entries. */
  readonly lacksRemoved?: boolean;
}

/** Why a worker suspends a run whose code can't go on. */
export interface Leaving {
  /** See `LeftOff.step`. */
  readonly mismatch?:
    | { readonly step: string; readonly missing: string; readonly lackedClass?: string | undefined }
    | undefined;
  /** For stored waits: the entries with which the code would open them now. */
  readonly widened?: readonly NamedStep[] | undefined;
}

/** The mark of a try that may begin. */
export interface MarkedTry {
  readonly idempotencyKey: string;
  /** The index of the mark in the journal. */
  readonly index: number;
}

/** What a worker says about its code when that has failed. See worker-trail.ts. */
export interface FailureFacts {
  readonly trail?: readonly string[] | null | undefined;
  readonly failedStep?: string | undefined;
}

/**
 * Answers the requests of one execution by an HTTP worker. It does what the library of Node.js does for its code, as far as a
 * server can: it checks names, applies a cancel, and follows the code's way through the journal.
 */
export class HttpSteps {
  readonly #start: JournalStart;
  readonly #journal = new JournalReader();
  readonly #link: HttpJournal;
  readonly #told: ToldSteps;
  readonly #marks = new HttpMarks(this.#journal);
  /** Undefined unless the worker checks its steps. A cancelled run is exempt. */
  readonly #past: HttpPast | undefined;
  readonly #mutex = new Mutex();
  /** The requests that wait for the next write. */
  readonly #additions: Addition[] = [];
  /** The same for the cancels of open parts. */
  readonly #cancels: Addition[] = [];
  #watching: Promise<void> | undefined;
  /** The names of the undos that the worker has got with the run. */
  #toldUndos = new Set<string>();
  /** The names that this execution has used. */
  readonly #used = new Set<string>();
  /** The steps that the code has come to, as far as the worker has said. */
  readonly #reached = new Set<string>();
  /** For a worker that sends no trail: the one that the journal and its requests suggest, and the names in that. */
  #inferred: string[] = [];
  #asked = new Set<string>();
  #isPastJournal = false;
  #firstRefused: string | undefined;
  #refusedSignal: LeftOff['refusedSignal'];

  /** `mustSuspend` is called for each answer with `StoreAnswer.isDraining`. */
  constructor(
    link: HttpLink,
    start: JournalStart,
    mustSuspend: () => void,
    { checksSteps, lacksRemoved }: Checking = {},
  ) {
    this.#start = start;
    this.#past = checksSteps && !start.isCancelled ? new HttpPast(start, this.#journal, !lacksRemoved) : undefined;
    this.#link = new HttpJournal(link, mustSuspend, (entry) => this.#note(entry));
    const how = { loadsValues: link.load !== undefined, checks: this.#past !== undefined };
    this.#told = new ToldSteps(this.#journal, start, how);
  }

  #note(entry: JournalEntry): void {
    const index = this.#journal.length;
    const stored = this.#journal.add(entry);
    this.#past?.read(entry.step, entry.id, index);
    this.#marks.note(entry.step, index, index >= this.#start.length);
    if (stored?.lastIndex === index) this.#told.changed(stored, entry);
  }

  /** Undefined for a step that has only marks, since answers leave such steps out. */
  #stored(name: string): StoredStep | undefined {
    const stored = this.#journal.steps.get(name);
    return stored?.state === 'marked' ? undefined : stored;
  }

  // ---- the journal

  /** Reads the journal, and returns its steps. In a cancelled run, it first ends what the cancel refuses. */
  async load(): Promise<ToldStep[]> {
    await this.#link.readTo(this.#start.length);
    if (this.#start.isCancelled) await this.#applyCancel();
    const told = this.#told.changedSince(0).map((stored) => this.#told.tell(stored));
    this.#inferred = this.#trailOfJournal;
    this.#asked = new Set(this.#journal.steps.keys());
    this.#toldUndos = new Set(this.undos.map(({ name }) => name));
    return told;
  }

  /** Like `load`, for an execution that began at another server. If it has stored a step, it is past the earlier ones. */
  resume(hasStored: boolean): Promise<void> {
    return this.#mutex.run(async () => {
      this.#link.inherit();
      await this.load();
      this.#isPastJournal = hasStored;
    });
  }

  /** The number of entries that were read, with the marks. */
  get length(): number {
    return this.#journal.length;
  }

  /** See `HttpJournal` for this and the next. */
  get defersWaits(): boolean {
    return this.#link.defersWaits;
  }

  set heldBytesMax(bytes: number) {
    this.#link.heldBytesMax = bytes;
  }

  /** See `JournalReader.hasOldRules`. A worker that doesn't check its steps can't be told from one of 0.5.0. */
  get hasOldRules(): boolean {
    return this.#past !== undefined && this.#journal.hasOldRules(this.#start.length);
  }

  /** Resolves when the journal has more than `known` entries. May resolve earlier. */
  async changed(known: number): Promise<void> {
    if (known < this.length) return;
    this.#watching ??= this.#link
      .watch()
      .finally(() => (this.#watching = undefined))
      .then((length) => this.#mutex.run(() => this.#link.readTo(length)));
    await this.#watching;
  }

  /** False if only sleeps and delays are open, and all of them are longer. */
  mayChangeWithin(limitMs: number, wallMs: number): boolean {
    const mayEnd = ({ kind, opening }: StoredStep): boolean =>
      kind === 'waitFor' || kind === 'call' || isDueWithin(opening!, limitMs, wallMs);
    return this.#journal.open.values().some(mayEnd);
  }

  // ---- what the worker knows

  find(name: string): ToldStep | undefined {
    const stored = this.#stored(name);
    return stored && this.#told.find(stored);
  }

  /** Returns a step that is about to be sent to the worker. */
  tell(name: string): ToldStep {
    const stored = this.#stored(name)!;
    if (stored.hasEnded && this.#told.isUntold(stored)) this.#inferred.push(name);
    return this.#told.tell(stored);
  }

  /** Resolves after `resume` and the earlier requests. Rejects with INVALID unless all these steps are stored. */
  named(names: readonly string[]): Promise<ToldStep[]> {
    return this.#mutex.run(async () => {
      const missing = names.find((name) => this.#stored(name) === undefined);
      if (missing === undefined) return names.map((name) => this.find(name)!);
      throw invalid(`the run has no step ${shown(missing)}: send the "name" that the step has in "steps"`);
    });
  }

  /** The steps with an entry after the first `known`. The answer may be lost, so they count as told only after `knows`. */
  changesSince(known: number): { steps: ToldStep[]; entries: number } {
    return { steps: this.#told.changedSince(known).map((each) => this.#told.find(each)), entries: this.length };
  }

  /** The worker says that it knows this many entries. */
  knows(entries: number): void {
    this.#told.knows(entries);
  }

  /** The `known_entries` of a suspension. If the worker has missed an entry, the run is executed again at once. */
  get known(): number {
    return this.#told.known;
  }

  /** Resolves after the earlier requests. True if the worker has heard of a step that is waiting. */
  isAwaiting(): Promise<boolean> {
    return this.#mutex.run(async () => this.#told.isAwaiting);
  }

  /** True if the code had come to this step before the run's latest suspension. */
  wasReached(name: string): boolean {
    const { seenEntries = 0, answeredEntries = 0 } = this.#start;
    return (this.#stored(name)?.firstIndex ?? Number.POSITIVE_INFINITY) < Math.max(seenEntries, answeredEntries);
  }

  // ---- the cancel of the run

  /** An execution that was interrupted here may have left some of this work open. */
  async #applyCancel(): Promise<void> {
    for (const stored of this.#told.changedSince(0)) await this.#cancelIfRefused(stored);
    if (this.#journal.cancelId === 0) await this.#link.store({ ...cancelled, name: cancelName });
  }

  async #cancelIfRefused(stored: StoredStep): Promise<void> {
    const { name, kind, hasUndo, firstId } = stored;
    const work = { kind, hasUndo, firstId, isCancellable: !stored.isUncancellable && stored.undoes === undefined };
    if (stored.hasEnded || !cancelRefuses(work, this.#journal.cancelId, false)) return;
    // A step whose next try is due has no wait to close.
    await this.#link.store({ ...cancelled, name, closes: stored.waitId || null });
  }

  /** See `RunReport.refused_step`. A worker that says itself what it has refused knows more. */
  get refusedStep(): string | undefined {
    if (!this.#start.isCancelled || this.#firstRefused !== undefined) return this.#firstRefused;
    const { visits } = followed(this.#journal, this.#start, this.#trailOfJournal);
    const isDropped = (visit: Visit): boolean =>
      visit.end === 'cancelled' &&
      visit.name !== cancelName &&
      visit.mayUndoWork(visit.stored!.kind, visit.stored!.hasUndo);
    return visits.values().find(isDropped)?.name;
  }

  /** Like `isRefused`, but remembers the refusal for the report. */
  refuse(kind: 'step' | 'call', name: string, manner: Pick<Step, 'hasUndo' | 'isUncancellable'>): boolean {
    const isRefused = this.isRefused(kind, name, manner);
    if (isRefused && !manner.hasUndo) this.#firstRefused ??= name;
    return isRefused;
  }

  /** True if the run's cancel keeps this step or call from beginning. */
  isRefused(kind: 'step' | 'call', name: string, manner: Pick<Step, 'hasUndo' | 'isUncancellable'>): boolean {
    if (!this.#start.isCancelled || this.#marks.undoneBy(name) !== undefined) return false;
    const work = { kind, firstId: 0, hasUndo: manner.hasUndo === true, isCancellable: !manner.isUncancellable };
    return cancelRefuses(work, this.#journal.cancelId, isStrict(this.#start));
  }

  // ---- marks and undos

  get undos(): OpenUndo[] {
    return this.#start.isUndoing ? this.#marks.undos : [];
  }

  /** True if a call with an undo has succeeded after the worker got the run, so that its list lacks that undo. */
  get hasNewUndos(): boolean {
    return this.undos.some(({ name }) => !this.#toldUndos.has(name));
  }

  get hasLateTries(): boolean {
    return this.#marks.hasLateTry;
  }

  /** True if this execution has marked a try of the step, and has not ended it. */
  isTrying(name: string): boolean {
    return this.#marks.isTrying(name);
  }

  /** Stores the mark of a try, unless it is under way. */
  mark(name: string): Promise<MarkedTry> {
    return this.#mutex.run(async () => {
      checkUnusedName(this.#used, name);
      this.#checkKind(name, 'step');
      if (this.#stored(name)?.hasEnded)
        throw invalid(`the step ${shown(name)} has ended: give the code its stored outcome`);
      const idempotencyKey = this.#told.keyOf(name);
      if (!this.#marks.isTrying(name)) await this.#link.store({ kind: StepKind.STEP_KIND_MARK, name, idempotencyKey });
      this.#marks.tryBegins(name);
      return { idempotencyKey, index: this.#marks.lastIndexOf(name) };
    });
  }

  /** Ends a try whose outcome is not stored now. Resolves with the index of its UNMARK, if it gets one. */
  endTry(name: string, end: TryEnd): Promise<number | undefined> {
    return this.#mutex.run(async () => {
      const unmark = this.#marks.tryEnds(name, end);
      if (unmark === undefined) return undefined;
      await this.#link.store(unmark);
      return unmark.endsLateTry ? this.#marks.lateEndIndex : this.#marks.lastIndexOf(name);
    });
  }

  // ---- storing

  /**
   * Stores steps, or opens waits, unless an earlier execution has done so. Waits that are stored together are closed in
   * the order of their events. Calls that come while the journal is busy share the next write.
   */
  addTogether(requests: readonly StepRequest[]): Promise<void> {
    for (const { step } of requests) this.asked(step.name);
    return this.#share(this.#additions, requests, (all) => this.#add(all));
  }

  #share(queue: Addition[], requests: readonly StepRequest[], write: Write): Promise<void> {
    return new Promise((resolve, reject) => {
      if (queue.push({ requests, resolve, reject }) > 1) return;
      void this.#mutex.run(() => writeAll(queue.splice(0), write));
    });
  }

  async #add(requests: readonly StepRequest[]): Promise<void> {
    const fresh = new Map<string, NamedStep>();
    for (const request of requests) for (const step of this.#toStore(request, fresh)) fresh.set(step.name, step);
    for (const step of fresh.values()) this.#past?.storing(step);
    await this.#link.store(...fresh.values());
    for (const { step } of requests) {
      const stored = this.#stored(step.name);
      if (stored === undefined) continue;
      if (this.#start.isCancelled && beginsWait(step)) await this.#cancelIfRefused(stored);
      if (step.kind !== StepKind.STEP_KIND_RETRY) this.#used.add(step.name);
      this.#reached.add(step.name);
    }
  }

  /** Checks a request, and returns its entry unless that is stored. `fresh` has the entries that are stored with it. */
  #toStore({ kind, step, number }: StepRequest, fresh: ReadonlyMap<string, NamedStep>): NamedStep[] {
    const { name } = step;
    // A worker numbers its waits for signals itself, and may ask for one again.
    if (kind !== 'waitFor') checkUnusedName(this.#used, name, this.#journal.withId(step.repliesTo ?? undefined)?.name);
    checkUnusedName(fresh, name);
    this.#checkKind(name, kind);
    if (kind === 'waitFor') this.#checkWait(step, number, fresh);
    const stored = this.#stored(name);
    const isRetry = step.kind === StepKind.STEP_KIND_RETRY;
    const isNextTry = kind === 'step' && (stored?.state === 'try due' || (stored?.state === 'open' && !isRetry));
    if (stored !== undefined && !isNextTry) return [];
    if (kind === 'call' && this.refuse(kind, name, step)) return [];
    if (kind !== 'step') return [step];
    if (!this.#start.isUndoing && this.#marks.undoneBy(name) !== undefined) {
      throw invalid(`${shown(name)} is the name of an undo: store it only for a run with "isUndoing"`);
    }
    return [{ ...this.#marks.completed(step), name, ...(isRetry && { idempotencyKey: this.#told.keyOf(name) }) }];
  }

  #checkKind(name: string, kind: StepRequest['kind']): void {
    const stored = this.#journal.steps.get(name)?.kind ?? (this.#marks.undoneBy(name) ? 'step' : kind);
    if (stored !== kind) throw otherKind(name, stored, kind);
  }

  #checkWait(step: NamedStep, number: number, fresh: ReadonlyMap<string, NamedStep>): void {
    const { name } = step;
    const { names, isList, about } = awaitedSignals(step);
    const signal = names[0]!;
    const stored = this.#stored(name);
    if (stored?.signals !== undefined && !isList) {
      if (stored.signals.names[0] !== signal)
        throw invalid(`the name ${shown(name)} is stored as a wait for another signal: rename one of the two signals`);
      if (stored.signals.about !== about)
        throw invalid(`the wait ${shown(name)} is stored with another "about": give this one the next free number`);
    }
    if (stored !== undefined) return;
    const before = waitName(signal, number - 1);
    if (!isList && !about && number > 1 && !fresh.has(before) && this.#stored(before)?.signals?.names[0] !== signal)
      throw invalid(
        `wait ${number - 1} for the signal ${shown(signal)} has not begun: number the waits of a name from 1`,
      );
    const open = [...this.#journal.open.values().map(({ opening }) => opening!), ...fresh.values()];
    const rivals = open.filter((each) => each.kind === StepKind.STEP_KIND_WAIT && (each.about ?? '') === about);
    checkNoRival(
      names,
      (each) => rivals.find((rival) => awaitedSignals(rival).names.includes(each))?.name ?? undefined,
    );
  }

  /** The code cancels a step, call or wait. Unless that is open or has ended, `step` completes its entry. */
  cancel(request: StepRequest): Promise<void> {
    const { kind, step } = request;
    const { name } = step;
    const isOpen = (): boolean => this.#stored(name)?.state === 'open';
    // Any other cancel must not overtake an earlier request that stores its part.
    if (kind !== 'step' && isOpen()) return this.#share(this.#cancels, [request], (all) => this.#cancelOpen(all));
    return this.#mutex.run(async () => {
      if (isOpen()) return this.#cancelOpen([request]);
      this.#checkKind(name, kind);
      if (this.#stored(name)?.hasEnded) return;
      const entry = { ...this.#marks.completed({ ...step, ...ownCancel }), name };
      this.#past?.storing(entry);
      await this.#link.store(entry);
      this.#used.add(name);
    });
  }

  /** Skips the parts that have ended meanwhile. */
  async #cancelOpen(requests: readonly StepRequest[]): Promise<void> {
    const entries = new Map<string, Step>();
    for (const { kind, step } of requests) {
      this.#checkKind(step.name, kind);
      const { name, state, waitId, isCancelAsked } = this.#stored(step.name)!;
      if (state === 'open' && !isCancelAsked)
        entries.set(name, { kind: StepKind.STEP_KIND_CANCEL, name, cancels: waitId });
    }
    await this.#link.store(...entries.values());
  }

  // ---- signals

  /** Resolves with the id of a wait, for `Step.replies_to`. Rejects with INVALID unless a signal has closed it. */
  signalledWait(name: string): Promise<number> {
    return this.#mutex.run(async () => {
      const stored = this.#stored(name);
      if (stored?.hasSignal) return stored.firstId;
      throw invalid(`${shown(name)} is no wait that has got a signal: send the "name" that the wait has in "steps"`);
    });
  }

  /** The ids of those of these waits that are stored. */
  waitIds(names: readonly string[]): number[] {
    return names.flatMap((name) => this.#stored(name)?.firstId ?? []);
  }

  /** For the report of a success or a restart. `unreadWaits` may include waits that have no signal, or are not stored. */
  signalsRead(unreadWaits: readonly string[]): Promise<SignalsRead> {
    return this.#mutex.run(async () => ({ knownEntries: this.length, lostWaits: this.waitIds(unreadWaits) }));
  }

  /** Rejects with INVALID unless the worker may widen these waits. */
  async checkWidening(asked: readonly NamedStep[]): Promise<void> {
    const refused = (await this.named(asked.map(({ name }) => name))).find(({ widening }) => widening === undefined);
    if (refused !== undefined)
      throw invalid(`${shown(refused.step.name)} has no "mayWiden": give the code its outcome as it is stored`);
  }

  get hasRefusedSignal(): boolean {
    return this.#refusedSignal !== undefined;
  }

  /** The worker refuses the signal that has ended this wait. Resolves with false if its code must get an error instead. */
  async refuseSignal(name: string, error: string, trail: readonly string[]): Promise<boolean> {
    const wait = await this.signalledWait(name);
    const { firstIndex, opening } = this.#stored(name)!;
    if (this.#start.isCancelled) return false;
    if (firstIndex < this.#start.length && this.#hasPassed(trail)) return false;
    this.#refusedSignal ??= { wait, opening: taskd.Step.encode(opening!).finish(), error };
    return true;
  }

  /** True if a restart must wait for a child. */
  get holdsRestart(): boolean {
    if (this.#past === undefined || this.hasOldRules) return false;
    return this.#journal.open.values().some(({ kind, isCancelAsked }) => kind === 'call' && !isCancelAsked);
  }

  // ---- the code's way through the journal

  /** The code has come to this step. */
  asked(name: string): void {
    if (!this.#asked.has(name)) this.#inferred.push(name);
    this.#asked.add(name);
    this.begins(name);
  }

  /** The worker wants to begin this step or call, whether or not it may. */
  begins(name: string): void {
    this.#past?.begins(name);
  }

  /** Says which of the names in the trail must wait. */
  check(request: CheckRequest): Promise<PastCheck['comparison']> {
    const fits = { fits: true, held: [], missing: [] };
    return this.#mutex.run(async () => this.#past?.comparison(request) ?? fits);
  }

  /**
   * Resolves with the stored answer for a patch. If there is none, stores false if an earlier execution has come further
   * than this one. `reached`: the stored steps that the code has come to without a request. A `trail` replaces it.
   */
  patched(patch: string, reached: readonly string[], trail?: readonly string[]): Promise<boolean> {
    return this.#mutex.run(async () => {
      const name = patchName(patch);
      for (const each of [...reached, name]) if (this.#stored(each)) this.#reached.add(each);
      if (this.#stored(name) === undefined) {
        const isCatchUp = this.#hasPassed(trail);
        const value = Buffer.from(String(!isCatchUp));
        const flags = { ...(trail && { inOrder: true }), ...(isCatchUp && { isCatchUp }) };
        const step = { kind: StepKind.STEP_KIND_RESULT, name, value, ...flags };
        this.#past?.storing(step, !followed(this.#journal, this.#start, trail ?? this.#inferred).mayBeRedone);
        await this.#link.store(step);
      }
      return Buffer.from(this.tell(name).outcome?.value ?? []).toString() === 'true';
    });
  }

  /** For the report of a suspension or a failure. */
  leftOff(how: 'suspends' | 'fails', { mismatch, widened: asked = [] }: Leaving = {}): LeftOff | undefined {
    const refused = how === 'suspends' && this.#refusedSignal && { refusedSignal: this.#refusedSignal };
    if (this.#past === undefined) return refused || undefined;
    const underWay = this.#past.leftUnderWay(how === 'fails' ? redoableNames(this.#journal) : []);
    if (refused) return { underWay, ...refused };
    if (mismatch !== undefined) {
      const stored = mismatch.step === mismatch.missing ? undefined : this.#stored(mismatch.missing);
      const { step, missing, lackedClass = null } = mismatch;
      return { underWay, step, missing: stored ? nameToRemove(stored) : missing, lackedClass };
    }
    const widened = asked.flatMap((step) => widenedWait(this.#stored(step.name)!, step) ?? []);
    return underWay.length + widened.length === 0 ? undefined : { underWay, widened };
  }

  /** For the report of a failure. Without a trail, the last step is taken to have ended the code, if it has failed. */
  toRedo({ trail: given, failedStep }: FailureFacts): Redo {
    const trail = followed(this.#journal, this.#start, given ?? this.#inferred);
    const last = given ? undefined : [...this.#journal.steps.keys()].findLast((name) => this.#stored(name));
    const thrown = trail.visits.get(failedStep ?? last ?? '');
    return toRedo(trail, thrown?.hasFailed ? thrown : undefined);
  }

  get #trailOfJournal(): string[] {
    return trailOfJournal(this.#journal, (stored) => this.#told.isSeen(stored));
  }

  #hasPassed(given: readonly string[] | undefined): boolean {
    if (given === undefined && this.#isPastJournal) return false;
    const names = given ?? trailOfReached(this.#told.changedSince(0), this.#reached);
    // Code counts as prompt until it has woken its run. An inferred trail doesn't say which requests came last.
    return followed(this.#journal, this.#start, names).hasPassed(!this.#start.busyMs, given !== undefined);
  }
}

async function writeAll(additions: readonly Addition[], write: Write): Promise<void> {
  try {
    await write(additions.flatMap(({ requests }) => requests));
    for (const { resolve } of additions) resolve();
  } catch (error) {
    // Halving finds the one that is at fault. What was stored meanwhile is not stored again.
    if (additions.length === 1 || isTaskdError(error, ErrorCode.NOT_FOUND, ErrorCode.NOT_READY)) {
      for (const { reject } of additions) reject(error);
    } else {
      await writeAll(additions.slice(0, additions.length >> 1), write);
      await writeAll(additions.slice(additions.length >> 1), write);
    }
  }
}
