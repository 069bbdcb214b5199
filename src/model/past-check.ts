/**
 * Tells whether code fits the past of a run, so that a changed flow neither repeats its work nor adds to what is over.
 *
 * A step, call or wait is *new* if the run has no entry for it, and doesn't list it as *under way*. From its first new request
 * on, an execution begins nothing new until the code has asked for each step, call and true patch that was stored after the
 * latest outcome that it had at that request. Code that depends only on its arguments and outcomes is never held back.
 *
 * Earlier entries may be passed over, as removed. But code that passes over a true patch and also the first step or call after
 * it has not just lost the condition. It is older than the patch, and would skip the rest of its work. So it must ask for that one.
 *
 * The code's return is a request too, but it waits only for that step, and for the true patches after the latest outcome.
 *
 * What *catches up* is never held back, need not be asked for, and is no latest outcome: see `isCatchUp`.
 */
import { crc32 } from '../base/crc32.js';
import { taskd } from '../net/wire/generated/messages.js';

const { StepKind } = taskd;

type Step = taskd.Step.$Properties;

/** See `JournalHead`. */
export interface CheckedPast {
  readonly checkedFrom?: number;
  readonly underWay?: readonly number[];
}

/** See `Step.under_way`. */
export const hashOfName = (name: string): number => crc32(Buffer.from(name));

/** Begins the name of the RESULT that stores the answer of `patched`. */
export const patchPrefix = 'taskd.patched ';

/** The name under which code that has returned, or restarts, asks whether it may end. It gets no entry. */
export const returnName = 'taskd.return';

/** True if later code must ask for the name of this entry, if that is checked. */
function isWork({ kind, insteadOf, isOwnCancel }: Step): boolean {
  if (isOwnCancel && (insteadOf === StepKind.STEP_KIND_SLEEP || insteadOf === StepKind.STEP_KIND_WAIT)) return false;
  return kind === StepKind.STEP_KIND_RESULT || kind === StepKind.STEP_KIND_FAILURE || kind === StepKind.STEP_KIND_CALL;
}

const isSkippedPatch = (name: string, index: number, latest: number): boolean =>
  index > latest && name.startsWith(patchPrefix);

/** The mismatch of code that waits for `awaited` where the run has taken another signal. */
export function waitMismatch(awaited: readonly string[], taken: string): { step: string; missing: string } {
  return { step: `waitFor ${awaited.join(', ')}`, missing: `waitFor ${taken}` };
}

/** For one execution. */
export class PastCheck {
  readonly #past: CheckedPast;
  /** The indexes of the entries that the code has yet to ask for, by their names, oldest first. */
  readonly #unasked = new Map<string, number>();
  /** The hashes of the names that the journal lists as under way. */
  readonly #listed = new Set<number>();
  /** The names that this execution has asked for, and that have neither an entry nor a place in its list. */
  readonly #unlisted = new Set<string>();
  /** The new names that were asked for while a step was `missing`. */
  readonly #held = new Set<string>();
  /** The names of the true patches that are followed by a step or a call, by its name. */
  #patchesBefore: Map<string, string[]> | undefined;
  /** Those that nothing has followed so far. */
  #lastPatches: string[] | undefined;
  #hasNew = false;
  /** True once this execution has begun its own list. */
  #hasList = false;
  #hasWork = false;

  constructor(past: CheckedPast) {
    this.#past = past;
  }

  /** Takes each entry that an earlier execution has stored, in order. */
  read(step: Step, id: number, index: number): void {
    if (step.beginsList) this.#listed.clear();
    for (const hash of step.underWay ?? []) this.#listed.add(hash);
    if (!step.isChecked || !isWork(step) || id < (this.#past.checkedFrom ?? 0)) return;
    this.#hasWork = true;
    const name = step.name!;
    this.#unasked.set(name, index);
    if (name.startsWith(patchPrefix)) (this.#lastPatches ??= []).push(name);
    else if (this.#lastPatches?.length) (this.#patchesBefore ??= new Map()).set(name, this.#lastPatches.splice(0));
  }

  /** Call this after the last `read`. */
  loaded(): void {
    for (const hash of this.#past.underWay ?? []) this.#listed.add(hash);
  }

  /** The code has come to this name. `mayBeNew`: it has no entry, and doesn't catch up. `latest` is the place of its latest outcome. */
  asked(name: string, mayBeNew: boolean, latest: number): void {
    if (this.#unasked.size > 0) this.#unasked.delete(name);
    if (name === returnName) this.#returned(latest);
    else if (mayBeNew && this.#unasked.size > 0 && !this.#listed.has(hashOfName(name))) {
      if (!this.#hasNew) this.#keepUnasked((_, index) => index > latest);
      this.#hasNew = true;
      this.#held.add(name);
    } else if (mayBeNew) this.#unlisted.add(name);
    if (this.#unasked.size > 0 || this.#held.size === 0) return;
    for (const each of this.#held) this.#unlisted.add(each);
    this.#held.clear();
  }

  #returned(latest: number): void {
    if (!this.wouldHoldReturn([], latest)) return;
    this.#keepUnasked((name, index) => isSkippedPatch(name, index, latest));
    this.#held.add(returnName);
  }

  /** True if code that has also come to the names in `asked` may not return. A cancelled run checks nothing else. */
  wouldHoldReturn(asked: Iterable<string>, latest: number): boolean {
    for (const name of asked) this.#unasked.delete(name);
    return [...this.#unasked].some(([name, index]) => isSkippedPatch(name, index, latest) || this.#lacksPatch(name));
  }

  #keepUnasked(isKept: (name: string, index: number) => boolean): void {
    const removed = [...this.#unasked].filter(([name, index]) => !isKept(name, index) && !this.#lacksPatch(name));
    for (const [name] of removed) this.#unasked.delete(name);
  }

  #lacksPatch(name: string): boolean {
    return this.#patchesBefore?.get(name)?.some((patch) => this.#unasked.has(patch)) ?? false;
  }

  get isHolding(): boolean {
    return this.#held.size > 0;
  }

  holds(name: string): boolean {
    return this.#held.has(name);
  }

  /** True if what is held waits for a request with this name. */
  misses(name: string): boolean {
    return this.isHolding && this.#unasked.has(name);
  }

  /** `fits`: nothing will be held any more. */
  get comparison(): { fits: boolean; held: string[]; missing: string[] } {
    return {
      fits: this.#unasked.size === 0,
      held: [...this.#held],
      missing: this.isHolding ? [...this.#unasked.keys()] : [],
    };
  }

  /** The first request that is held, and the first stored step that it waits for. Only while `isHolding`. */
  get mismatch(): { step: string; missing: string } {
    return { step: this.#held.values().next().value!, missing: this.#unasked.keys().next().value! };
  }

  /** Completes an entry that is about to be stored, and that doesn't catch up. */
  storing(step: Step): void {
    this.#unlisted.delete(step.name!);
    step.isChecked = true;
    if (!isWork(step)) return;
    this.#hasWork = true;
    if (!this.#hasList) step.beginsList = this.#hasList = true;
    if (this.#unlisted.size === 0) return;
    step.underWay = Array.from(this.#unlisted, hashOfName);
    this.#unlisted.clear();
  }

  /** What the execution's report adds to the list, with the names whose entries a replay may drop. */
  leftUnderWay(redone: readonly string[] = []): number[] {
    if (!this.#hasWork) return [];
    const hashes = [...this.#unlisted, ...redone].map(hashOfName);
    return this.#hasList ? hashes : hashes.filter((hash) => !this.#listed.has(hash));
  }
}
