import { invalid } from '../base/errors.js';
import { shown } from '../base/options.js';
import { checkedText } from './policy.js';
import { aboutProblem } from './policy-rules.js';

/** The texts about a job: its description, its owner and its external id. They don't change when its runs are due. */
export interface JobAbout {
  /** What the job does, for people. At most 1,024 bytes; it may have several lines. */
  readonly description?: string;
  /** The person or team to ask about the job. One line of at most 256 bytes. It grants no rights. */
  readonly owner?: string;
  /**
   * The job's id in the system from which it was imported. One line of at most 64 bytes. XXL-JOB's executors get it as
   * their `jobId`.
   */
  readonly externalId?: string;
}

/** Returns only the texts about `job`, without empty ones. */
export function aboutOf({ description, owner, externalId }: JobAbout): JobAbout {
  return {
    ...(description ? { description } : {}),
    ...(owner ? { owner } : {}),
    ...(externalId ? { externalId } : {}),
  };
}

/** Returns all the texts, empty where they are omitted. Throws INVALID. @internal */
export function checkedAbout({ description = '', owner = '', externalId = '' }: JobAbout): Required<JobAbout> {
  const about = { description, owner, externalId };
  for (const [name, value] of Object.entries(about)) {
    if (typeof value !== 'string') throw invalid(`${name} is ${shown(value)}: give a string`);
    if (value !== '') checkedText(value, name);
  }
  const problem = aboutProblem(about);
  if (problem !== '') throw invalid(problem);
  return about;
}
