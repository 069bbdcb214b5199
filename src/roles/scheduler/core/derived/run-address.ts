/** Where a run's children are. */
import type { Tables } from '../tables/shard-state.js';

/** A run in any shard. */
export interface RunAddress {
  readonly shard: number;
  readonly run: number;
}

/** The child of a call in this shard, whose number is `shard`. `run` is -1 if the call isn't open or has no child yet. */
export function childOf({ calls }: Tables<'calls'>, shard: number, callId: number): RunAddress {
  const call = calls.open.get(callId);
  return { shard: call !== undefined && call.shard >= 0 ? call.shard : shard, run: call?.child ?? -1 };
}

/** The children of the run's open calls. */
export function childrenOf(state: Tables<'journals' | 'calls'>, row: number): RunAddress[] {
  const waits = [...(state.journals.of(row)?.waits?.keys() ?? [])];
  return waits.filter((id) => state.calls.open.has(id)).map((id) => childOf(state, -1, id));
}
