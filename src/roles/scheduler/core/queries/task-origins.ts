import { Bit } from '../../../../model/setting-origins.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import { noPolicy } from '../derived/fixed-settings.js';
import type { Tables } from '../tables/shard-state.js';

const limitNames = ['concurrency', 'rate', 'share'] as const;

/** Says which settings in a run's view come from its task. `shown` is the view's policy, which may have the task's limits. */
export function taskOrigins(
  { runs, specs }: Tables<'runs' | 'specs'>,
  row: number,
  shown: taskd.RunPolicy | undefined,
): taskd.TaskOrigins.$Properties | undefined {
  const spec = specs.at(runs.spec.get(row));
  const stored = runs.policyOf(row);
  let inherited = spec.inherited | spec.fromTask;
  if (shown !== stored)
    for (const name of limitNames) if (shown![name] !== (stored ?? noPolicy)[name]) inherited |= Bit[name];
  if (inherited === 0) return undefined;
  const { ownLabels, passedLabels, ownUses } = spec;
  return { inherited, ownLabels: passedLabels.length === 0 ? ownLabels : [...ownLabels, ...passedLabels], ownUses };
}
