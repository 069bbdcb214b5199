import type { ByteInterner } from '../../../../../base/byte-interner.js';
import { doubledMs } from '../../../../../base/doubling.js';
import { attemptsMax, retryDelayMsMax, retryDelaysMax, timeoutMsMax } from '../../../../../model/job-definition.js';
import { replayRulesDeclarations } from '../../../../../model/replay-rules.js';
import { attemptsDefault, ladderDefaultMs } from '../../../../../model/retry-defaults.js';
import { Bit } from '../../../../../model/setting-origins.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { noBytes, tryDecode } from '../../formats/hot-records.js';
import type { RunTable } from './run-table.js';

const second = 1_000;
/** Maximum size of an encoded RetryPolicy. Every valid one is smaller, also with the names of labels and budgets. */
export const retryBytesMax = (rules: number): number => (rules < replayRulesDeclarations ? 1_024 : 8_192);
export const attemptBits: number = Bit.attemptsMax | Bit.delaysMs | Bit.timeoutMs;
/** Maximum number of retries after lost leases. One more loss makes the run a dead letter. */
export const lostMax = 5;

/** Ends the messages about a lost worker. A common cause is a restart of a process that has no signal handler. */
export const lostWorkerRemedy =
  'If the worker was restarted, make it call worker.drain({ timeoutMs }) on SIGTERM and SIGINT: see docs/guide/workers.md';
/**
 * Maximum number of times that stopping workers hand a run back for free. Further stops count as losses, because the run
 * is probably their cause: some programs stop their worker after an uncaught error.
 */
export const stopsMax = 100;
const lostDelayMsMax: number = 30 * second;

/** How many times a run is tried, and how long an attempt may take. Runs with equal settings share one object. */
export interface RunSpec {
  readonly attemptsMax: number;
  readonly delaysMs: readonly number[];
  /** Timeout of one attempt, or 0 if there is none. */
  readonly timeoutMs: number;
  /** `RetryPolicy` explains this field and the next seven. */
  readonly fromTask: number;
  readonly inherited: number;
  readonly explicit: number;
  readonly outdated: number;
  readonly waivable: number;
  readonly ownLabels: string[];
  readonly ownUses: string[];
  readonly passedLabels: readonly string[];
  /** Why the settings are invalid, or empty if they are valid. Runs with invalid settings are refused. */
  readonly problem: string;
}

/** A spec that a run takes with its lease. */
export interface TakenSpec extends RunSpec {
  /** The value of `RunLeased.retry`. It is never empty. */
  readonly retry: Uint8Array;
}

/** Builds a spec from a timeout and an encoded RetryPolicy. An empty `retry` means the defaults. Never throws. */
export function runSpec(retry: Uint8Array, timeoutMs: number): RunSpec {
  const policy = tryDecode(taskd.RetryPolicy, retry);
  if (policy === undefined) return { ...runSpec(noBytes, 0), attemptsMax: 1, problem: 'the retry policy is malformed' };
  const attempts = policy.attemptsMax === 0 ? attemptsDefault : policy.attemptsMax;
  const delaysMs = policy.delaysMs.length === 0 ? ladderDefaultMs : policy.delaysMs;
  // Avoid Math.max(...delaysMs): an invalid record may have more delays than a function call can take as arguments.
  const longest = delaysMs.reduce((most, ms) => Math.max(most, ms), 0);
  let problem = '';
  if (attempts > attemptsMax) {
    problem = `the retry policy has ${attempts} attempts; at most ${attemptsMax} are allowed`;
  } else if (delaysMs.length > retryDelaysMax) {
    problem = `the retry ladder has ${delaysMs.length} levels; at most ${retryDelaysMax} are allowed`;
  } else if (longest > retryDelayMsMax) {
    problem = `a retry delay is ${longest} ms; at most ${retryDelayMsMax} (7 days) are allowed`;
  } else if (timeoutMs > timeoutMsMax) {
    problem = `the timeout is ${timeoutMs} ms; at most ${timeoutMsMax} (7 days) are allowed`;
  }
  // Don't keep the delays of an invalid policy. Runs with this spec are refused, so its delays are never used.
  const { fromTask, inherited, explicit, outdated, waivable, ownLabels, ownUses, passedLabels } = policy;
  const kept = problem === '' ? delaysMs : ladderDefaultMs;
  const origins = { fromTask, inherited, explicit, outdated, waivable, ownLabels, ownUses, passedLabels };
  return { attemptsMax: attempts, delaysMs: kept, timeoutMs, ...origins, problem };
}

/** The spec of a task's declaration, or of a worker's defaults. */
export function declaredSpec({
  retry,
  timeoutMs,
}: Pick<taskd.TaskDeclaration.$Properties, 'retry' | 'timeoutMs'>): RunSpec {
  return runSpec(taskd.RetryPolicy.encode(retry ?? {}).finish(), timeoutMs ?? 0);
}

export function encodedRetry(spec: RunSpec): Uint8Array {
  const delaysMs = spec.delaysMs === ladderDefaultMs ? [] : spec.delaysMs;
  return taskd.RetryPolicy.encode({ ...spec, delaysMs, waivable: spec.waivable || undefined } as object).finish();
}

/** Gives a run a spec that differs from its present one in these fields. */
export function changeSpec(
  { runs, specs }: { readonly runs: RunTable; readonly specs: ByteInterner<RunSpec> },
  row: number,
  change: Partial<RunSpec>,
): void {
  const before = runs.spec.get(row);
  const spec = { ...specs.at(before), ...change };
  const retry = encodedRetry(spec);
  runs.spec.set(row, specs.intern(retry, 0, retry.length, spec.timeoutMs));
  specs.release(before);
}

/** The change that undoes what a run has taken from a worker's defaults. */
export function withoutDefaults({ attemptsMax, delaysMs, timeoutMs, fromTask }: RunSpec): Partial<RunSpec> {
  return {
    attemptsMax: fromTask & Bit.attemptsMax ? attemptsDefault : attemptsMax,
    delaysMs: fromTask & Bit.delaysMs ? ladderDefaultMs : delaysMs,
    timeoutMs: fromTask & Bit.timeoutMs ? 0 : timeoutMs,
    fromTask: 0,
  };
}

/**
 * Returns the wait before the next try, after `attempts` failed tries that set no delay of their own. The nth of them
 * uses the nth entry of `delaysMs`, or the last entry once the list runs out.
 *
 * Jitter of up to 10 % is added, so that runs that failed together are not all tried again at the same moment. The
 * jitter can't be random, because every replay of the log must compute the same wait. It is a hash of the run's id and
 * the attempt number. With `isExact` there is none, so that a test can advance by exactly the delay.
 */
export function retryDelayMs(spec: Pick<RunSpec, 'delaysMs'>, run: number, attempts: number, isExact = false): number {
  const { delaysMs } = spec;
  const level = delaysMs[Math.min(attempts, delaysMs.length) - 1]!;
  if (isExact) return level;
  let hash = Math.imul((run >>> 0) ^ Math.imul(attempts, 0x9e37_79b1), 0x85eb_ca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2_ae35);
  return level + Math.floor((((hash ^ (hash >>> 16)) >>> 0) / 2 ** 32) * (level / 10));
}

/**
 * Returns the wait before the next try of a run that has lost `lost` leases. There is no wait after the first loss.
 * After the second loss, the wait is 1 s. It doubles with each further loss, up to 30 s.
 */
export function lostDelayMs(lost: number): number {
  return lost <= 1 ? 0 : doubledMs(second, lostDelayMsMax, lost - 2);
}
