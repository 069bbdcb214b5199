import { isSameList } from '../../../../../base/lists.js';
import { keyPartition } from '../../../../../base/murmur2.js';
import { pluginPrefix } from '../../../../../model/policy-rules.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { isSameRequirements, type Requirements } from './requirements.js';

/**
 * The strategy `consistent-hash` and strategies from plugins hash each run's key into one of this many buckets. Each
 * bucket has its own ready queue, so runs that wait for a busy worker don't hold up the runs in other buckets.
 */
const hashBuckets = 256;

/** Which workers may get the runs of a ready queue, and how one of them is chosen. `isSameRoute` names each field. */
export interface Route extends Requirements {
  /** The load-balancing strategy. Empty for the default, `least-dispatched`. */
  readonly strategy: string;
  readonly tags: readonly string[];
  /** The id of the only worker allowed to get the runs. Empty if the runs aren't tied to one worker. */
  readonly worker: string;
  /** The preferred zone, or empty. */
  readonly zone: string;
  /** The hash bucket of the runs' keys (see `hashBuckets`). 0 if the strategy doesn't choose workers by key. */
  readonly bucket: number;
  /** The names of the budgets that a lease needs, sorted. Undefined if there are none. See budget-turns.ts. */
  readonly budgets?: readonly string[] | undefined;
  /** Those of `budgets` that the lease pays for a step. See `RunReport.awaited_step`. */
  readonly stepBudgets?: readonly string[] | undefined;
  /** A budget that the runs don't use, but have throttled. They wait while it is throttled, and take nothing of it. */
  readonly throttledBudget?: string | undefined;
  /** See `RunPolicy.is_trial`. */
  readonly isTrial?: true | undefined;
}

/** Returns the route with other requirements. */
export function withRequirements(
  route: Route | undefined,
  { steps, marks, libraryRules }: Requirements,
): Route | undefined {
  return normalized({ ...route, steps, marks, libraryRules });
}

/** Returns the route with the budgets of `policy`, and those of an awaited step. */
export function withBudgets(
  route: Route | undefined,
  policy: taskd.RunPolicy | undefined,
  stepBudgets: readonly string[] | undefined,
): Route | undefined {
  const own = policy && budgetsOf(policy);
  const budgets = stepBudgets === undefined ? own : [...new Set([...(own ?? []), ...stepBudgets])].sort();
  return normalized({ ...route, budgets, stepBudgets });
}

export function withThrottledBudget(route: Route | undefined, throttledBudget: string): Route | undefined {
  return normalized({ ...route, throttledBudget });
}

/** The names of the budgets whose throttles hold the runs. Undefined if there are none. */
export function heldBy(route: Route | undefined): readonly string[] | undefined {
  return route?.throttledBudget === undefined ? route?.budgets : [...(route.budgets ?? []), route.throttledBudget];
}

/** A queue is identified by the JSON of its route, so the fields must always have the same order. */
function normalized(route: Partial<Route>): Route | undefined {
  const { strategy = '', tags = [], worker = '', zone = '', bucket = 0 } = route;
  const { steps, budgets, stepBudgets, throttledBudget, marks, isTrial, libraryRules } = route;
  const isPlain =
    (steps ?? budgets ?? throttledBudget ?? libraryRules) === undefined &&
    strategy === '' &&
    worker === '' &&
    zone === '' &&
    tags.length === 0;
  return isPlain
    ? undefined
    : {
        strategy,
        tags,
        worker,
        zone,
        bucket,
        steps,
        budgets,
        stepBudgets,
        throttledBudget,
        marks,
        isTrial,
        libraryRules,
      };
}

/** True if both have the same JSON. */
export function isSameRoute(a: Route | undefined, b: Route | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  return (
    isSameRequirements(a, b) &&
    a.isTrial === b.isTrial &&
    a.bucket === b.bucket &&
    a.strategy === b.strategy &&
    a.worker === b.worker &&
    a.zone === b.zone &&
    a.throttledBudget === b.throttledBudget &&
    isSameList(a.tags, b.tags) &&
    isSameList(a.budgets, b.budgets) &&
    isSameList(a.stepBudgets, b.stepBudgets)
  );
}

function budgetsOf({ uses }: taskd.RunPolicy): string[] | undefined {
  return uses.length === 0 ? undefined : uses.map(({ name }) => name!);
}

/**
 * Returns the route of a run, or undefined if the run uses the default strategy, no budget, and no particular worker,
 * zone or tags. If the strategy is `consistent-hash` and the policy has no key, the job's name (`job`) serves as the key.
 * `worker`, if given, overrides `policy.worker`.
 */
export function routeOf(policy: taskd.RunPolicy | undefined, job: string, worker?: string): Route | undefined {
  if (policy === undefined) return undefined;
  const { tags, workerZone: zone } = policy;
  const strategy = policy.strategy === 'least-dispatched' ? '' : policy.strategy;
  worker ??= policy.worker;
  const budgets = budgetsOf(policy);
  if (strategy === '' && worker === '' && zone === '' && tags.length === 0 && budgets === undefined) return undefined;
  const isByKey = strategy === 'consistent-hash' || (strategy.startsWith(pluginPrefix) && policy.key !== '');
  const bucket = isByKey ? keyPartition(Buffer.from(policy.key || job), hashBuckets) : 0;
  const isTrial = (policy.isTrial && worker !== '') || undefined;
  return { strategy, tags: tags.length < 2 ? tags : tags.toSorted(), worker, zone, bucket, budgets, isTrial };
}
