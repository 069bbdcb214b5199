/**
 * An erasure must reach a run's descendants even if the runs in between have expired. So each run carries the ids of the
 * runs above it, and each replay the ids of the runs before it. They go wherever that run goes, also to the history, and
 * vanish with it. No shard has to know whether another one still needs them.
 */

import { replayRulesTogether } from '../../../../../model/replay-rules.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { RunTable } from '../runs/run-table.js';
import type { RunRelations } from './part-group.js';

/** Never change this limit: replay depends on it. An erasure finds later originals only while they are kept. */
const originalsMax = 1_000;

interface State {
  readonly runs: RunTable;
  readonly relations: RunRelations;
  readonly rules: number;
}

/** Where the caller of a remote child is. `app` is empty if the child has the same one. */
export interface CallerPlace {
  readonly shard: number;
  readonly app: string;
}

/** Returns `Caller.ancestors` for a child of `run`, which is in `row`. */
export function ancestorsOfChild(
  { relations, rules }: State,
  row: number,
  run: number,
  place?: CallerPlace,
): taskd.Ancestor.$Properties[] {
  if (rules < replayRulesTogether) return [];
  const caller = relations.callers.get(row);
  const ancestors = [...(caller?.ancestors ?? [])];
  const last = ancestors.at(-1);
  if (caller !== undefined && (last?.run !== caller.run || (last.shard ?? null) !== (caller.shard ?? null))) {
    ancestors.push({ shard: caller.shard ?? null, run: caller.run });
  }
  const part = relations.parts.get(row);
  if (part !== undefined) ancestors.push({ run: part.group.parent });
  if (place === undefined) return ancestors;
  if (place.app !== '') ancestors.push({ run, app: place.app });
  return ancestors.map((each) => ({ ...each, shard: each.shard ?? place.shard }));
}

/** Call this when the run in `row` takes over the steps or the parts of `run`, which is in the row `dead`. */
export function addOriginal({ runs, relations, rules }: State, row: number, dead: number, run: number): void {
  if (rules < replayRulesTogether) return;
  relations.setOriginals(runs, row, [...(relations.originals.get(dead) ?? []), run].slice(0, originalsMax));
}
