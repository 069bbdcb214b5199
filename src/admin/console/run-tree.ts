/** Folds the children in a list of runs under their parents. */
import type { Reason } from '../../base/reason.js';
import type { Run } from './generated/api.js';
import { parentOf } from './run-filter.js';

/** More runs than this with the same unlisted parent take only one row. */
const siblingsMax = 5;

export interface Family<R> {
  readonly run: R;
  /** The listed children of `run`. */
  readonly children: readonly R[];
  /** The listed runs with the same parent as `run`, if they are folded under it. */
  readonly siblings: readonly R[];
}

/** Returns the runs whose parent is not listed, in their order. The children of `openParent` are never folded. */
export function families<R extends Run>(runs: readonly R[], openParent: string): Family<R>[] {
  const ids = new Set(runs.map(({ id }) => id));
  const byParent = new Map<string | undefined, R[]>();
  for (const run of runs) {
    const parent = parentOf(run);
    if (!byParent.has(parent)) byParent.set(parent, []);
    byParent.get(parent)!.push(run);
  }
  return runs.flatMap((run) => {
    const parent = parentOf(run);
    if (parent !== undefined && ids.has(parent)) return [];
    const group = byParent.get(parent)!;
    const isCrowd = parent !== undefined && parent !== openParent && group.length > siblingsMax;
    if (isCrowd && group[0] !== run) return [];
    return [{ run, children: byParent.get(run.id) ?? [], siblings: isCrowd ? group.slice(1) : [] }];
  });
}

/** A reason, and the reasons that it consists of. */
export function reasonsIn(given: Run['waitReason']): Reason[] {
  if (given === undefined) return [];
  const reason: Reason = { ...given };
  const inner = [reason['first'], reason['pause'], reason['waits']].flat() as (Reason | undefined)[];
  return [reason, ...inner.flatMap(reasonsIn)];
}

/** True if the run itself shows that it has children. */
export const hasChildren = ({ parts, waitReason }: Run): boolean =>
  parts !== undefined || reasonsIn(waitReason).some(({ code }) => code === 'child');
