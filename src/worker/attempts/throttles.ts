/**
 * The worker's part of a throttle. A report carries the throttle of its attempt, but other steps, deferred functions and
 * output can delay that report, or change it. Such a throttle is sent ahead, as a RunThrottle.
 *
 * The scheduler takes back the runs that a throttle covers, but only when it has stored the throttle. Until then, the
 * worker whose processor has thrown holds them itself.
 */
import { ErrorCode } from '../../base/errors.js';
import { nameLengthMax } from '../../base/limits.js';
import { thrownMessage } from '../../base/thrown.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { storeSteps } from '../../net/wire/methods.js';
import type { Clock } from '../../runtime/clock.js';
import { type LeaseCore, LeasePhase } from '../lease-core.js';
import type { OwnerSession } from '../owner-session.js';
import { leaseEnded } from '../payments/payment-channel.js';
import type { Refusal } from '../steps/journal-link.js';
import { isPassing } from '../steps/session-steps.js';
import type { Attempt } from './attempt.js';

/** Maximum number of throttles in one request. */
const requestCountMax = 512;

interface Thrown {
  readonly attempt: Attempt;
  readonly budget: string;
  /** On the monotonic clock. */
  readonly untilMs: number;
  readonly resolve: (refusal: Refusal | undefined) => void;
  isSent: boolean;
}

/** The throttles of one shard's attempts that are not known to be stored. */
export class OwnThrottles {
  readonly #clock: Clock;
  readonly #core: LeaseCore<Attempt>;
  /** By what they hold: see `nameOf`. No set is empty. */
  readonly #byName = new Map<string, Set<Thrown>>();
  /** Those that their attempts' reports may not carry, and that have no answer yet. */
  readonly #ahead = new Set<Thrown>();
  readonly #began: (attempt: Attempt) => void;

  /** `began` is called if an attempt's throttle covers runs that no other throttle here does. */
  constructor(clock: Clock, core: LeaseCore<Attempt>, began: (attempt: Attempt) => void) {
    this.#clock = clock;
    this.#core = core;
    this.#began = began;
  }

  /** See `JournalLink.throttle`. Call `flush` afterwards. */
  thrown(attempt: Attempt, budget: string, delayMs: number): Promise<Refusal | undefined> {
    if (attempt.phase !== LeasePhase.RUNNING) return Promise.resolve(leaseEnded);
    const untilMs = this.#clock.monotonicMs() + delayMs;
    return new Promise((resolve) => this.#ahead.add(this.#add({ attempt, budget, untilMs, resolve, isSent: false })));
  }

  /** Call this when an attempt has got its report. */
  reported(attempt: Attempt): void {
    const budget = attempt.report!.throttle;
    if (budget != null) this.#add({ attempt, budget, untilMs: 0, resolve: () => {}, isSent: true });
  }

  /** True if one of the throttles covers the attempt. */
  covers({ processorName, related, budgets = [] }: Attempt): boolean {
    if (this.#byName.size === 0) return false;
    const names = [`processor ${processorName}`, ...budgets.map((name) => `budget ${name}`)];
    if (related.key) names.push(`key ${related.key}`);
    return names.some((name) => this.#isPending(name));
  }

  /**
   * Call this regularly, and before reports are sent: a report ends the lease, without which a throttle is void.
   * Repeats the requests that have failed.
   */
  flush(connection: NonNullable<OwnerSession['connection']>, shard: number): void {
    if (this.#byName.size === 0) return;
    for (const name of this.#byName.keys()) this.#isPending(name);
    const nowMs = this.#clock.monotonicMs();
    const due: Thrown[] = [];
    for (const each of this.#ahead) {
      const { attempt, budget, untilMs, isSent } = each;
      const { report } = attempt;
      const isReported = report?.throttle === budget && nowMs + report.retryAfterMs! >= untilMs;
      if (isOver(attempt) || attempt.folder !== this.#core.folder) this.#settle(each, leaseEnded);
      else if (!isSent && !isReported) due.push(each);
    }
    while (due.length > 0) this.#send(connection, shard, due.splice(0, requestCountMax));
  }

  #send(connection: NonNullable<OwnerSession['connection']>, shard: number, part: readonly Thrown[]): void {
    const nowMs = this.#clock.monotonicMs();
    for (const each of part) each.isSent = true;
    const throttles = part.map(({ attempt: { run, token }, budget, untilMs }) => {
      const delayMs = Math.max(0, Math.ceil(untilMs - nowMs));
      return { run, token, budget: budget.slice(0, nameLengthMax + 1), delayMs };
    });
    connection.call(storeSteps, { shard, leases: [], throttles }).then(
      ({ message }) => {
        for (const [i, each] of part.entries()) {
          const { code, message: text } = message.throttles[i] as taskd.StoredThrottle;
          this.#settle(each, code === 0 ? undefined : { code: code as ErrorCode, message: text });
        }
      },
      (error: unknown) => {
        for (const each of part) {
          if (isPassing(error)) each.isSent = false;
          else this.#settle(each, { code: ErrorCode.NOT_READY, message: thrownMessage(error) });
        }
      },
    );
  }

  #add(thrown: Thrown): Thrown {
    const name = nameOf(thrown);
    if (this.#isPending(name)) this.#byName.get(name)!.add(thrown);
    else {
      this.#byName.set(name, new Set([thrown]));
      this.#began(thrown.attempt);
    }
    return thrown;
  }

  #settle(thrown: Thrown, refusal: Refusal | undefined): void {
    this.#ahead.delete(thrown);
    this.#forget(thrown);
    thrown.resolve(refusal);
  }

  /** Also forgets the oldest throttles of that name, if their attempts are over. */
  #isPending(name: string): boolean {
    for (const each of this.#byName.get(name) ?? []) {
      if (!isOver(each.attempt)) return true;
      this.#settle(each, leaseEnded);
    }
    return false;
  }

  #forget(thrown: Thrown): void {
    const name = nameOf(thrown);
    const all = this.#byName.get(name);
    if (all?.delete(thrown) && all.size === 0) this.#byName.delete(name);
  }
}

/** A budget with `per` holds only the runs with the thrower's own entry in `Dispatch.budgets`. */
function nameOf({ attempt: { related, processorName, budgets }, budget }: Thrown): string {
  if (budget !== '') return `budget ${budgets?.find((entry) => entry.startsWith(`${budget}\0`)) ?? budget}`;
  return related.key ? `key ${related.key}` : `processor ${processorName}`;
}

/** True once the attempt's report is acknowledged, or the worker has forgotten the attempt. */
function isOver({ phase }: Attempt): boolean {
  return phase === LeasePhase.FORGOTTEN;
}
