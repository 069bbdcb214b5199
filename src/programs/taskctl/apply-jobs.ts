/** Creates or changes the jobs that a job file defines. If one change fails, tries to undo the others. */

import { isDeepStrictEqual } from 'node:util';
import type { ControlClient } from '../../admin/operations/control-client.js';
import { editedArguments } from '../../admin/operations/edited-arguments.js';
import { ErrorCode, isTaskdError, TaskdError } from '../../base/errors.js';
import { argumentsOf } from '../../client/jobs/job-change.js';
import { needing } from '../../link/needed-right.js';
import { type Job, originsOfJob, storedJob } from '../../model/job.js';
import { aboutOf } from '../../model/job-about.js';
import { type JobDefinition, jobPut, withFormat1 } from '../../model/job-definition.js';
import { policyOf } from '../../model/policy.js';
import { splitPayload } from '../../model/values/trailer.js';
import { withOrigins } from '../../model/work-origins.js';
import { planCron } from '../../timer/cron-plan.js';
import { ambiguity } from '../../timer/cron-warnings.js';
import { ExitCode, exitCodeOf } from '../exit-codes.js';
import type { JobFileEntry } from './job-file.js';
import { inBatches, type JobAddress, jobKey, upstreamFirst, upstreamOf } from './job-order.js';
import { appName, checkZone, findJob, newName, processorName } from './new-names.js';

const unchanged = 'nothing was changed';
/** Maximum number of jobs that are checked at the same time. */
const checksMax = 128;

/** The checks that a calendar or a budget exists, which many jobs share. */
type Checks = Map<string, Promise<void>>;

/** A job's place in the graph of dependencies. */
interface Links {
  readonly upstream: readonly JobAddress[];
  readonly sharedWith: readonly string[];
}

/** The validated change for one entry of the file. */
interface Step extends Links {
  readonly place: string;
  readonly app: string;
  readonly name: string;
  readonly before: Job | undefined;
  readonly definition: JobDefinition;
}

/**
 * Checks all jobs before it changes the first one. The jobs of an app are changed together, as by `jobs.sync`. If the
 * file needs several such changes and one fails, restores the jobs that were already changed.
 */
export async function applyJobs(client: ControlClient, entries: readonly JobFileEntry[]): Promise<Job[]> {
  const steps = await checkAll(client, entries);
  // Apply no job before the jobs that it depends on. Suppose that B runs after A, and the file reverses this. If A
  // were changed first, each job would depend on the other, and the server would refuse that cycle.
  const ordered = upstreamFirst(steps);
  const graph = new Map<string, Links | undefined>();
  for (const step of ordered) await at(step.place, unchanged, () => checkLinks(client, graph, step));
  const jobs = new Map<Step, Job>();
  const put = async (batch: readonly Step[]): Promise<void> => {
    const { app, place } = batch[0]!;
    let stored: Job[] | undefined;
    try {
      stored = await client.jobs.putAll(app, new Map(batch.map(({ name, definition }) => [name, definition])));
    } catch (error) {
      // The failed change may have been stored despite the error, so roll it back too, unless the server definitely
      // refused it.
      const changed = [...jobs.keys(), ...(exitCodeOf(error) === ExitCode.REFUSED ? [] : batch)];
      const outcome = await restore(
        client,
        changed.filter((each) => !isSame(each.before, jobs.get(each))),
      );
      return await at(batch.length === 1 ? place : `the jobs of ${app}`, outcome, () => Promise.reject(error));
    }
    if (stored === undefined) {
      await put(batch.slice(0, batch.length >> 1));
      await put(batch.slice(batch.length >> 1));
    } else for (const [i, step] of batch.entries()) jobs.set(step, stored[i]!);
  };
  for (const batch of inBatches(ordered)) await put(batch);
  return steps.map((step) => jobs.get(step)!);
}

