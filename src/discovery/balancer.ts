import { invalid } from '../base/errors.js';
import { checkOptions, shown } from '../base/options.js';
import { shareClass } from '../base/package-copies.js';
import type { Duration } from '../base/time-options.js';
import type { Clock } from '../runtime/clock.js';
import { type OutlierOptions, Outliers, outlierDefaults } from './outliers.js';
import { type Candidate, isEnabled, type Picker, type PickOutcome } from './picker.js';

/** How the weight of a new candidate rises to its full value. */
export interface SlowStartOptions<D = number> {
  /** Time after which a new candidate reaches its full weight. 0 turns slow start off. Default 30,000. */
  readonly windowMs: D;
  /** With 1, the weight rises linearly. With a higher value, it rises faster at first. Default 1. */
  readonly aggression: number;
  /** Lower bound for a new candidate's weight, as a fraction of its full weight. Default 0.1. */
  readonly floor: number;
}

/** Says how a balancer treats new candidates and failing ones. */
export interface BalancerOptions {
  /** Gives a new candidate little load at first, so that it can warm up. Omitted fields have their defaults. */
  readonly slowStart?: Partial<SlowStartOptions<Duration>>;
  /** Takes a candidate whose calls keep failing out of use for a while. Omitted fields have their defaults. */
  readonly outliers?: Partial<OutlierOptions<Duration>>;
  /**
   * If the fraction of healthy candidates falls below this threshold, the balancer *panics*: it also tries unhealthy
   * candidates, and keeps using those that answer. Default 0.5; 0 turns this off.
   */
  readonly panicBelow?: number;
}

const panicBelowDefault = 0.5;
/** A new candidate's weight rises in this many steps (slow start). Each step rebuilds the picker's list. */
const slowStartSteps = 32;
/**
 * During a panic (see `panicBelow`), about one in `picksPerTrial` picks is a *trial*: it goes to an unhealthy candidate
 * that hasn't answered yet. The same ratio limits how many candidates are on trial at once. For example, if 50
 * candidates are healthy or have answered, 5 can be on trial.
 */
const picksPerTrial = 10;
/**
 * During a panic, the result of a call can change which candidates the picker may choose. Rebuilding the picker's list
 * after every call would be expensive, so the rebuild is delayed. The maximum delay is this time multiplied by the
 * number of candidates. With 1,000 candidates, that is 100 ms.
 */
const answerDelayMs = 0.1;
/** After this time, an unhealthy candidate that didn't answer is tried again. */
const trialAgainMs = 30_000;

/** What the balancer remembers of a listed candidate. */
interface CandidateEntry {
  incarnation: number | undefined;
  /** When the candidate appeared in the list. */
  listedMs: number;
  /** Sequence number of the last list that contained the candidate. */
  listNumber: number;
  /** True if the candidate is suspect or ejected. The fields below apply only to unhealthy candidates. */
  isUnhealthy: boolean;
  /** True if the candidate was called during the panic, and the latest of these calls succeeded. */
  hasAnswered: boolean;
  /** When the candidate was last picked for a trial. */
  triedMs: number;
  /** True if the candidate has been enabled for a trial but not picked yet. */
  isOnTrial: boolean;
}

const origin: unique symbol = Symbol('origin');

/** A candidate as the picker sees it, with its current weight and flags. */
interface PickerCandidate extends Candidate {
  readonly [origin]: Candidate;
}

export const slowStartDefaults: SlowStartOptions = { windowMs: 30_000, aggression: 1, floor: 0.1 };
/** A candidate younger than this gets the weight that it would have at this age. */
const ageMsMin = 1_000;

/**
 * Adds health checks to a picker: the picker then chooses only among healthy candidates, by their current weights.
 *
 * - *disabled*: draining, disabled by an operator, or without weight. Never chosen.
 * - *suspect*: reported as suspect by the registry.
 * - *ejected*: failed 5 calls in a row, see `Outliers`.
 * - *healthy*: not disabled, suspect or ejected. If there are healthy candidates, only these are chosen, except in a
 *   panic.
 * - *panic*: fewer than half of the enabled candidates are healthy. The healthy ones might not cope with the whole
 *   load. The unhealthy ones might work fine: perhaps they are merely cut off from the name servers. So about every
 *   tenth pick tries an unhealthy candidate. A candidate that answers is chosen like a healthy one until a call fails.
 *   One that doesn't answer is tried again after 30 s.
 * - *slow start*: a candidate that appears or restarts begins with a tenth of its weight, which grows to the full
 *   weight within 30 s. The candidates in the first list that the balancer gets have their full weight immediately,
 *   because no other candidates could take the load.
 *
 * The picker gets the whole list. Ejected candidates are marked as disabled instead of being removed, so that the
 * picker doesn't forget them. The balancer rebuilds that list whenever the original list, a candidate's state or a
 * slow-start weight has changed. A rebuild costs O(n), plus the picker's work on the new list. Between rebuilds, the
 * balancer adds only a read of the clock to each pick.
 */
