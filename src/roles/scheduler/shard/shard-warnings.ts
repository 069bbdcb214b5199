import type { Logger } from '../../../base/logger.js';
import { formatRunId } from '../../../model/run-id.js';
import { RateLimitedLog } from '../../../net/rpc/rate-limited-log.js';
import type { Runtime } from '../../../runtime/runtime.js';
import type { Effect, Notice } from '../core/owner/decisions/effects.js';
import type { ShardCore } from '../core/shard-core.js';
import { lostWorkerRemedy } from '../core/tables/runs/retry-policy.js';

/** A problem is logged when it first occurs, and then once per this many occurrences. */
const logEach = 1_000;

const notices: Readonly<Record<Notice, string>> = {
  lost: `a run's worker exited or disconnected, or hangs: the run will be retried if it has attempts left and is not cancelled. ${lostWorkerRemedy}`,
  dead: 'a run failed for the last time and is a dead letter now: see `taskctl dlq show`',
};

const hungText = 'a worker hangs in a run that has timed out or was cancelled, and gets no more runs: restart it';
const heldBackText =
  'a worker fails a processor where others succeed, and gets only probes until it recovers: see `taskctl apps workers`';

/** The warning for a skipped fire, indexed by `SkipReason`. */
const skipTexts: readonly string[] = [
  'a job did not fire, because its previous run had not ended: see its "overlap" setting',
  'a job did not fire, because it was too late: see its "missed" and "missedWithinMs" settings',
  'a job did not fire for a late success of the job before it, because it has run with a newer result',
  'a job did not fire, because the fire was planned while the clock was wrong',
];

/** Logs problems of one shard that need an operator. */
export class ShardWarnings {
  readonly #logger: Logger;
  readonly #shard: number;
  readonly #notices: RateLimitedLog;
  /** The counts at which `check` warns next. */
  #droppedDue = 1;
  #forbiddenDue = 1;
  #isLogUnknown = false;
  #isOutOfService = false;

  constructor(runtime: Runtime, shard: number) {
    this.#logger = runtime.logger;
    this.#notices = new RateLimitedLog(runtime);
    this.#shard = shard;
  }

  /** Call this after each turn. Warns of dropped dead letters and forbidden records (see `logEach`). */
  check(core: ShardCore): void {
    const shard = this.#shard;
    const dropped = core.deadLettersDroppedTotal;
    if (dropped >= this.#droppedDue) {
      this.#droppedDue = dropped + logEach;
      const text = 'the dead letter limit was reached, so the oldest were dropped: replay dead letters sooner';
      this.#logger.warn({ shard, dropped }, text);
    }
    const { forbidden } = core.voided;
    if (forbidden >= this.#forbiddenDue) {
      this.#forbiddenDue = forbidden + logEach;
      const text = 'ignored log records of a type that their sender is not allowed to write';
      this.#logger.warn({ shard, forbidden }, text);
    }
  }

  aboutApp(app: string, effect: Extract<Effect, { kind: 'notice' | 'hung' | 'heldBack' | 'skipped' }>): void {
    if (effect.kind === 'notice') {
      const { notice, run, job, worker } = effect;
      const about = { run: formatRunId(this.#shard, run), app, worker };
      this.#notices.warn(() => ({ ...about, ...(job === '' ? {} : { job }) }), notices[notice]);
    } else if (effect.kind === 'skipped') {
      this.#notices.warn(() => ({ app, job: effect.job }), skipTexts[effect.reason] ?? skipTexts[0]!);
    } else if (effect.kind === 'heldBack') {
      this.#notices.warn(() => ({ app, worker: effect.worker, processor: effect.processor }), heldBackText);
    } else this.#logger.warn({ app, worker: effect.worker }, hungText);
  }

  /**
   * Logs that the broker can't open the shard's log. Only the first call logs a message, because the problem lasts
   * until an operator fixes it.
   */
  unknownLog(): void {
    if (this.#isLogUnknown) return;
    this.#isLogUnknown = true;
    const text = "the broker could not open the log of this shard: see the errors in the broker's log";
    this.#logger.error({ shard: this.#shard }, text);
  }

  /** Logs once, until `inService` is called. */
  outOfService({ message }: Error): void {
    if (!this.#isOutOfService) this.#logger.error({ shard: this.#shard, reason: message }, 'a shard is out of service');
    this.#isOutOfService = true;
  }

  inService(): void {
    if (this.#isOutOfService) this.#logger.info({ shard: this.#shard }, 'a shard is in service again');
    this.#isOutOfService = false;
  }

  setRefused(appId: number, set: string, problem: string): void {
    const text =
      "the job set of connected workers can't be applied, so their schedules are not in force: fix the problem";
    this.#logger.error({ shard: this.#shard, appId, set, problem }, text);
  }

  unplannable(appId: number, job: string, problem: string): void {
    const text =
      'a job is not firing because this scheduler cannot compute its schedule: save the job again, or update Node.js';
    this.#logger.error({ shard: this.#shard, appId, job, problem }, text);
  }
}
