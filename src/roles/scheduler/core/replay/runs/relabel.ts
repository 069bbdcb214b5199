import { byName, type LabelList, labelValue } from '../../../../../model/labels.js';
import type { Tables } from '../../tables/shard-state.js';

/** Gives a debounced run the labels of an update. It keeps those that its budgets need, unless the update has them too. */
export function relabel(
  { runs, queues, budgets, gates }: Tables<'runs' | 'queues' | 'budgets' | 'gates'>,
  row: number,
  labels: LabelList,
): void {
  const queue = queues.of(row);
  const needed = budgets.usesOf(row).flatMap(({ name }) => queue.app.budgets.get(name)?.per || []);
  const kept = needed.length === 0 ? [] : runs.terms.labelsOf(row).filter(({ name }) => needed.includes(name!));
  const lacked = kept.filter(({ name }) => labelValue(labels, name!) === undefined);
  runs.terms.setLabels(row, lacked.length === 0 ? labels : [...labels, ...lacked].sort(byName));
  const isMoved = kept.some(({ name, value: before }) => (labelValue(labels, name!) ?? before) !== before);
  if (gates.relabelled(row) || !isMoved || queues.values.of(row) === undefined) return;
  queue.remove(runs, row);
  queue.push(runs, row);
}
