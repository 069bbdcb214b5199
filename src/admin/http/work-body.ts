import type { Retry } from '../../model/job-definition.js';
import type { Labels } from '../../model/labels.js';
import { listedOrigins, withOrigins } from '../../model/work-origins.js';
import { payloadIn } from './given-payload.js';
import type { OriginsBody, StartBody, WorkBody } from './shapes.js';

type Present<T> = { [K in keyof T]?: NonNullable<T[K]> };

/** The client options for the request body `B`. */
export type WorkOptions<B> = Present<Omit<B, 'arguments' | keyof OriginsBody | keyof Retry>> & {
  readonly arguments?: Uint8Array;
  readonly retry?: Retry;
};

/** Removes the fields that are null or undefined, so that they get their defaults. */
export function present<T extends object>(fields: T): Present<T> {
  const kept: Present<T> = {};
  for (const name in fields) if (fields[name] != null) kept[name] = fields[name];
  return kept;
}

/** Converts the settings in a job or run request to client options, omitting null values. */
export function workOf<B extends WorkBody>(body: B): WorkOptions<B> {
  const { arguments: given, attemptsMax, delaysMs, fromTask, switchedOff, ownLabels, ownUses, ...rest } = body;
  const work = present(rest) as WorkOptions<B> & { arguments?: Uint8Array; retry?: Retry };
  if (given != null) work.arguments = payloadIn('arguments', given);
  if (attemptsMax != null || delaysMs != null) work.retry = present({ attemptsMax, delaysMs });
  if (fromTask == null && switchedOff == null) return work;
  const origins = listedOrigins(work, fromTask ?? [], switchedOff ?? []);
  return withOrigins(work, { ...origins, ...present({ ownLabels, ownUses }) });
}

/** Like `workOf`, for a run of a job or a replay. There, null arguments differ from absent ones. */
export function startOf({ arguments: given, labels }: StartBody = {}): { arguments?: Uint8Array; labels?: Labels } {
  return {
    ...workOf({ arguments: given, labels }),
    ...(given === null && { arguments: payloadIn('arguments', undefined) }),
  };
}
