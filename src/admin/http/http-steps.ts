import { ErrorCode, invalid, isTaskdError, TaskdError } from '../../base/errors.js';
import { Mutex } from '../../base/mutex.js';
import { shown } from '../../base/options.js';
import { type ListedStep, stepList } from '../../client/jobs/step-list.js';
import {
  cancelRefuses,
  checkNoRival,
  checkUnusedName,
  hasPassed,
  isHalfwayEntry,
  isStrict,
  otherKind,
  placeOf,
  type Redo,
  toRedo,
} from '../../model/flow-rules.js';
import { isCatchUp, type PastCheck } from '../../model/past-check.js';
import { replayRulesConversations } from '../../model/replay-rules.js';
import { beginsWait, isMarkEntry, ownCancel } from '../../model/step-kinds.js';
import { taskd } from '../../net/wire/generated/messages.js';
import {
  isLoadable,
  type JournalEntry,
  type JournalLink,
  type JournalStart,
  type LeftOff,
  placeOfValue,
  type Refusal,
  type SignalsRead,
  type Step,
  type ValuePlace,
} from '../../worker/steps/journal-link.js';
import { isDueWithin } from '../../worker/steps/linger.js';
import { isTimeName, patchName, stepKey, waitName } from '../../worker/steps/step-keys.js';
import { HttpMarks, type OpenUndo, type TryEnd } from './http-marks.js';
import { HttpPast, type StoredName } from './http-past.js';
import { cancelName, followed, type JournalStep, trailOfJournal, trailOfReached } from './worker-trail.js';

const { StepKind } = taskd;

const cancelled = { kind: StepKind.STEP_KIND_FAILURE, isCancel: true, error: 'the run was cancelled' };

export type NamedStep = Step & { readonly name: string };

export interface StepRequest {
  readonly kind: ListedStep['step']['kind'];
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

/** A step as an HTTP worker gets it. */
export interface ToldStep extends ListedStep {
  /** An earlier execution has got the step in this state. */
  readonly isSeen: boolean;
  /** The index of its last entry, and its place among the outcomes. Absent if it has no entry. */
  readonly order?: { readonly index: number; readonly place: number };
  /** A wait with a list has `signals`. It has a `signal` once one has closed it. */
  readonly wait?: { readonly signal?: string; readonly signals?: string[]; readonly number: number };
  /** The code has cancelled it. */
  readonly isOwnCancel?: true;
  /** For a wait that has taken a signal: code that no longer waits for that signal must suspend the run with a mismatch. */
  readonly mustFit?: true;
  /** As in its first entry. */
  readonly checks?: { readonly isChecked: true } | { readonly isAside: true };
  /** For a reply: the name of its wait. */
  readonly repliesTo?: string;
  /** For an undo: the name of its step. */
  readonly undoes?: string;
  /** Set if its value can be loaded. `isLeftOut`: `outcome` lacks it. */
  readonly loadable?: { readonly place: ValuePlace; readonly isLeftOut: boolean };
  /** The entry that has the error of a failed step or call. */
  readonly failure?: Step;
  /** Set for a step with a failed try. `isDue`: the next try may begin. */
  readonly retry?: { readonly tries: number; readonly isDue: boolean; readonly idempotencyKey: string };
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
 * The steps of one execution by an HTTP worker. Does what the library does for other workers, as far as a server can:
 * reads the journal, checks names, applies a cancel, and knows what the worker has seen when it suspends the run.
 */
export class HttpSteps {
  /** True once a wait was left to the next execution: see `StoreAnswer.defersWaits`. So are all later ones. */
  defersWaits = false;
  /** A step with a larger value is read back after it was stored, so that a stand-in replaces the value. */
  heldBytesMax: number = Number.POSITIVE_INFINITY;
  readonly #link: Pick<JournalLink, 'store' | 'read' | 'load'>;
  readonly #start: JournalStart;
  readonly #mustSuspend: () => void;
  readonly #marks = new HttpMarks();
  /** Undefined unless the worker checks its steps. A cancelled run is exempt. */
  readonly #past: HttpPast | undefined;
  /** The names of the undos that the worker has got with the run. */
  #toldUndos = new Set<string>();
  /** The entries of each step, without marks. The steps are in the order of their last entries. */
  readonly #byName = new Map<string, taskd.StepEntry[]>();
  /** For the steps whose values can be loaded, by name. A value is dropped when the worker gets it. */
  readonly #loadable = new Map<string, NonNullable<ToldStep['loadable']>>();
  readonly #names = new Map<number, string>();
  /** The name of each entry's step, by index. A mark has none. */
  readonly #nameAt: (string | undefined)[] = [];
  /** The entries of the open waits, sleeps and calls, and of the failed tries whose delays last, by name. */
  readonly #open = new Map<string, Step>();
  /** Those that wait for the next write. */
  readonly #additions: Addition[] = [];
  /** The same for the cancels of open parts. */
  readonly #cancels: Addition[] = [];
  /** The names that this execution has used. */
  readonly #used = new Set<string>();
  /** The steps that were waiting when the worker last heard of them. */
  readonly #awaited = new Set<string>();
  /** The indexes of each step's first and last entry. */
  readonly #places = new Map<string, { readonly first: number; readonly last: number }>();
  /** The steps that have changed since the worker last heard of them. */
  readonly #untold = new Set<string>();
  /** The steps that the code has come to, as far as the worker has said. */
  readonly #reached = new Set<string>();
  /** For a worker that sends no trail: the one that the journal and its requests suggest, and the names in that. */
  #inferred: string[] = [];
  #asked = new Set<string>();
  /** The indexes of the entries that have ended waits since a worker last stored one. */
  #closings: number[] = [];
  /**
   * The places of such entries, if the next worker did not keep their order. Its code may have chosen any of them as the
   * winner of a race, and makes the same choice again only if it gets them together. So they share a place.
   */
  readonly #sharedPlaces = new Map<number, number>();
  #watching: Promise<void> | undefined;
  #length = 0;
  /** The id of the first entry with the cancel. */
  #cancelId: number = Number.POSITIVE_INFINITY;
  #isInherited = false;
  #isPastJournal = false;
  #lastBegun = '';
  #firstRefused: string | undefined;
  /** The ids of the waits that have a CANCEL. Only a call outlasts that, unless a signal was set aside. */
  readonly #cancelled = new Set<number>();
  #refusedSignal: LeftOff['refusedSignal'];
  #rules = replayRulesConversations;
  /** See `isHalfwayEntry`. */
  #isHalfway: boolean | undefined;
  readonly #mutex = new Mutex();

