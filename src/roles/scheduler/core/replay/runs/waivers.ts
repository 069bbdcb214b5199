/**
 * Owners of release 0.5.0 end a deadlock with a RunWaived: a run that began by name goes without the `ordered` or the
 * budgets that the scheduler has given it. Later owners report the deadlock instead, and only replay such records.
 */

import { Bit } from '../../../../../model/setting-origins.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { Place } from '../../tables/runs/run-table.js';
import type { ShardState } from '../../tables/shard-state.js';
import type { RunWaiting } from '../waiting/run-waiting.js';

/** Applies a RunWaived. Returns false if it is void. */
export function applyWaiver(
  state: ShardState,
  waiting: RunWaiting,
  { run, ordered, budgets }: taskd.RunWaived,
): boolean {
  const { runs, queues, specs, gates, lines, journals } = state;
  const row = runs.find(run);
  if (row === 0 || !runs.isWaiting(row)) return false;
  const { waivable, ownUses } = specs.at(runs.spec.get(row));
  const dropsOrder = ordered && (waivable & Bit.ordered) !== 0 && runs.policyOf(row)?.ordered === true;
  const uses = waivable & Bit.uses ? (runs.policyOf(row)?.uses ?? []) : [];
  const dropped = uses.map(({ name }) => name!).filter((name) => budgets.includes(name) && !ownUses.includes(name));
  if (!dropsOrder && dropped.length === 0) return false;

  const isDue = runs.state.get(row) === taskd.RunState.READY || runs.hasPlace(row, Place.HELD);
  if (isDue) waiting.stopWaiting(row);
  gates.release(row);
  if (dropsOrder) lines.leaveOrder(row, waiting.reconsider);
  const policy = new taskd.RunPolicy(runs.policyOf(row));
  if (dropsOrder) policy.ordered = false;
  policy.uses = policy.uses.filter(({ name }) => !dropped.includes(name!));
  const before = runs.policy.get(row);
  runs.setPolicy(row, runs.policies.internDecoded(policy));
  runs.policies.release(before);
  queues.routeBudgets(row);
  runs.watches.touch(row);
  if (journals.isResumed(row)) gates.rest(row);
  if (isDue) waiting.due(row);
  return true;
}
