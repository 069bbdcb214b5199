/**
 * A draft is a job that is being imported from another scheduler. The draft also lists how the job will behave
 * differently in taskd.
 */

import { isTaskdError } from '../../../base/errors.js';
import type { InMs } from '../../../base/time-options.js';
import { dayMs } from '../../../base/typed-numbers.js';
import type { JobAbout } from '../../../model/job-about.js';
import { attemptsMax, type JobDefinition, timeoutMsMax } from '../../../model/job-definition.js';
import { newNameProblem } from '../../../model/name-rules.js';
import { catalogue } from '../../../model/setting-catalogue.js';
import { InputError } from '../../../text/input-error.js';
import { isoInstant } from '../../../text/shown-instants.js';
import { planCron } from '../../../timer/cron-plan.js';
import type { ExportOptions } from './export-file.js';
import { Refusal } from './row.js';

export interface ImportOptions extends ExportOptions {
  readonly app?: string | undefined;
  readonly zone?: string | undefined;
  readonly active?: boolean | undefined;
  readonly nowMs: number;
}

export interface Finding {
  readonly reason: string;
  readonly remedy: string;
}

/** What a converter returns. `warnings` concern the whole file. */
export interface Conversion {
  readonly drafts: readonly Draft[];
  readonly warnings: readonly string[];
}

type Settings = { -readonly [Name in keyof JobDefinition]: InMs<JobDefinition>[Name] } & {
  startMs?: number;
  endMs?: number;
};

/** XXL-JOB and PowerJob retry after about this long. */
const retryDelayMs = 10_000;
/**
 * Maximum size of an imported name. It leaves room to add a suffix, such as `-2`, within the name limit of 128 bytes.
 */
const nameBytesMax = 100;

export class Draft {
  /** What the job is called in the other scheduler, such as `job 12`. */
  readonly source: string;
  readonly app: string;
  name: string;
  /** The job's settings. Initially they allow one attempt, because none of the other schedulers retries by default. */
  readonly job: Settings = { processor: '', retry: { attemptsMax: 1 } };
  readonly after: Draft[] = [];
  /**
   * Set if one job of the other scheduler became several drafts that must not run at the same time. One of these drafts
   * represents the set: this field refers to it in all of them, and its name becomes their concurrency key.
   */
  exclusiveWith: Draft | undefined;
  /** True if the job is imported as paused even with --active. */
  staysPaused = false;
  /** A past fire time that the other scheduler would still make up for. Set it before the schedule. */
  owedFireMs: number | undefined;
  readonly differences: Finding[] = [];
  /** The differences that all jobs with such settings have: see general-differences.ts. */
  generalDifferences: readonly Finding[] = [];
  /** The reason why the job is not imported, and the remedy. Undefined if the job can be imported. */
  refusal: Finding | undefined;

  constructor(source: string, app: string, name: string) {
    this.source = source;
    this.app = app;
    this.name = plainName(name) || plainName(source);
  }

  get hasFireTimes(): boolean {
    return (this.job.cron ?? this.job.everyMs) !== undefined;
  }

  /** True if the job can fire several times in a minute. Expects the dialect of Quartz, which begins with the second. */
  get isFrequent(): boolean {
    const { cron = '', everyMs = dayMs } = this.job;
    const [, step = 0] = /^[\d*]*\/(\d+)\s/.exec(cron) ?? [];
    return everyMs < 60_000 || (/^\S*[*,/-]/.test(cron) && Number(step) < 60);
  }

  /**
   * Runs one step of the conversion, unless this draft is already refused. If the step throws a `Refusal` or a
   * `TaskdError`, this draft is refused, and the import of the other jobs continues.
   */
  attempt(step: () => void): this {
    try {
      if (this.refusal === undefined) step();
    } catch (error) {
      if (error instanceof Refusal) this.refusal = { reason: error.message, remedy: error.remedy };
      else if (!isTaskdError(error)) throw error;
      else this.refusal = { reason: error.message, remedy: 'correct it and import again, or create the job yourself' };
    }
    return this;
  }

  differs(reason: string, remedy: string): void {
    this.differences.push({ reason, remedy });
  }

  /** Keeps the job paused, and adds a difference that says why the job is unsafe to resume. */
  hold(reason: string, remedy: string): void {
    this.staysPaused = true;
    this.differs(`${reason}, so the job stays paused`, `${remedy}, then resume the job`);
  }

  /** Sets a cron expression in the dialect of Quartz. */
  setCron(cron: string, zone: string, nowMs: number): void {
    // Check the expression's year first, because `planCron` rejects years that are long past. A job whose schedule has
    // ended is imported without a schedule. It is not dropped, because the other scheduler can still run it on request.
    const year = Number(cron.split(/\s+/)[6]);
    const isOld = year >= 1970 && year < new Date(nowMs - dayMs).getUTCFullYear();
    if (isOld || planCron(cron, zone, 'quartz').next(nowMs) === undefined) this.dropEndedSchedule();
    else Object.assign(this.job, { cron, zone, dialect: 'quartz' });
  }

