import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { shown } from '../../base/options.js';
import { type ListedStep, stepList } from '../../client/jobs/step-list.js';
import { beginsWait } from '../../model/step-kinds.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { JournalEntry, JournalLink, JournalStart, Refusal, Step } from '../../worker/steps/journal-link.js';
import { patchName, stepKey, waitName } from '../../worker/steps/step-keys.js';

const { StepKind } = taskd;

/** The step that marks the place of a cancel in a journal without open waits. */
const cancelName = 'taskd.cancel';
const cancelled = { kind: StepKind.STEP_KIND_FAILURE, isCancel: true, error: 'the run was cancelled' };

export type NamedStep = Step & { readonly name: string };

/** A step as an HTTP worker gets it. */
export interface ToldStep extends ListedStep {
  /** An earlier execution has got the step in this state. */
  readonly isSeen: boolean;
  readonly wait?: { readonly signal: string; readonly number: number };
  /** The entry that has the error of a failed step or call. */
  readonly failure?: Step;
  /** Set for a step with a failed try. `isDue`: the next try may begin. */
  readonly retry?: { readonly tries: number; readonly isDue: boolean; readonly idempotencyKey: string };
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
  readonly #link: JournalLink;
  readonly #start: JournalStart;
  readonly #mustSuspend: () => void;
  /** The entries of each step. The steps are in the order of their last entries. */
  readonly #byName = new Map<string, taskd.StepEntry[]>();
  readonly #names = new Map<number, string>();
  /** The names that this execution has used. */
  readonly #used = new Set<string>();
  /** The steps that were waiting when the worker last heard of them. */
  readonly #awaited = new Set<string>();
  /** The indexes of each step's first and last entry. */
  readonly #places = new Map<string, { readonly first: number; readonly last: number }>();
  /** The steps that have changed since the worker last heard of them. */
  readonly #untold = new Set<string>();
  /** The steps that the code has not come to, as far as the worker has said. */
  readonly #ahead = new Set<string>();
  #length = 0;
  #isInherited = false;
  #lastBegun = '';
  #queue: Promise<unknown> = Promise.resolve();

  /** `mustSuspend` is called for each answer with `StoreAnswer.isDraining`. */
  constructor(link: JournalLink, start: JournalStart, mustSuspend: () => void) {
    this.#mustSuspend = mustSuspend;
    this.#link = link;
    this.#start = start;
  }

  /** Reads the journal, and returns its steps. The first execution after a cancel ends the open waits. */
  async load(): Promise<ToldStep[]> {
    await this.#readTo(this.#start.length);
    const names = (): string[] => [...this.#byName.keys()];
    if (this.#start.isCancelled) {
      const hasCancel = (): boolean => names().some((name) => this.#get(name).step.state === 'cancelled');
      const isFirst = !hasCancel();
      for (const name of names()) {
        const { state, kind } = this.#get(name).step;
        // An interrupted execution may have left a sleep or a wait for a signal open, and only the cancel can close it.
        if (state !== 'waiting' || !(isFirst || kind === 'sleep' || kind === 'waitFor')) continue;
        // A step whose next try is due has no wait to close.
        await this.#store({ ...cancelled, name, closes: this.#byName.get(name)!.at(-1)!.id || null });
      }
      if (!hasCancel()) await this.#store({ ...cancelled, name: cancelName });
    }
    for (const name of names()) if (name !== cancelName) this.#ahead.add(name);
    return names().map((name) => this.tell(name));
  }

  /** Like `load`, for an execution that began at another server. If it has stored a step, it is past the earlier ones. */
  resume(hasStored: boolean): Promise<void> {
    return this.#inTurn(async () => {
      await this.load();
      this.#isInherited = true;
      if (hasStored) this.#ahead.clear();
    });
  }