/** Rejects with the first problem in the file, whichever check fails first. */
async function checkAll(client: ControlClient, entries: readonly JobFileEntry[]): Promise<Step[]> {
  const checks: Checks = new Map();
  const checkOne = (entry: JobFileEntry): Promise<Step> =>
    at(entry.place, unchanged, () => check(client, checks, entry));
  const steps: Step[] = [];
  while (steps.length < entries.length) {
    const group = entries.slice(steps.length, steps.length + checksMax);
    for (const outcome of await Promise.allSettled(group.map(checkOne))) {
      if (outcome.status === 'rejected') throw outcome.reason;
      steps.push(outcome.value);
    }
  }
  return steps;
}

async function check(client: ControlClient, checks: Checks, entry: JobFileEntry): Promise<Step> {
  const { edit, place, isFormat1 } = entry;
  jobPut(0, entry.name, entry.job);
  const before = await findJob(client, entry.app, entry.name);
  const job = { ...entry.job, ...(edit && { arguments: await editedArguments(client, () => before, edit) }) };
  const { cron, zone = '' } = job;
  const app = before?.app ?? (await appName(client, entry.app));
  const name = before?.name ?? newName('the job', entry.name);
  const processor =
    before?.processor === job.processor ? job.processor : await processorName(client, app, job.processor);
  const exists = (kind: 'calendar' | 'budget', used: string): Promise<void> => {
    const key = `${kind}\n${app}\n${used}`;
    if (!checks.has(key)) checks.set(key, checkExists(client, app, kind, used));
    return checks.get(key)!;
  };
  for (const calendar of job.calendars ?? []) await exists('calendar', calendar);
  for (const budget of Object.keys(job.uses ?? {})) await exists('budget', budget);
  const step = { place, app, name, upstream: upstreamOf(app, job.after), sharedWith: job.sharedWith ?? [], before };
  if (isFormat1 && cron !== undefined) {
    if (before?.dialect !== 'format-1' || before.cron !== cron || before.zone !== zone) {
      const remedy = 'write "dialect: cron" or "dialect: quartz", and check the next fire time';
      throw new TaskdError(
        ErrorCode.INVALID,
        `a new or changed schedule can't use the cron rules of the first release: ${remedy}`,
      );
    }
    return { ...step, definition: withFormat1({ ...job, processor }) };
  }
  if (cron === undefined) checkZone(zone);
  else planCron(cron, zone, job.dialect ?? 'cron');
  const problem = cron !== undefined && job.dialect === undefined ? ambiguity(cron, before) : '';
  if (problem !== '') throw new TaskdError(ErrorCode.INVALID, problem);
  return { ...step, definition: { ...job, processor } };
}

async function checkExists(
  client: ControlClient,
  app: string,
  kind: 'calendar' | 'budget',
  name: string,
): Promise<void> {
  try {
    await needing<unknown>('manage', client[`${kind}s`].get(app, name));
  } catch (error) {
    if (!isTaskdError(error, ErrorCode.NOT_FOUND)) throw error;
    throw new TaskdError(ErrorCode.INVALID, `${app} has no ${kind} ${name}: create it with "taskctl ${kind}s put"`);
  }
}

/**
 * Rejects if the server would refuse the step's `after`, because of a cycle or a job that is not shared (see
 * roles/scheduler/core/owner/jobs/dependencies.ts). Otherwise adds the step to `graph`. That map has, by `jobKey`,
 * the earlier steps and the other jobs that were loaded so far. Jobs that the caller may not view are left to the
 * server's check.
 */
async function checkLinks(client: ControlClient, graph: Map<string, Links | undefined>, step: Step): Promise<void> {
  const seen = new Set<string>();
  const open = step.upstream.map((address) => ({ address, path: step.name }));
  for (const [i, { address, path: from }] of open.entries()) {
    const key = jobKey(address);
    if (seen.has(key)) continue;
    seen.add(key);
    const label = address.app === step.app ? address.name : `${address.app}/${address.name}`;
    const path = `${from} after ${label}`;
    if (key === jobKey(step))
      throw new TaskdError(ErrorCode.INVALID, `the jobs would form a dependency cycle: ${path}`);
    if (!graph.has(key)) graph.set(key, await loadLinks(client, address));
    const links = graph.get(key);
    if (links === undefined) continue;
    if (address.app === step.app || links.sharedWith.includes(step.app)) {
      open.push(...links.upstream.map((each) => ({ address: each, path })));
    } else if (i < step.upstream.length) {
      const remedy = `add "${step.app}" to its sharedWith`;
      throw new TaskdError(ErrorCode.INVALID, `the job ${label} is not shared with this app: ${remedy}`);
    }
  }
  graph.set(jobKey(step), step);
}