  /** `mustSuspend` is called for each answer with `StoreAnswer.isDraining`. */
  constructor(
    link: Pick<JournalLink, 'store' | 'read' | 'load'>,
    start: JournalStart,
    mustSuspend: () => void,
    checks = false,
  ) {
    this.#past = checks && !start.isCancelled ? new HttpPast(start) : undefined;
    this.#mustSuspend = mustSuspend;
    this.#link = link;
    this.#start = start;
  }

  /** Reads the journal, and returns its steps. In a cancelled run, it first ends what the cancel refuses. */
  async load(): Promise<ToldStep[]> {
    await this.#readTo(this.#start.length);
    const names = (): string[] => [...this.#byName.keys()];
    if (this.#start.isCancelled) await this.#applyCancel();
    const told = names().map((name) => this.tell(name));
    this.#inferred = trailOfJournal(this.#journalSteps(), (name) => this.#isSeen(name));
    this.#asked = new Set(names());
    this.#toldUndos = new Set(this.undos.map(({ name }) => name));
    return told;
  }

  /** An execution that was interrupted here may have left some of this work open. */
  async #applyCancel(): Promise<void> {
    for (const name of [...this.#byName.keys()]) await this.#cancelIfRefused(name);
    if (this.#cancelId === Number.POSITIVE_INFINITY) await this.#store({ ...cancelled, name: cancelName });
  }

  async #cancelIfRefused(name: string): Promise<void> {
    const { state, kind, hasUndo = false } = this.#get(name).step;
    const entries = this.#byName.get(name)!;
    const { id: firstId, step: first } = entries[0]!;
    const work = { kind, hasUndo, firstId, isCancellable: !first!.isUncancellable && first!.undoes == null };
    if (state !== 'waiting' || !cancelRefuses(work, this.#cancelId, false)) return;
    // A step whose next try is due has no wait to close.
    await this.#store({ ...cancelled, name, closes: entries.at(-1)!.id || null });
  }

  /** The number of entries that were read, with the marks. */
  get length(): number {
    return this.#length;
  }

  get undos(): OpenUndo[] {
    return this.#start.isUndoing ? this.#marks.undos : [];
  }

  /** True if a call with an undo has succeeded after the worker got the run, so that its list lacks that undo. */
  get hasNewUndos(): boolean {
    return this.undos.some(({ name }) => !this.#toldUndos.has(name));
  }

  get isHalfway(): boolean {
    return this.#isHalfway === true;
  }

  /** True if a restart must wait for a child. A worker that doesn't check its steps can't be told from one of 0.5.0. */
  get holdsRestart(): boolean {
    if (this.#past === undefined || this.#isHalfway) return false;
    const isAwaited = ({ kind, name }: Step): boolean =>
      kind === StepKind.STEP_KIND_CALL && !this.#cancelled.has(this.#byName.get(name!)![0]!.id);
    return [...this.#open.values()].some(isAwaited);
  }

  get hasRefusedSignal(): boolean {
    return this.#refusedSignal !== undefined;
  }

  get hasLateTries(): boolean {
    return this.#marks.hasLateTry();
  }

  /** See `RunReport.refused_step`. It has only what `refuses` has seen. */
  get refusedStep(): string | undefined {
    return this.#firstRefused;
  }

  /** Like `isRefused`, for a request of the code. */
  refuses(kind: 'step' | 'call', name: string, manner: Pick<Step, 'hasUndo' | 'isUncancellable'>): boolean {
    const isRefused = this.isRefused(kind, name, manner);
    if (isRefused && !manner.hasUndo) this.#firstRefused ??= name;
    return isRefused;
  }

  /** True if the run's cancel keeps this step or call from beginning. */
  isRefused(
    kind: 'step' | 'call',
    name: string,
    { hasUndo, isUncancellable }: Pick<Step, 'hasUndo' | 'isUncancellable'>,
  ): boolean {
    if (!this.#start.isCancelled) return false;
    const isUndo = this.#marks.undoneBy(name) !== undefined;
    const work = { kind, firstId: 0, hasUndo: hasUndo === true && !isUndo, isCancellable: !isUncancellable && !isUndo };
    return cancelRefuses(work, this.#cancelId, isStrict(this.#start));
  }

  /** True if this execution has marked a try of the step, and has not ended it. */
  isTrying(name: string): boolean {
    return this.#marks.isTrying(name);
  }

  /** Stores the mark of a try, unless it is under way. */
  mark(name: string): Promise<MarkedTry> {
    return this.#mutex.run(async () => {
      checkUnusedName(this.#used, name);
      const stored = this.find(name)?.step;
      this.#checkKind(name, 'step');
      if (stored !== undefined && stored.state !== 'waiting') {
        throw invalid(`the step ${shown(name)} has ended: give the code its stored outcome`);
      }
      const idempotencyKey = this.#keyOf(name);
      if (!this.#marks.isTrying(name)) await this.#store({ kind: StepKind.STEP_KIND_MARK, name, idempotencyKey });
      this.#marks.tryBegins(name);
      return { idempotencyKey, index: this.#marks.of(name)!.lastIndex };
    });
  }

  /** Ends a try whose outcome is not stored now. Resolves with the index of its UNMARK, if it gets one. */
  endTry(name: string, end: TryEnd): Promise<number | undefined> {
    return this.#mutex.run(async () => {
      const unmark = this.#marks.tryEnds(name, end);
      if (unmark === undefined) return undefined;
      await this.#store(unmark);
      return unmark.endsLateTry ? this.#marks.lateEndIndex : this.#marks.of(name)!.lastIndex;
    });
  }

  /** Like `load`, for an execution that began at another server. If it has stored a step, it is past the earlier ones. */
  resume(hasStored: boolean): Promise<void> {
    return this.#mutex.run(async () => {
      await this.load();
      this.#isInherited = true;
      this.#isPastJournal = hasStored;
    });
  }

  /** The code has come to this step. */
  asked(name: string): void {
    if (!this.#asked.has(name)) this.#inferred.push(name);
    this.#asked.add(name);
    this.begins(name);
  }

  /** The worker wants to begin this step or call, whether or not it may. */
  begins(name: string): void {
    if (!this.#hasEntry(name)) this.#past?.begins(name);
  }

  #hasEntry(name: string): boolean {
    return this.#byName.has(name) || this.#marks.of(name) !== undefined;
  }

  /** Says which of the names in the trail must wait. `catchUp` has those that are aside. */
  check(trail: readonly string[], catchUp: readonly string[]): Promise<PastCheck['comparison']> {
    const stored = (name: string): StoredName => {
      const entries = this.#byName.get(name);
      if (entries === undefined) return this.#hasEntry(name) ? { isCatchUp: false, place: undefined } : undefined;
      return {
        isCatchUp: isCatchUp(entries[0]!.step!),
        place: placeOf(entries.at(-1)!.step!, this.#places.get(name)!.last),
      };
    };
    const fits = { fits: true, held: [], missing: [] };
    return this.#mutex.run(async () => this.#past?.comparison(trail, new Set(catchUp), stored) ?? fits);
  }

  /** For the report of a suspension or a failure. */
  leftOff(how: 'suspends' | 'fails', mismatch?: Pick<LeftOff, 'step' | 'missing'>): LeftOff | undefined {
    const refused = how === 'suspends' && this.#refusedSignal && { refusedSignal: this.#refusedSignal };
    if (this.#past === undefined) return refused || undefined;
    const mayRedo = ({ isOpenCall, outcome }: JournalStep): boolean =>
      isOpenCall || outcome?.kind === StepKind.STEP_KIND_FAILURE;
    const redone = how === 'fails' ? this.#journalSteps().filter(mayRedo) : [];
    const underWay = this.#past.leftUnderWay(redone.map(({ name }) => name));
    if (refused) return { underWay, ...refused };
    return underWay.length === 0 && mismatch === undefined ? undefined : { underWay, ...mismatch };
  }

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
      void this.#mutex.run(() => this.#addAll(queue.splice(0), write));
    });
  }

  /** The code cancels a step, call or wait. Unless that is open or has ended, `step` completes its entry. */
  cancel(request: StepRequest): Promise<void> {
    const { kind, step } = request;
    const { name } = step;
    // Any other cancel must not overtake an earlier request that stores its part.
    if (kind !== 'step' && this.#open.has(name))
      return this.#share(this.#cancels, [request], (all) => this.#cancelOpen(all));
    return this.#mutex.run(async () => {
      if (this.#open.has(name)) return this.#cancelOpen([request]);
      this.#checkKind(name, kind);
      if ((this.find(name)?.step.state ?? 'waiting') !== 'waiting') return;
      const entry = { ...this.#marks.completed({ ...step, ...ownCancel }), name };
      this.#past?.storing(entry);
      await this.#store(entry);
      this.#used.add(name);
    });
  }

  /** Skips the parts that have ended meanwhile. */
  async #cancelOpen(requests: readonly StepRequest[]): Promise<void> {
    const entries = new Map<string, Step>();
    for (const { kind, step } of requests) {
      const { name } = step;
      this.#checkKind(name, kind);
      const cancels = this.#byName.get(name)!.at(-1)!.id;
      if (this.#open.has(name) && (kind !== 'call' || !this.#cancelled.has(cancels)))
        entries.set(name, { kind: StepKind.STEP_KIND_CANCEL, name, cancels });
    }
    await this.#store(...entries.values());
  }

  /** The worker refuses the signal that has ended this wait. Resolves with false if its code must get an error instead. */
  async refuseSignal(name: string, error: string, trail: readonly string[]): Promise<boolean> {
    const wait = await this.signalledWait(name);
    if (this.#start.isCancelled || this.#rules < replayRulesConversations) return false;
    if (this.#places.get(name)!.first < this.#start.length && this.#hasPassed(trail)) return false;
    this.#refusedSignal ??= { wait, opening: taskd.Step.encode(this.#byName.get(name)![0]!.step!).finish(), error };
    return true;
  }

  async #addAll(additions: readonly Addition[], write: Write): Promise<void> {
    try {
      await write(additions.flatMap(({ requests }) => requests));
      for (const { resolve } of additions) resolve();
    } catch (error) {
      // Halving finds the one that is at fault. What was stored meanwhile is not stored again.
      if (additions.length === 1 || isTaskdError(error, ErrorCode.NOT_FOUND, ErrorCode.NOT_READY)) {
        for (const { reject } of additions) reject(error);
      } else {
        await this.#addAll(additions.slice(0, additions.length >> 1), write);
        await this.#addAll(additions.slice(additions.length >> 1), write);
      }
    }
  }

  async #add(requests: readonly StepRequest[]): Promise<void> {
    const fresh = new Map<string, NamedStep>();
    for (const request of requests) for (const step of this.#toStore(request, fresh)) fresh.set(step.name, step);
    for (const step of fresh.values()) this.#past?.storing(step);
    await this.#store(...fresh.values());
    for (const { step } of requests) {
      const { name } = step;
      if (!this.#byName.has(name)) continue;
      if (this.#start.isCancelled && beginsWait(step)) await this.#cancelIfRefused(name);
      if (step.kind !== StepKind.STEP_KIND_RETRY) this.#used.add(name);
      this.#reached.add(name);
    }
  }

  /** Checks a request, and returns its entry unless that is stored. `fresh` has the entries that are stored with it. */
  #toStore({ kind, step, number }: StepRequest, fresh: ReadonlyMap<string, NamedStep>): NamedStep[] {
    const { name } = step;
    // A worker numbers its waits for signals itself, and may ask for one again.
    if (kind !== 'waitFor') checkUnusedName(this.#used, name, this.#names.get(step.repliesTo ?? 0));
    checkUnusedName(fresh, name);
    const { step: stored, retry } = this.find(name) ?? {};
    const isRetry = step.kind === StepKind.STEP_KIND_RETRY;
    this.#checkKind(name, kind);
    if (kind === 'waitFor' && !step.signalNames) this.#checkWait(step, number, fresh);
    if (kind === 'waitFor' && stored === undefined) {
      const open = [...this.#open.values(), ...fresh.values()].filter(({ kind }) => kind === StepKind.STEP_KIND_WAIT);
      const rivals = open.filter(({ about }) => (about || '') === (step.about || ''));
      checkNoRival(
        signalsOf(step),
        (signal) => rivals.find((each) => signalsOf(each).includes(signal))?.name ?? undefined,
      );
    }
    if (stored !== undefined && !(kind === 'step' && stored.state === 'waiting' && (!isRetry || retry?.isDue)))
      return [];
    if (kind === 'call' && this.refuses(kind, name, step)) return [];
    if (kind !== 'step') return [step];
    if (!this.#start.isUndoing && this.#marks.undoneBy(name) !== undefined) {
      throw invalid(`${shown(name)} is the name of an undo: store it only for a run with "isUndoing"`);
    }
    return [{ ...this.#marks.completed(step), name, ...(isRetry && { idempotencyKey: this.#keyOf(name) }) }];
  }

  #checkKind(name: string, kind: StepRequest['kind']): void {
    const isStep = this.#marks.of(name)?.key !== undefined || this.#marks.undoneBy(name) !== undefined;
    const stored = this.find(name)?.step.kind ?? (isStep ? 'step' : kind);
    if (stored !== kind) throw otherKind(name, stored, kind);
  }

  /** A step keeps the key of its first try. */
  #keyOf(name: string): string {
    const stored = this.#marks.of(name)?.key ?? this.#byName.get(name)?.[0]?.step?.idempotencyKey;
    return stored || stepKey(this.#start, name);
  }

  /** Resolves with the id of a wait, for `Step.replies_to`. Rejects with INVALID unless a signal has closed it. */
  signalledWait(name: string): Promise<number> {
    return this.#mutex.run(async () => {
      const entries = this.#byName.get(name);
      if (entries?.at(-1)?.step?.kind === StepKind.STEP_KIND_SIGNAL) return entries[0]!.id;
      throw invalid(`${shown(name)} is no wait that has got a signal: send the "name" that the wait has in "steps"`);
    });
  }

  /** Resolves after `resume` and the earlier requests. Rejects with INVALID unless all these steps are stored. */
  named(names: readonly string[]): Promise<ToldStep[]> {
    return this.#mutex.run(async () => {
      const missing = names.find((name) => !this.#byName.has(name));
      if (missing === undefined) return names.map((name) => this.find(name)!);
      throw invalid(`the run has no step ${shown(missing)}: send the "name" that the step has in "steps"`);
    });
  }

  /** The ids of those of these waits that are stored. */
  waitIds(names: readonly string[]): number[] {
    return names.flatMap((name) => this.#byName.get(name)?.[0]?.id ?? []);
  }

  /** For the report of a success or a restart. `unreadWaits` may include waits that have no signal, or are not stored. */
  signalsRead(unreadWaits: readonly string[]): Promise<SignalsRead> {
    return this.#mutex.run(async () => ({ knownEntries: this.#length, lostWaits: this.waitIds(unreadWaits) }));
  }

  /**
   * Resolves with the stored answer for a patch. If there is none, stores false if an earlier execution has come further
   * than this one. `reached`: the stored steps that the code has come to without a request. A `trail` replaces it.
   */
  patched(patch: string, reached: readonly string[], trail?: readonly string[]): Promise<boolean> {
    return this.#mutex.run(async () => {
      const name = patchName(patch);
      for (const each of [...reached, name]) if (this.#byName.has(each)) this.#reached.add(each);
      if (!this.#byName.has(name)) {
        const isCatchUp = this.#hasPassed(trail);
        const value = Buffer.from(String(!isCatchUp));
        const step = {
          kind: StepKind.STEP_KIND_RESULT,
          name,
          value,
          ...(trail && { inOrder: true }),
          ...(isCatchUp && { isCatchUp }),
        };
        this.#past?.storing(step);
        await this.#store(step);
      }
      return Buffer.from(this.tell(name).outcome?.value ?? []).toString() === 'true';
    });
  }

  /** Resolves when the journal has more than `known` entries. May resolve earlier. */
  async changed(known: number): Promise<void> {
    if (known < this.#length) return;
    this.#watching ??= this.#link.read(this.#length).then(({ length, refusal }) => {
      this.#watching = undefined;
      if (refusal !== undefined) throw refused(refusal);
      return this.#mutex.run(() => this.#readTo(length));
    });
    await this.#watching;
  }

  /** The steps with an entry after the first `known`. The answer may be lost, so they count as told only after `knows`. */
  changesSince(known: number): { steps: ToldStep[]; entries: number } {
    const names = this.#nameAt.slice(known).filter((name, i) => name && this.#places.get(name)!.last === known + i);
    return { steps: names.map((name) => this.find(name!)!), entries: this.#length };
  }

  /** False if only sleeps and delays are open, and all of them are longer. */
  mayChangeWithin(limitMs: number, wallMs: number): boolean {
    for (const step of this.#open.values()) {
      const isTimed = step.kind === StepKind.STEP_KIND_SLEEP || step.kind === StepKind.STEP_KIND_RETRY;
      if (!isTimed || isDueWithin(step, limitMs, wallMs)) return true;
    }
    return false;
  }

  /** The worker says that it knows this many entries. */
  knows(entries: number): void {
    for (const name of this.#untold) if (this.#places.get(name)!.last < entries) this.#untold.delete(name);
  }

  find(name: string): ToldStep | undefined {
    if (!this.#byName.has(name)) return undefined;
    const entries = this.#byName.get(name)!;
    const [first, last] = [entries[0]!.step!, entries.at(-1)!.step!];
    const index = this.#places.get(name)!.last;
    const order = { index, place: this.#sharedPlaces.get(index) ?? placeOf(last, index) };
    const checks = first.isCatchUp ? ({ isAside: true } as const) : first.isChecked && ({ isChecked: true } as const);
    const mustFit =
      last.kind === StepKind.STEP_KIND_SIGNAL && this.#past && entries[0]!.id >= (this.#start.checkedFrom ?? 0);
    const flags = {
      ...(checks && { checks }),
      ...(mustFit && ({ mustFit: true } as const)),
      ...(this.#loadable.has(name) && { loadable: this.#loadable.get(name)! }),
      ...(last.isOwnCancel && ({ isOwnCancel: true } as const)),
    };
    const listed = { ...this.#get(name), isSeen: this.#isSeen(name), order, ...flags };
    if (listed.step.kind !== 'waitFor') {
      const retry = first.kind === StepKind.STEP_KIND_RETRY && {
        tries: listed.step.tries!,
        isDue: last.kind === StepKind.STEP_KIND_DUE,
        idempotencyKey: this.#keyOf(name),
      };
      const reply = first.repliesTo != null && { repliesTo: this.#names.get(first.repliesTo)! };
      const undo = first.undoes != null && { undoes: this.#marks.undoneBy(name)?.name ?? '' };
      const failure = listed.step.state === 'failed' && { failure: last };
      return { ...listed, ...reply, ...undo, ...(retry && { retry }), ...failure };
    }
    const number = Number(/ #(\d+)$/.exec(name)?.[1] ?? 1);
    if (first.signalNames?.length) {
      return {
        ...listed,
        wait: { signals: first.signalNames, number, ...(last.signalName && { signal: last.signalName }) },
      };
    }
    const signal = first.signalName || name;
    return { ...listed, wait: { signal, number: signal === name ? 1 : number } };
  }

  /** Returns a step that is about to be sent to the worker. */
  tell(name: string): ToldStep {
    const told = this.find(name)!;
    if (this.#untold.delete(name) && told.step.state !== 'waiting') this.#inferred.push(name);
    if (told.step.state === 'waiting') this.#awaited.add(name);
    else this.#awaited.delete(name);
    if (told.loadable?.isLeftOut === false) {
      const entry = this.#byName.get(name)!.at(-1)!;
      entry.step = taskd.Step.create({ ...entry.step, value: null });
      this.#loadable.set(name, { ...told.loadable, isLeftOut: true });
    }
    return told;
  }

  /** True if the code had come to this step before the run's latest suspension. */
  wasReached(name: string): boolean {
    const { seenEntries = 0, answeredEntries = 0 } = this.#start;
    return (this.#places.get(name)?.first ?? Number.POSITIVE_INFINITY) < Math.max(seenEntries, answeredEntries);
  }

  /** Resolves after the earlier requests. True if the worker has heard of a step that is waiting. */
  isAwaiting(): Promise<boolean> {
    return this.#mutex.run(async () => this.#awaited.size > 0);
  }

  /** The `known_entries` of a suspension. If the worker has missed an entry, the run is executed again at once. */
  get known(): number {
    return [...this.#untold].reduce((known, name) => Math.min(known, this.#places.get(name)!.last), this.#length);
  }

  /** For the report of a failure. Without a trail, the last step is taken to have ended the code, if it has failed. */
  toRedo({ trail, failedStep }: FailureFacts): Redo {
    const { factsByName } = followed(this.#start, this.#journalSteps(), trail ?? this.#inferred);
    const thrown = factsByName.get(failedStep ?? (trail ? '' : this.#lastBegun));
    return toRedo([...factsByName.values()], thrown?.hasFailed ? thrown : undefined);
  }

  #hasPassed(trail: readonly string[] | undefined): boolean {
    if (trail === undefined && this.#isPastJournal) return false;
    const steps = this.#journalSteps();
    const { factsByName, position } = followed(this.#start, steps, trail ?? trailOfReached(steps, this.#reached));
    // Code counts as prompt until it has woken its run. An inferred trail doesn't say which requests came last.
    const at = trail ? position : { ...position, asksBefore: Number.POSITIVE_INFINITY };
    return hasPassed(this.#start, at, factsByName.values(), !this.#start.busyMs);
  }

  #journalSteps(): JournalStep[] {
    return [...this.#byName].map(([name, entries]) => {
      const { step } = this.#get(name);
      const outcome = step.state === 'waiting' ? undefined : entries.at(-1)!.step!;
      const isOpenCall = entries.at(-1)!.step!.kind === StepKind.STEP_KIND_CALL;
      return {
        name,
        isCall: step.kind === 'call',
        isOpenCall,
        firstId: entries[0]!.id,
        ...this.#places.get(name)!,
        outcome,
      };
    });
  }

  #get(name: string): ListedStep {
    return stepList(this.#byName.get(name)!, false)[0]!;
  }

  #isSeen(name: string): boolean {
    const { seenEntries = 0, answeredEntries = 0 } = this.#start;
    const { first, last } = this.#places.get(name)!;
    if (last < seenEntries) return true;
    const entries = this.#byName.get(name)!;
    const { step, appendMs } = entries.at(-1)!;
    // A wait for a signal that is in the inbox ends with the record that opens it.
    const isAnswer = step!.closes == null || (last === first + 1 && appendMs === entries[0]!.appendMs);
    return isAnswer && last < answeredEntries;
  }

  #checkWait({ name, signalName, about }: NamedStep, number: number, fresh: ReadonlyMap<string, NamedStep>): void {
    const signal = signalName || name;
    const stored = this.find(name);
    if (stored !== undefined && stored.wait!.signal !== signal) {
      throw invalid(`the name ${shown(name)} is stored as a wait for another signal: rename one of the two signals`);
    }
    if (stored !== undefined && (stored.step.about ?? '') !== (about ?? '')) {
      throw invalid(`the wait ${shown(name)} is stored with another "about": give this one the next free number`);
    }
    const before = waitName(signal, number - 1);
    if (stored !== undefined || number === 1 || about || fresh.has(before)) return;
    if (this.find(before)?.wait?.signal === signal) return;
    throw invalid(
      `wait ${number - 1} for the signal ${shown(signal)} has not begun: number the waits of a name from 1`,
    );
  }

  async #store(...given: Step[]): Promise<void> {
    let steps = given;
    for (;;) {
      if (this.defersWaits) steps = steps.filter((each) => !beginsWait(each));
      if (steps.length === 0) return;
      const { ids, length, refusal, isDraining, defersWaits } = await this.#link.store(steps);
      if (defersWaits) this.defersWaits = true;
      if (isDraining) this.#mustSuspend();
      if (ids.length > 0 && refusal?.code !== ErrorCode.CONFLICT) await this.#noteStored(steps, ids, length);
      if (refusal !== undefined) throw refused(refusal);
      // An earlier server's last steps may have taken these places in the lease's sequence.
      steps = steps.filter((each, i) => i >= ids.length || (this.#isInherited && this.#isOther(ids[i]!, each)));
    }
  }

  /** `ids` are those of the first `steps`, and `length` is that of the journal. Reads only what isn't known here. */
  #noteStored(steps: readonly Step[], ids: readonly number[], length: number): Promise<void> {
    const isHeld = (step: Step): boolean =>
      step.child == null && !isTimeName(step.name) && (step.value?.length ?? 0) <= this.heldBytesMax;
    if (!this.#isInherited && length === this.#length + ids.length && ids.every((_, i) => isHeld(steps[i]!))) {
      for (const [i, id] of ids.entries()) this.#note({ id, step: steps[i]! });
    }
    return this.#readTo(length);
  }

  /** True if the entry with this id is not `step`. */
  #isOther(id: number, step: Step): boolean {
    const mark = this.#marks.entry(id);
    if (mark !== undefined) return mark.kind !== step.kind || mark.name !== step.name;
    return (
      this.#names.has(id) && (isMarkEntry(step) || !this.#byName.get(step.name!)?.some((entry) => entry.id === id))
    );
  }

  async #readTo(length: number): Promise<void> {
    while (this.#length < length) {
      const { entries, refusal, rules = this.#rules } = await this.#link.read(this.#length);
      this.#rules = rules;
      if (refusal !== undefined) throw refused(refusal);
      for (const entry of entries) this.#note(entry);
    }
  }

  #note({ id, step, childRun = '', appendMs = 0, leftOut }: JournalEntry): void {
    const last = this.#length++;
    if (step.kind === StepKind.STEP_KIND_CANCEL) {
      this.#cancelled.add(step.cancels!);
      return;
    }
    if (id !== 0 && last < this.#start.length && this.#past) this.#isHalfway ??= isHalfwayEntry(step);
    this.#past?.read(step, id, last);
    this.#marks.note(id, step, last, last >= this.#start.length);
    if (isMarkEntry(step)) return;
    if (step.isCancel) this.#cancelId = Math.min(this.#cancelId, id);
    const name = step.closes == null ? step.name! : this.#names.get(step.closes)!;
    if (step.closes == null) this.#names.set(id, name);
    this.#nameAt[last] = name;
    if (beginsWait(step) || step.kind === StepKind.STEP_KIND_RETRY) this.#open.set(name, step);
    else this.#open.delete(name);
    if (!this.#byName.has(name)) this.#lastBegun = name;
    this.#places.set(name, { first: this.#places.get(name)?.first ?? last, last });
    this.#untold.add(name);
    if (id === 0) this.#closings.push(last);
    else if (!step.isCancel) {
      if (!step.inOrder) for (const index of this.#closings) this.#sharedPlaces.set(index, last);
      this.#closings = [];
    }
    if (this.#link.load !== undefined && (leftOut !== undefined || isLoadable(step)))
      this.#loadable.set(name, { place: placeOfValue({ id, step }, last), isLeftOut: leftOut !== undefined });
    else this.#loadable.delete(name);
    const entries = this.#byName.get(name) ?? [];
    entries.push(taskd.StepEntry.create({ id, step: taskd.Step.create(step), childRun, appendMs }));
    this.#byName.delete(name);
    this.#byName.set(name, entries);
  }
}

function signalsOf({ name, signalName, signalNames }: Step): string[] {
  return signalNames?.length ? signalNames : [signalName || name!];
}

/** For an HTTP worker, a lease that has ended is NOT_FOUND. */
export function refused({ code, message }: Refusal): TaskdError {
  return new TaskdError(code === ErrorCode.CONFLICT ? ErrorCode.NOT_FOUND : code, message);
}