  /** Stores a step, or opens a wait, unless an earlier execution has done so. `number`: as in `waitName`. */
  add(kind: ListedStep['step']['kind'], step: NamedStep, number: number): Promise<void> {
    return this.#inTurn(async () => {
      const { name } = step;
      if (this.#used.has(name) && kind !== 'waitFor') {
        throw invalid(`the name ${shown(name)} is used twice in this run: in a loop, put the item's id into the name`);
      }
      const { step: stored, retry } = this.find(name) ?? {};
      const isRetry = step.kind === StepKind.STEP_KIND_RETRY;
      if (stored !== undefined && stored.kind !== kind) {
        throw invalid(`the name ${shown(name)} is stored as a ${stored.kind}, not as a ${kind}: choose another name`);
      }
      if (kind === 'waitFor') this.#checkWait(name, step.signalName || name, number);
      if (stored === undefined || (kind === 'step' && stored.state === 'waiting' && (!isRetry || retry?.isDue))) {
        await this.#store(
          isRetry ? { ...step, idempotencyKey: retry?.idempotencyKey ?? stepKey(this.#start, name) } : step,
        );
        if (this.defersWaits && beginsWait(step)) return;
        const isRefused = this.#start.isCancelled && (kind === 'sleep' || kind === 'waitFor');
        if (isRefused && this.#get(name).step.state === 'waiting') {
          await this.#store({ ...cancelled, name, closes: this.#byName.get(name)![0]!.id });
        }
      }
      if (!isRetry) this.#used.add(name);
      this.#ahead.delete(name);
    });
  }

  /**
   * Resolves with the stored answer for a patch. If there is none, stores false if an earlier execution has come further
   * than this one. `reached`: the stored steps that the code has come to without a request.
   */
  patched(patch: string, reached: readonly string[]): Promise<boolean> {
    return this.#inTurn(async () => {
      const name = patchName(patch);
      for (const each of [...reached, name]) this.#ahead.delete(each);
      if (!this.#byName.has(name)) {
        await this.#store({ kind: StepKind.STEP_KIND_RESULT, name, value: Buffer.from(`${this.#ahead.size === 0}`) });
      }
      return Buffer.from(this.tell(name).outcome?.value ?? []).toString() === 'true';
    });
  }

  find(name: string): ToldStep | undefined {
    if (!this.#byName.has(name)) return undefined;
    const listed = { ...this.#get(name), isSeen: this.#isSeen(name) };
    const entries = this.#byName.get(name)!;
    const [first, last] = [entries[0]!.step!, entries.at(-1)!.step!];
    if (listed.step.kind !== 'waitFor') {
      const retry = first.kind === StepKind.STEP_KIND_RETRY && {
        tries: listed.step.tries!,
        isDue: last.kind === StepKind.STEP_KIND_DUE,
        idempotencyKey: first.idempotencyKey || stepKey(this.#start, name),
      };
      return { ...listed, ...(retry && { retry }), ...(listed.step.state === 'failed' && { failure: last }) };
    }
    const signal = first.signalName || name;
    return { ...listed, wait: { signal, number: signal === name ? 1 : Number(/ #(\d+)$/.exec(name)?.[1] ?? 1) } };
  }

  /** Returns a step that is about to be sent to the worker. */
  tell(name: string): ToldStep {
    const told = this.find(name)!;
    this.#untold.delete(name);
    if (told.step.state === 'waiting') this.#awaited.add(name);
    else this.#awaited.delete(name);
    return told;
  }

  /** True if the code had come to this step before the run's latest suspension. */
  wasReached(name: string): boolean {
    const { seenEntries = 0, answeredEntries = 0 } = this.#start;
    return (this.#places.get(name)?.first ?? Number.POSITIVE_INFINITY) < Math.max(seenEntries, answeredEntries);
  }

  /** Resolves after the earlier requests. True if the worker has heard of a step that is waiting. */
  isAwaiting(): Promise<boolean> {
    return this.#inTurn(async () => this.#awaited.size > 0);
  }

  /** The `known_entries` of a suspension. If the worker has missed an entry, the run is executed again at once. */
  get known(): number {
    return [...this.#untold].reduce((known, name) => Math.min(known, this.#places.get(name)!.last), this.#length);
  }

  /** For the report of a failure: the last step, if it has failed, so that a replay does it again. */
  get redoStep(): number | undefined {
    const entries = this.#byName.get(this.#lastBegun);
    return entries && this.#get(this.#lastBegun).step.state === 'failed' ? entries[0]!.id : undefined;
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const done = this.#queue.then(work);
    this.#queue = done.catch(() => {});
    return done;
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

  #checkWait(name: string, signal: string, number: number): void {
    const stored = this.find(name);
    if (stored !== undefined && stored.wait!.signal !== signal) {
      throw invalid(`the name ${shown(name)} is stored as a wait for another signal: rename one of the two signals`);
    }
    if (stored !== undefined || number === 1) return;
    const before = this.find(waitName(signal, number - 1));
    const what = `wait ${number - 1} for the signal ${shown(signal)}`;
    if (before?.wait?.signal !== signal) throw invalid(`${what} has not begun: number the waits of a name from 1`);
    if (before.step.state === 'waiting') throw invalid(`${what} is still open: begin the next one after it has ended`);
  }

  async #store(step: Step): Promise<void> {
    while (!(this.defersWaits && beginsWait(step))) {
      const { ids, length, refusal, isDraining, defersWaits } = await this.#link.store([step]);
      if (defersWaits) this.defersWaits = true;
      if (isDraining) this.#mustSuspend();
      if (refusal !== undefined) throw refused(refusal);
      if (ids.length === 0) continue;
      if (this.#isInherited) {
        // The earlier server's last step may have taken this place in the lease's sequence.
        await this.#readTo(length);
        if (this.#byName.get(step.name!)?.some(({ id }) => id === ids[0]) || !this.#names.has(ids[0]!)) return;
        continue;
      }
      const isHeld = step.child == null && (step.value?.length ?? 0) <= this.heldBytesMax;
      if (length === this.#length + 1 && isHeld) this.#note({ id: ids[0]!, step });
      return this.#readTo(length);
    }
  }

  async #readTo(length: number): Promise<void> {
    while (this.#length < length) {
      const { entries, refusal } = await this.#link.read(this.#length);
      if (refusal !== undefined) throw refused(refusal);
      for (const entry of entries) this.#note(entry);
    }
  }

  #note({ id, step, childRun = '', appendMs = 0 }: JournalEntry): void {
    const last = this.#length++;
    const name = step.closes == null ? step.name! : this.#names.get(step.closes)!;
    if (step.closes == null) this.#names.set(id, name);
    if (!this.#byName.has(name)) this.#lastBegun = name;
    this.#places.set(name, { first: this.#places.get(name)?.first ?? last, last });
    this.#untold.add(name);
    const entries = this.#byName.get(name) ?? [];
    entries.push(taskd.StepEntry.create({ id, step: taskd.Step.create(step), childRun, appendMs }));
    this.#byName.delete(name);
    this.#byName.set(name, entries);
  }
}

function refused({ code, message }: Refusal): TaskdError {
  return new TaskdError(code === ErrorCode.CONFLICT ? ErrorCode.NOT_FOUND : code, message);
}
