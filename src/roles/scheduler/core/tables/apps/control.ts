import type { taskd } from '../../../../../net/wire/generated/messages.js';

/** Names the pauses of an app, that of a worker, the app's limits, or the limits of one of its jobs, tasks or budgets. See recalls.ts. */
export interface Control {
  readonly appId: number;
  readonly workerId?: string;
  readonly limits?: boolean;
  readonly job?: string;
  readonly task?: string;
  readonly budget?: string;
}

/** How many leases the app may get now, given its leases in other shards. See split/shared-limits.ts. */
export type Allowance = (appId: number) => number;

type Limits = Pick<taskd.AppLimits.$Properties, 'concurrency' | 'rate'>;

/** True if `after` can forbid a lease that `before` has allowed. */
export function isStricter(after: Limits | null | undefined, before: Limits | null | undefined): boolean {
  const most = (limits: Limits | null | undefined): number => limits?.concurrency || Number.POSITIVE_INFINITY;
  if (most(after) < most(before)) return true;
  if (after?.rate == null) return false;
  return before?.rate == null || after.rate.count! < before.rate.count! || after.rate.perMs! > before.rate.perMs!;
}