export class Balancer implements Picker {
  readonly #picker: Picker;
  readonly #clock: Clock;
  readonly #slowStart: SlowStartOptions;
  readonly #outliers: Outliers;
  readonly #panicBelow: number;
  readonly #entries = new Map<string, CandidateEntry>();
  #listNumber = 0;
  #lastList: readonly Candidate[] | undefined;
  #pickerList: readonly PickerCandidate[] = [];
  /** Number of candidates that are not disabled. */
  #enabledCount = 0;
  #isPanicking = false;
  /** True if all candidates are unhealthy and none has answered during the panic. All of them are then used. */
  #isLastResort = false;
  /** Number of picks left before the next trials start. */
  #picksToTrial = picksPerTrial;
  /** Number of candidates that are enabled for a trial but not picked yet. */
  #trials = 0;
  /**
   * Has two meanings. During a rebuild of the picker's list, it is the maximum number of candidates to put on trial.
   * After the rebuild, it is the number that were actually put on trial.
   */
  #trialsMax = 1;
  /** When the next ejection or slow-start step ends. At that time, the picker needs a new list. */
  #dueMs = Number.POSITIVE_INFINITY;

  constructor(picker: Picker, clock: Clock, options: BalancerOptions = {}) {
    this.#picker = picker;
    this.#clock = clock;
    const { slowStart, outliers, panicBelow } = options;
    this.#slowStart = withDefaults(slowStart, 'slowStart', slowStartDefaults);
    this.#outliers = new Outliers(withDefaults(outliers, 'outliers', outlierDefaults));
    this.#panicBelow = withDefaults({ panicBelow }, 'the options', { panicBelow: panicBelowDefault }).panicBelow;
  }

  /** True if too few candidates were healthy at the last pick, so that unhealthy ones are tried too. */
  get isPanicking(): boolean {
    return this.#isPanicking;
  }

  /** Number of candidates that were ejected at the last pick. */
  get ejectedCount(): number {
    return this.#outliers.ejectedCount;
  }