  /** Sets the start and end of the schedule. A value of 0 or less means no limit. */
  setPeriod(startMs: number, endMs: number, nowMs: number): void {
    const { cron, zone = '', everyMs, afterEndMs } = this.job;
    if ((cron ?? everyMs ?? afterEndMs) === undefined) return;
    const fromMs = Math.max(startMs, nowMs);
    let nextMs = fromMs;
    if (cron !== undefined) nextMs = planCron(cron, zone, 'quartz').next(fromMs - 1) ?? Number.POSITIVE_INFINITY;
    else if (everyMs) nextMs = startMs + Math.ceil((fromMs - startMs) / everyMs) * everyMs;
    if (nextMs > (endMs > 0 ? endMs : Number.MAX_SAFE_INTEGER)) this.dropEndedSchedule();
    else Object.assign(this.job, startMs > 0 ? { startMs } : {}, endMs > 0 ? { endMs } : {});
  }

  dropEndedSchedule(): void {
    for (const name of ['cron', 'zone', 'dialect', 'everyMs', 'afterEndMs'] as const) delete this.job[name];
    if (this.owedFireMs === undefined) {
      this.differs('its schedule has ended, so it runs only on request', 'remove the job if you no longer need it');
      return;
    }
    this.differs(
      `its fire at ${isoInstant(this.owedFireMs)} was still due in the dump; ` +
        'no fire time is left, so it runs only on request',
      'unless the old scheduler has run it since, run it with "taskctl jobs run"',
    );
  }

  /** Sets the description or the owner, unless `text` is empty. Shortens a text that is too long. */
  setAbout(name: keyof JobAbout, text: string): void {
    const controls = name === 'owner' ? /\p{Cc}+/gu : /(?![\t\n])\p{Cc}/gu;
    const plain = text.replaceAll('\r\n', '\n').replace(controls, ' ').trim();
    const { read } = new TextEncoder().encodeInto(plain, new Uint8Array(catalogue[name].max!));
    if (read > 0) this.job[name] = plain.slice(0, read);
    if (plain.includes('\ufffd')) this.differs(`its ${name} has bytes that are not UTF-8`, 'export again as UTF-8');
    if (read === plain.length) return;
    this.differs(`its ${name} is cut to ${catalogue[name].max} bytes`, `write a shorter one with --${name}`);
  }

  setAttempts(attempts: number): void {
    if (attempts > 1) this.job.retry = { attemptsMax: Math.min(attempts, attemptsMax), delaysMs: [retryDelayMs] };
    if (attempts <= attemptsMax) return;
    this.differs(`it has ${attemptsMax} attempts instead of ${attempts}`, 'give it longer delays with --delays');
  }

  setTimeLimit(ms: number): void {
    if (ms > timeoutMsMax)
      this.differs('its timeout is above 7 days and is dropped', 'set a shorter one with --timeout');
    else if (ms > 0) this.job.timeoutMs = ms;
  }

  /**
   * Sets the processor of a job whose code is stored in the other scheduler. The code is not imported, so the job stays
   * paused.
   */
  setScript(processor: string, language: string): void {
    this.job.processor = processor;
    this.hold(`its code (${language}) is not imported`, `move the code into a processor named ${processor}`);
  }
}

/** Makes `text` usable as a name: replaces forbidden characters with spaces, and truncates it to `nameBytesMax`. */
export function plainName(text: string): string {
  const invisible = /[\s\p{Cc}\p{Cf}\p{Cs}\u115f\u1160\u3164\uffa0]+|\u034f/gu;
  const plain = newNameProblem(text) === '' ? text : text.replace(invisible, ' ').trim().normalize('NFC');
  const { read } = new TextEncoder().encodeInto(plain, new Uint8Array(nameBytesMax));
  return plain.slice(0, read).trim();
}

/**
 * Returns the time zone of the other scheduler's server, from --zone. Throws if --zone is missing: the imported file
 * doesn't contain the zone, and a wrong guess would shift the fire times.
 */
export function serverZone({ zone, file }: ImportOptions): string {
  if (zone !== undefined) return zone;
  throw new InputError(
    `${file} has schedules that use the time zone of the old server: name it with --zone, such as --zone Asia/Shanghai`,
  );
}

/** Returns the app given with --app, or else the app named in the file. */
export function appOf({ app, file }: ImportOptions, named: string | undefined): string {
  const found = app ?? plainName(named ?? '');
  if (found !== '') return found;
  throw new InputError(`${file} doesn't name the app of each job: name one with --app`);
}

/** Returns a warning if the JSON files have only `count` of `total` jobs, because pages of the list are missing. */
export function pageWarnings(count: number, total: number): string[] {
  const remedy = 'export the other pages too, and import all pages in one call';
  return total > count ? [`the export has only ${count} of ${total} jobs: ${remedy}`] : [];
}
