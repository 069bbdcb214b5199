/** The differences that follow from how the other scheduler works. They hold for every job with certain settings. */
import { queueMaxDefault } from '../../../model/policy-rules.js';
import { planCron } from '../../../timer/cron-plan.js';
import type { Draft, Finding } from './draft.js';

type Rule = readonly [applies: boolean, reason: string, remedy: string];

const findings = (...rules: Rule[]): Finding[] =>
  rules.filter(([applies]) => applies).map(([, reason, remedy]) => ({ reason, remedy }));

const queueMaxText = queueMaxDefault.toLocaleString('en-US');

export function xxlJobDifferences(draft: Draft, nowMs: number): Finding[] {
  const { job, after, exclusiveWith, hasFireTimes } = draft;
  const isQueued = job.overlap === 'queue-all' || job.overlap === 'allow';
  const isSpread = job.overlap === 'allow' || job.broadcast === true;
  const isSplit = exclusiveWith !== undefined;
  return findings(
    [true, ...outage(draft, 'XXL-JOB failed a fire if no executor was there, or if it lacked the handler')],
    [
      isQueued,
      `XXL-JOB queued any number of fires behind a slow run; taskd skips those beyond ${queueMaxText}`,
      'raise --queue-max if you need more',
    ],
    [
      hasFireTimes && job.missed === 'skip' && job.missedWithinMs === undefined,
      'XXL-JOB skipped a fire that was more than 5 s late; taskd allows a minute, so that a change of scheduler loses none',
      'set --missed-within 5s if a late run does harm',
    ],
    [
      job.everyMs !== undefined,
      'XXL-JOB began the interval again after a misfire or a stop; taskd keeps the original times',
      'move them with --start if needed',
    ],
    [
      !isQueued && job.retry?.attemptsMax !== 1,
      "XXL-JOB retried a fire that the block strategy had discarded or killed; taskd doesn't",
      'set --overlap queue-one if such a fire must run later',
    ],
    [
      job.strategy === 'consistent-hash',
      'the job stays on one executor, but perhaps on another one than before',
      'name the executor with --worker if that matters',
    ],
    [
      /failover|hash/.test(job.strategy ?? '') && (job.retry?.attemptsMax ?? 1) > 2,
      'a run moves to another executor after its second failure; XXL-JOB retried it on the same one',
      'name the executor with --worker if that matters',
    ],
    [
      job.overlap === 'allow' && !isSplit && !job.broadcast,
      `at most ${job.concurrency} runs execute or wait at the executors; ` +
        'once that many are held up at one executor, the job waits on all',
      "set a --timeout that ends a stuck run, or raise --concurrency and the gateway's --slots",
    ],
    [
      job.broadcast === true && job.overlap === 'allow',
      `a stuck shard stops the job on all executors after ${queueMaxText} fires; ` +
        'runs that waited during an outage are shared only by the executors that return first',
      'set a --timeout that ends a stuck shard, and pause the job while you stop all executors',
    ],
    [
      job.broadcast === true && job.overlap === 'skip',
      'while one shard lasts, fires are skipped on all executors; XXL-JOB skipped them only on the busy one',
      'set a --timeout that ends a stuck shard',
    ],
    [
      job.broadcast === true && job.overlap === 'cancel-previous',
      "a fire starts when all shards of the previous run have stopped; XXL-JOB didn't wait for them",
      'let the handler end when it is interrupted',
    ],
    [
      job.broadcast === true && job.retry?.attemptsMax !== 1,
      'XXL-JOB retried the shard of a lost executor on any other; taskd needs one that has no shard of that run',
      'replay the dead letter, or use --parts instead of --broadcast',
    ],
    [
      isSplit && isSpread,
      'the two halves of a split job execute one run or shard at a time, even if other executors are free',
      'raise --concurrency in both',
    ],
    [
      isSplit && !isQueued,
      'a run waits for the other half of its split job; the block strategy applies only within each half',
      "remove one half if you don't need it",
    ],
    [
      after.length > 0 && job.overlap === 'skip',
      'if a parent succeeds while the child runs, the child runs once more afterwards; XXL-JOB discarded that fire',
      'let the handler return if there is nothing to do',
    ],
    [
      after.length > 0 && !isQueued,
      "a parent's run that succeeds after a newer one doesn't start the child",
      'set --overlap queue-all if each success needs a run',
    ],
    clockChanges(draft, nowMs),
  );
}

export function powerJobDifferences(draft: Draft, nowMs: number): Finding[] {
  const { overlap, queueMax } = draft.job;
  return findings(
    [true, ...outage(draft, 'PowerJob failed an instance if no worker was there')],
    [
      draft.hasFireTimes && (overlap === 'skip' || queueMax !== undefined),
      'a fire beyond the maximum of instances is skipped, and leaves no failed run',
      "watch the job's count of skipped fires",
    ],
    clockChanges(draft, nowMs),
  );
}

export function quartzDifferences(draft: Draft, nowMs: number): Finding[] {
  const { missed, overlap, startWithinMs } = draft.job;
  // With `missed: 'once'` and no overlap, one run waits, as in Quartz.
  const runsMore = missed === 'skip' ? startWithinMs === undefined : missed !== 'all' && overlap === 'allow';
  return findings(
    [
      draft.hasFireTimes && runsMore,
      ...outage(draft, 'Quartz applied the misfire policy if the application was down or busy'),
    ],
    [
      startWithinMs !== undefined,
      "a run that can't start within a minute is dropped, as in Quartz, but leaves a dead letter",
      'change --start-within if your misfireThreshold was not 60 s',
    ],
    [
      draft.hasFireTimes && missed === 'all',
      `Quartz made up for every fire; while no worker is there, taskd skips those beyond ${queueMaxText}`,
      'raise --queue-max if you need more',
    ],
    clockChanges(draft, nowMs),
  );
}

export function crontabDifferences(draft: Draft): Finding[] {
  return findings(
    [true, ...outage(draft, 'cron skipped fires while the machine was down')],
    [
      true,
      `cron let any number of runs overlap; taskd skips a fire while ${draft.job.queueMax} are unfinished`,
      'raise --queue-max if you need more',
    ],
  );
}

/** `missed` applies only while the scheduler is down. While the workers are down, fires create runs as usual. */
function outage({ job }: Draft, before: string): [reason: string, remedy: string] {
  const isQueued = (job.overlap === 'allow' || job.overlap === 'queue-all') && job.afterEndMs === undefined;
  const waiting = isQueued
    ? `up to ${job.queueMax ?? queueMaxText} runs wait for a worker, and then all execute`
    : 'one run waits for a worker, and then executes';
  const expire = 'if late runs do harm, set --start-within 1m, which also drops later retries';
  return [
    `${before}; in taskd, ${waiting}`,
    isQueued ? `${expire} and runs behind a slow one; or keep only one with --overlap queue-one` : expire,
  ];
}

function clockChanges({ job: { cron, zone } }: Draft, nowMs: number): Rule {
  return [
    cron !== undefined && zone !== undefined && hasSummerTime(zone, nowMs),
    "when the clocks change, a time that is skipped or repeated follows taskd's rules",
    'if the job fires in that hour, see docs/reference/rules/cron-syntax.md',
  ];
}

function hasSummerTime(zone: string, nowMs: number): boolean {
  const noonInJanuaryAndJuly = planCron('0 0 12 1 1,7 ?', zone, 'quartz');
  const firstMs = noonInJanuaryAndJuly.next(nowMs)!;
  return (noonInJanuaryAndJuly.next(firstMs)! - firstMs) % 86_400_000 !== 0;
}
