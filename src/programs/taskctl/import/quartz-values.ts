/** The values of Quartz's job data, and how they become a job's arguments. */
import { isSafeNumber } from 'lossless-json';
import type { Draft } from './draft.js';
import { quoted } from './row.js';

/** `digits` is a number that JavaScript would round. `undefined` stands for an object that JSON has no form for. */
export type JobValue = string | number | boolean | null | { readonly digits: string } | undefined;
export type JobData = ReadonlyMap<string, JobValue>;

export function exactNumber(digits: string): JobValue {
  const isExact = isSafeNumber(digits) && Math.abs(Number(digits)) <= Number.MAX_SAFE_INTEGER;
  return isExact ? Number(digits) : { digits };
}

/** `layers` has the data of the job, and then that of its trigger, which wins. Data that can't be read is undefined. */
export function setArguments(draft: Draft, layers: readonly (JobData | undefined)[]): void {
  const kept = new Map<string, unknown>();
  const objects: string[] = [];
  for (const [key, value] of new Map(layers.flatMap((data) => [...(data ?? [])]))) {
    if (value === undefined) objects.push(quoted(key));
    else if (value === null || typeof value !== 'object') kept.set(key, value);
    else {
      kept.set(key, value.digits);
      draft.differs(
        `the number ${quoted(key)} in its job data became a string, because JavaScript would round it`,
        'parse it in the processor',
      );
    }
  }
  if (kept.size > 0) draft.job.arguments = Object.fromEntries(kept);
  if (layers.includes(undefined)) draft.hold("its job data can't be read", 'set the arguments with --args');
  if (objects.length === 0) return;
  draft.hold(
    `its job data has objects that can't be read: ${objects.sort().join(', ')}`,
    'set all its arguments with --args',
  );
}
