import { keyPartition } from '../../base/murmur2.js';
import type { taskd } from '../../wire/generated/messages.js';
import { pluginPrefix } from '../../wire/policy-rules.js';
import type { ReadyQueue } from './ready-queue.js';

/**
 * `consistent-hash` and plugins divide keys into this many buckets. Each bucket has its own ready queue, so a key that
 * waits for its worker doesn't hold up the other buckets.
 */
const hashBuckets = 256;

/** Which workers may get the runs of a ready queue, and how one of them is chosen. */
export interface Route {
  /** Empty for the default strategy. */
  readonly strategy: string;
  readonly tags: readonly string[];
  /** The only worker that may get the runs, or empty. */
  readonly worker: string;
  /** The preferred zone, or empty. */
  readonly zone: string;
  /** For strategies that choose by key; otherwise 0. */
  readonly bucket: number;
}

/**
 * Returns the route of a run, or undefined if any worker with its processor may get it. If the policy has no key, the
 * job name `job` is hashed instead. `worker`, if given, overrides `policy.worker`.
 */
export function routeOf(policy: taskd.RunPolicy | undefined, job: string, worker?: string): Route | undefined {
  if (policy === undefined) return undefined;
  const { tags, workerZone: zone } = policy;
  const strategy = policy.strategy === 'least-dispatched' ? '' : policy.strategy;
  worker ??= policy.worker;
  if (strategy === '' && worker === '' && zone === '' && tags.length === 0) return undefined;
  const isByKey = strategy === 'consistent-hash' || (strategy.startsWith(pluginPrefix) && policy.key !== '');
  const bucket = isByKey ? keyPartition(Buffer.from(policy.key || job), hashBuckets) : 0;
  return { strategy, tags: tags.toSorted(), worker, zone, bucket };
}

/** Describes what a worker needs to serve a queue, for example "a processor send and the tag gpu". */
export function needsText({ processor, route }: ReadyQueue): string {
  const tags = route?.tags.map((tag) => ` and the tag ${tag}`).join('') ?? '';
  return `a processor ${processor}${tags}${route?.worker ? ` and the id ${route.worker}` : ''}`;
}
