import { keyPartition } from '../../../../base/murmur2.js';
import { pluginPrefix } from '../../../../model/policy-rules.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import type { Journal } from '../steps/journal.js';

/**
 * The strategy `consistent-hash` and strategies from plugins hash each run's key into one of this many buckets. Each
 * bucket has its own ready queue, so runs that wait for a busy worker don't hold up the runs in other buckets.
 */
const hashBuckets = 256;

/** Which workers may get the runs of a ready queue, and how one of them is chosen. */
export interface Route {
  /** The load-balancing strategy. Empty for the default, `least-dispatched`. */
  readonly strategy: string;
  readonly tags: readonly string[];
  /** The id of the only worker allowed to get the runs. Empty if the runs aren't tied to one worker. */
  readonly worker: string;
  /** The preferred zone, or empty. */
  readonly zone: string;
  /** The hash bucket of the runs' keys (see `hashBuckets`). 0 if the strategy doesn't choose workers by key. */
  readonly bucket: number;
  /** Set if only workers with `takes_steps` may get the runs. 'resumed': the runs go on after a suspension. */
  readonly steps?: 'stored' | 'resumed' | undefined;
}

export function stepsRouteOf(journal: Journal | undefined): Route['steps'] {
  if (journal?.isResumed) return 'resumed';
  return journal === undefined || journal.length === 0 ? undefined : 'stored';
}

/** Returns the route with another value of `steps`. */
export function withSteps(route: Route | undefined, steps: Route['steps']): Route | undefined {
  const { strategy = '', tags = [], worker = '', zone = '', bucket = 0 } = route ?? {};
  const isPlain = steps === undefined && strategy === '' && worker === '' && zone === '' && tags.length === 0;
  return isPlain ? undefined : { strategy, tags, worker, zone, bucket, steps };
}

/**
 * Returns the route of a run, or undefined if the run uses the default strategy and asks for no particular worker, zone
 * or tags. If the strategy is `consistent-hash` and the policy has no key, the job's name (`job`) serves as the key.
 * `worker`, if given, overrides `policy.worker`.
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
