/** Sets and removes the marks of a run: see src/model/lack-marks.ts. */
import { byName } from '../../../../model/labels.js';
import { markables, markOf } from '../../../../model/lack-marks.js';
import { Bit } from '../../../../model/setting-origins.js';
import type { RunTable } from '../runs/run-table.js';
import { computedBits, type FixedState, lackedBits, taskOf } from './fixed-settings.js';

/** Marks the settings in the bits `lacked`, and removes the marks of those in `given`. */
export function setMarks({ terms }: RunTable, row: number, lacked: number, given = 0): void {
  const marks = (bits: number) => markables.filter((name) => bits & Bit[name]).map(markOf);
  const [labels, added, replaced] = [terms.labelsOf(row), marks(lacked), marks(lacked | given)];
  const kept = labels.filter(({ name }) => !replaced.some((mark) => mark.name === name));
  if (added.length > 0 || kept.length < labels.length) terms.setLabels(row, [...kept, ...added].sort(byName));
}

/** Marks a waiting run if a search would miss it, because it lacks a computed key or computed labels. */
export function markUnprepared(state: FixedState, row: number): void {
  const task = taskOf(state, row);
  const searched = computedBits(task?.current) & (Bit.key | Bit.labels);
  const lacked = searched === 0 ? 0 : searched & lackedBits(state, row, task);
  if (lacked !== 0) setMarks(state.runs, row, lacked);
}
