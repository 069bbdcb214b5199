/** Warnings for the author of a job. The job doesn't store them. */

import { weekendWarning } from '../timer/cron-warnings.js';
import type { JobDefinition } from './job-definition.js';

type Schedule = Pick<JobDefinition, 'cron' | 'dialect' | 'onlyWorkdays' | 'calendars'>;

/** Returns '' if there is nothing to warn about. @internal */
export function scheduleWarning({ cron, dialect, onlyWorkdays, calendars }: Schedule): string {
  return cron && onlyWorkdays && calendars?.length ? weekendWarning(cron, dialect ?? 'cron') : '';
}

/** The warnings about several jobs, each with its job's name. @internal */
export function scheduleWarnings(definitions: ReadonlyMap<string, Schedule>): string[] {
  return [...definitions].flatMap(([name, definition]) => {
    const warning = scheduleWarning(definition);
    return warning === '' ? [] : `job ${name}: ${warning}`;
  });
}
