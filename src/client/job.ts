import { taskd } from '../wire/generated/messages.js';

/**
 * How a job's cron expression is interpreted. `format-1` is the legacy dialect of taskd's first release. Jobs that were
 * saved with it keep using it.
 */
export type JobDialect = 'format-1' | 'cron' | 'quartz';

/** A job at the time of the scheduler's answer. */
export interface Job {
  readonly app: string;
  readonly name: string;
  readonly shard: number;
  /** Offset of the record that created the job. */
  readonly generation: number;
  /** Log offset of the current definition. Pass it as `expectedVersion` to detect concurrent changes. */
  readonly version: number;
  readonly processor: string;
  readonly arguments: Uint8Array;
  /** Set if the arguments are stored as an artifact: its digest. Only `jobs.get` loads them into `arguments` then. */
  readonly argumentsArtifact?: string;
  readonly cron: string;
  /** Determines how the fields `cron` and `zone` are interpreted. */
  readonly dialect: JobDialect;
  readonly zone: string;
  readonly attemptsMax: number;
  readonly delaysMs: readonly number[];
  readonly timeoutMs: number;
  readonly priority: number;
  readonly paused: boolean;
  /** Next time at which the job fires, in milliseconds since 1970; undefined if there is none. */
  readonly nextFireMs?: number;
  readonly fires: number;
  readonly skipped: number;
  /** Why the last change to the job was rejected. Empty if it was accepted. */
  readonly refusal: string;
  /** What prevents the job from firing on its schedule, or empty. Being paused or having no schedule doesn't count. */
  readonly problem: string;
  /** Usually empty. Set if an older release saved the job, and this release would reject it or read it differently. */
  readonly warning: string;
}

const dialectNames: Readonly<Record<taskd.CronDialect, JobDialect>> = {
  [taskd.CronDialect.CRON_DIALECT_FORMAT_1]: 'format-1',
  [taskd.CronDialect.CRON_DIALECT_CRON]: 'cron',
  [taskd.CronDialect.CRON_DIALECT_QUARTZ]: 'quartz',
};

/** @internal */
export function jobOf(view: taskd.JobView): Job {
  return {
    app: view.app,
    name: view.name,
    shard: view.shard,
    generation: view.generation,
    version: view.version,
    processor: view.processor,
    arguments: new Uint8Array(view.arguments),
    ...(view.argumentsArtifact ? { argumentsArtifact: view.argumentsArtifact } : {}),
    cron: view.cron,
    dialect: dialectNames[view.dialect],
    zone: view.zone,
    attemptsMax: view.retry?.attemptsMax ?? 0,
    delaysMs: view.retry?.delaysMs ?? [],
    timeoutMs: view.timeoutMs,
    priority: view.priority,
    paused: view.paused,
    fires: view.fires,
    skipped: view.skipped,
    refusal: view.refusal,
    problem: view.problem,
    warning: view.warning,
    ...(view.nextFireMs == null ? {} : { nextFireMs: view.nextFireMs }),
  };
}