  pick<C extends Candidate>(key: string | undefined, candidates: readonly C[]): C | undefined {
    this.#refresh(candidates);
    const picked = this.#picker.pick(key, this.#pickerList);
    if (this.#isPanicking && picked !== undefined) this.#countTrial(picked);
    return picked?.[origin] as C | undefined;
  }

  /** Returns all candidates that the picker chooses. If the picker has no `pickAll`, this is at most one candidate. */
  pickAll<C extends Candidate>(key: string | undefined, candidates: readonly C[]): readonly C[] {
    if (this.#picker.pickAll === undefined) {
      const picked = this.pick(key, candidates);
      return picked === undefined ? [] : [picked];
    }
    this.#refresh(candidates);
    const all = this.#picker.pickAll(key, this.#pickerList);
    if (this.#isPanicking) for (const picked of all) this.#countTrial(picked);
    return all.map((candidate) => candidate[origin] as C);
  }

  /**
   * Returns the candidates in failover order: first the picked one, then the other healthy ones, then the unhealthy
   * ones. Disabled candidates are left out.
   */
  order<C extends Candidate>(key: string | undefined, candidates: readonly C[]): C[] {
    const first = this.pick(key, candidates);
    if (first === undefined) return [];
    const rest = candidates.filter((candidate) => candidate !== first && isEnabled(candidate));
    const isLast = ({ id, isSuspect }: Candidate): boolean => isSuspect || this.#outliers.isEjected(id);
    return [first, ...rest.filter((each) => !isLast(each)), ...rest.filter(isLast)];
  }

  /** `incarnation` is that of the picked candidate. A call to an earlier incarnation never counts as a failure. */
  done(id: string, outcome: PickOutcome, incarnation?: number): void {
    const listed = this.#entries.get(id)?.incarnation;
    if (incarnation !== undefined && listed !== undefined && incarnation !== listed) {
      // The picker must still learn that the call is no longer in flight.
      this.#picker.done?.(id, { latencyMs: 0, isOk: true });
      return;
    }
    this.#picker.done?.(id, outcome);
    const nowMs = this.#clock.monotonicMs();
    this.#outliers.advance(nowMs);
    if (this.#outliers.record(id, outcome.isOk, nowMs, this.#enabledCount)) this.#dueMs = nowMs;
    if (this.#isPanicking) this.#noteAnswer(id, outcome.isOk, nowMs);
  }

  /** Called for each pick during a panic. */
  #countTrial({ id }: Candidate): void {
    const entry = this.#entries.get(id)!;
    if (entry.isOnTrial) {
      entry.isOnTrial = false;
      entry.triedMs = this.#clock.monotonicMs();
      this.#trials--;
      // New trials require a rebuild of the list, which is expensive. So wait until half of the candidates on trial
      // have been picked.
      if (this.#trials * 2 > this.#trialsMax) return;
      this.#picksToTrial = picksPerTrial;
    } else if (this.#picksToTrial === 0 || --this.#picksToTrial > 0) return;
    this.#dueMs = Number.NEGATIVE_INFINITY;
  }

  /** Notes whether an unhealthy candidate has answered during a panic. */
  #noteAnswer(id: string, isOk: boolean, nowMs: number): void {
    const entry = this.#entries.get(id);
    if (entry?.isUnhealthy !== true || entry.hasAnswered === isOk) return;
    entry.hasAnswered = isOk;
    entry.triedMs = Number.NEGATIVE_INFINITY;
    this.#dueMs = Math.min(this.#dueMs, nowMs + this.#pickerList.length * answerDelayMs);
    if (!isOk) return;
    this.#outliers.readmit(id, nowMs);
    if (!this.#isLastResort) return;
    // All candidates were failing until this answer, so the cause was probably elsewhere, for example in our network.
    // End the ejection of all of them.
    this.#isLastResort = false;
    for (const [each, other] of this.#entries) {
      this.#outliers.readmit(each, nowMs);
      other.triedMs = Number.NEGATIVE_INFINITY;
    }
  }

  /**
   * Gives the picker a new list at the next pick, so that it computes its shares again.
   * @internal
   */
  invalidate(): void {
    this.#dueMs = Number.NEGATIVE_INFINITY;
  }

  #refresh(candidates: readonly Candidate[]): void {
    const nowMs = this.#clock.monotonicMs();
    if (candidates === this.#lastList && nowMs < this.#dueMs) return;
    if (candidates !== this.#lastList) this.#noteList(candidates, nowMs);
    this.#makePickerList(candidates, nowMs);
  }

  /** Notes which candidates are new or restarted, and forgets those that are no longer listed. */
  #noteList(candidates: readonly Candidate[], nowMs: number): void {
    const listedMs = this.#listNumber === 0 ? Number.NEGATIVE_INFINITY : nowMs;
    if (candidates.length > 0) this.#listNumber++;
    this.#lastList = candidates;
    for (const { id, incarnation } of candidates) {
      const entry = this.#entries.get(id);
      if (entry !== undefined && entry.incarnation === incarnation) {
        entry.listNumber = this.#listNumber;
        continue;
      }
      const health = { isUnhealthy: false, hasAnswered: false, triedMs: Number.NEGATIVE_INFINITY, isOnTrial: false };
      this.#entries.set(id, { incarnation, listedMs, listNumber: this.#listNumber, ...health });
      this.#outliers.add(id);
    }
    if (this.#entries.size === candidates.length) return;
    for (const [id, entry] of this.#entries) {
      if (candidates.length > 0 && entry.listNumber === this.#listNumber) continue;
      this.#entries.delete(id);
      this.#outliers.remove(id);
    }
  }

  /** Makes the list that the picker sees until `#dueMs`. */
  #makePickerList(candidates: readonly Candidate[], nowMs: number): void {
    this.#outliers.advance(nowMs);
    this.#countHealthy(candidates);
    const { windowMs } = this.#slowStart;
    let dueMs = this.#outliers.nextReturnMs;
    this.#pickerList = candidates.map((candidate) => {
      const entry = this.#entries.get(candidate.id)!;
      const ageMs = nowMs - entry.listedMs;
      if (ageMs < windowMs) dueMs = Math.min(dueMs, nowMs + windowMs / slowStartSteps, nowMs + windowMs - ageMs);
      const isEnough = entry.hasAnswered || this.#isLastResort;
      const isTried = entry.triedMs + trialAgainMs > nowMs;
      const mayTry = this.#isPanicking && this.#picksToTrial === 0 && this.#trials < this.#trialsMax;
      entry.isOnTrial = mayTry && isEnabled(candidate) && entry.isUnhealthy && !isEnough && !isTried;
      if (entry.isOnTrial) this.#trials++;
      if (this.#isPanicking && isTried) dueMs = Math.min(dueMs, entry.triedMs + trialAgainMs);
      const isUsed = entry.isOnTrial || (this.#isPanicking && isEnough);
      return {
        ...candidate,
        weight: candidate.weight * this.#share(ageMs),
        fullWeight: candidate.weight,
        isSuspect: candidate.isSuspect && !isUsed,
        isDisabled: (this.#outliers.isEjected(candidate.id) && !isUsed) || !isEnabled(candidate),
        [origin]: candidate,
      };
    });
    this.#trialsMax = this.#trials;
    this.#dueMs = dueMs;
  }

  /** Counts the healthy candidates. If there are too few, sets `#isPanicking`, so that unhealthy ones are tried too. */
  #countHealthy(candidates: readonly Candidate[]): void {
    let enabled = 0;
    let healthy = 0;
    let suspects = 0;
    let answering = 0;
    for (const candidate of candidates) {
      if (!isEnabled(candidate)) continue;
      const entry = this.#entries.get(candidate.id)!;
      const isEjected = this.#outliers.isEjected(candidate.id);
      entry.isUnhealthy = isEjected || candidate.isSuspect;
      enabled++;
      if (!entry.isUnhealthy) {
        healthy++;
        entry.hasAnswered = false;
        entry.triedMs = Number.NEGATIVE_INFINITY;
      } else if (entry.hasAnswered) answering++;
      else if (!isEjected) suspects++;
    }
    this.#enabledCount = enabled;
    // Also panic if all enabled candidates are ejected: a failing candidate is better than none.
    const isPanicking = enabled > 0 && (healthy < enabled * this.#panicBelow || healthy + answering + suspects === 0);
    if (isPanicking !== this.#isPanicking) this.#picksToTrial = picksPerTrial;
    this.#isPanicking = isPanicking;
    this.#isLastResort = healthy + answering === 0;
    this.#trials = 0;
    this.#trialsMax = Math.max(1, Math.floor((healthy + answering) / picksPerTrial));
  }

  /** Returns the share of its weight that a candidate of this age gets, rounded to a slow-start step. */
  #share(ageMs: number): number {
    const share = slowStartShare(ageMs, this.#slowStart);
    return share === 1 ? 1 : Math.max(this.#slowStart.floor, Math.round(share * slowStartSteps) / slowStartSteps);
  }
}
shareClass('Balancer', Balancer);

/**
 * Fills in defaults for omitted options. Throws INVALID for an unknown option, and for a value that is not a number.
 */
function withDefaults<O extends { readonly [K in keyof O]: number }>(
  given: { readonly [K in keyof O]?: Duration | undefined } = {},
  what: string,
  defaults: O,
): O {
  const names = Object.fromEntries(Object.keys(defaults).map((name) => [name, true as const]));
  const checked: Record<string, unknown> = checkOptions(given, what, names);
  const options = { ...defaults };
  for (const name of Object.keys(defaults) as (keyof O & string)[]) {
    const value = checked[name];
    if (value === undefined) continue;
    if (typeof value !== 'number' || Number.isNaN(value)) throw invalid(`${name} is ${shown(value)}: give a number`);
    options[name] = value as O[keyof O & string];
  }
  return options;
}

/**
 * Returns the factor by which to scale the weight of a candidate of this age, using the Envoy proxy's formula:
 *
 *   max(floor, (max(age, 1 s) ÷ window) ^ (1 ÷ aggression)), and 1 after the window
 */
export function slowStartShare(ageMs: number, options: SlowStartOptions): number {
  const { windowMs, aggression, floor } = options;
  if (ageMs >= windowMs) return 1;
  return Math.min(1, Math.max(floor, (Math.max(ageMs, ageMsMin) / windowMs) ** (1 / aggression)));
}