async function loadLinks(client: ControlClient, { app, name }: JobAddress): Promise<Links | undefined> {
  try {
    const { after, sharedWith = [] } = await client.jobs.get(app, name);
    return { upstream: upstreamOf(app, after), sharedWith };
  } catch (error) {
    if (isTaskdError(error, ErrorCode.NOT_FOUND, ErrorCode.FORBIDDEN)) return undefined;
    throw error;
  }
}

function isSame(before: Job | undefined, after: Job | undefined): boolean {
  const stateOf = (job: Job): unknown => [definitionOf(job), splitPayload(job.arguments).types];
  return before !== undefined && after !== undefined && isDeepStrictEqual(stateOf(before), stateOf(after));
}

/**
 * Restores the previous definitions, and deletes new jobs. Returns a summary of the rollback, for use in the error
 * message.
 */
async function restore(client: ControlClient, steps: readonly Step[]): Promise<string> {
  const restored: string[] = [];
  const left: string[] = [];
  for (const { app, name, before } of steps.toReversed()) {
    try {
      if (before === undefined) await client.jobs.remove(app, name);
      else await client.jobs.put(app, name, definitionOf(before));
      restored.unshift(`${app}/${name}`);
    } catch (error) {
      if (before !== undefined || !isTaskdError(error, ErrorCode.NOT_FOUND)) left.push(`${app}/${name}`);
    }
  }
  const notes: string[] = [];
  if (left.length > 0) notes.push(`check these jobs, which could not be restored: ${left.join(', ')}`);
  if (restored.length > 0) {
    const effect = 'so they may have fired, or lost a fire or a success that waited';
    notes.push(`these jobs were changed and then restored or removed, ${effect}: ${restored.join(', ')}`);
  }
  return notes.join('; ') || unchanged;
}

export function definitionOf(shown: Job): JobDefinition {
  const job = { ...storedJob(shown), arguments: shown.arguments };
  const { processor, priority, paused, cron, zone, dialect, timeoutMs, attemptsMax, delaysMs } = job;
  const definition = {
    ...{ processor, priority, paused, timeoutMs, retry: { ...(attemptsMax === 0 ? {} : { attemptsMax }), delaysMs } },
    ...argumentsOf(job),
    ...aboutOf(job),
    ...policyOf(job),
    ...(cron === '' ? {} : { cron }),
    ...(zone === '' ? {} : { zone }),
    ...(dialect === undefined || dialect === 'format-1' ? {} : { dialect }),
  };
  withOrigins(definition, originsOfJob(shown));
  return dialect === 'format-1' ? withFormat1(definition) : definition;
}

/**
 * Runs `action`. If it throws a `TaskdError`, adds two texts to the message: `place`, the job's position in the file,
 * and `outcome`, which says whether any jobs were changed.
 */
async function at<T>(place: string, outcome: string, action: () => Promise<T>): Promise<T> {
  try {
    return await action();
  } catch (error) {
    if (!isTaskdError(error)) throw error;
    throw new TaskdError(error.code, `${place}: ${error.message} (${outcome})`, { cause: error });
  }
}

/** Returns the jobs that remain paused by `jobs pause`, although the file doesn't mark them as paused. */
export function stillPaused(entries: readonly JobFileEntry[], jobs: readonly Job[]): Job[] {
  const keyOf = ({ app, name }: JobFileEntry | Job): string => JSON.stringify([app, name]).normalize('NFC');
  const paused = new Set(entries.filter(({ job }) => job.paused).map(keyOf));
  return jobs.filter((job) => job.paused && !paused.has(keyOf(job)));
}
