// A job's *labels* are its description, its owner and its external id. They don't change when its runs are due.

import { invalid } from '../base/errors.js';
import { shown } from '../base/options.js';
import { checkedText } from './policy.js';
import { labelsProblem } from './policy-rules.js';

export interface JobLabels {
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

/** Returns only the labels of `job`, without empty ones. */
export function labelsOf({ description, owner, externalId }: JobLabels): JobLabels {
  return {
    ...(description ? { description } : {}),
    ...(owner ? { owner } : {}),
    ...(externalId ? { externalId } : {}),
  };
}

/** Returns all labels, empty where they are omitted. Throws INVALID. @internal */
export function checkedLabels({ description = '', owner = '', externalId = '' }: JobLabels): Required<JobLabels> {
  const labels = { description, owner, externalId };
  for (const [name, value] of Object.entries(labels)) {
    if (typeof value !== 'string') throw invalid(`${name} is ${shown(value)}: give a string`);
    if (value !== '') checkedText(value, name);
  }
  const problem = labelsProblem(labels);
  if (problem !== '') throw invalid(problem);
  return labels;
}
