/** Sets and removes the lack labels of a run: see src/model/lack-labels.ts. */
import { byName } from '../../../../../model/labels.js';
import { lackLabelled, lackLabelOf } from '../../../../../model/lack-labels.js';
import { Bit } from '../../../../../model/setting-origins.js';
import { computedBits, type FixedState, lackedBits, taskOf } from '../../derived/fixed-settings.js';
import type { RunTable } from '../../tables/runs/run-table.js';

/** Adds lack labels for the settings in the bits `lacked`, and removes the lack labels of those in `given`. */
export function setLackLabels({ terms }: RunTable, row: number, lacked: number, given = 0): void {
  const lackLabels = (bits: number) => lackLabelled.filter((name) => bits & Bit[name]).map(lackLabelOf);
  const [labels, added, replaced] = [terms.labelsOf(row), lackLabels(lacked), lackLabels(lacked | given)];
  const kept = labels.filter(({ name }) => !replaced.some((lackLabel) => lackLabel.name === name));
  if (added.length > 0 || kept.length < labels.length) terms.setLabels(row, [...kept, ...added].sort(byName));
}

/** Labels a waiting run if a search would miss it, because it lacks a computed key or computed labels. */
export function labelUnprepared(state: FixedState, row: number): void {
  const task = taskOf(state, row);
  const searched = computedBits(task?.current) & (Bit.key | Bit.labels);
  const lacked = searched === 0 ? 0 : searched & lackedBits(state, row, task);
  if (lacked !== 0) setLackLabels(state.runs, row, lacked);
}
