/**
 * A run that goes without a setting that its task computes has a label that says so: its *lack label*. As a label, it
 * is indexed, exported to the history and erased with the run. So a search can tell that it may have missed runs, and a
 * user can find them.
 */
import type { taskd } from '../net/wire/generated/messages.js';

/** The settings that a worker computes for a run that began by name. Of `debounce`, it computes the key. */
export const computables = ['key', 'labels', 'uses', 'idempotencyKey', 'debounce'] as const;
export type Computable = (typeof computables)[number];
/** Those that have a lack label. */
export const lackLabelled = ['key', 'labels', 'uses'] as const;

export const lackLabelOf = (setting: Computable): { name: string; value: string } => ({
  name: `taskd.no-${setting}`,
  value: 'true',
});

const lackLabelNames = lackLabelled.map((setting) => lackLabelOf(setting).name);

export const isLackLabel = ({ name }: taskd.Label.$Properties): boolean => lackLabelNames.includes(name!);

/** The computable settings that a search or a count reads. `by` is the grouping of a count. */
export function searchedSettings({ labels, labelChoices, key }: taskd.RunFilter.$Properties, by = ''): Computable[] {
  const hasLabels = by === 'label' || [...(labels ?? []), ...(labelChoices ?? [])].some((each) => !isLackLabel(each));
  return computables.filter((name) => (name === 'key' ? by === 'key' || Boolean(key) : name === 'labels' && hasLabels));
}

export function unpreparedWarning(tasks: readonly string[]): string {
  const cause = `no worker has computed the labels and keys of runs of ${tasks.join(', ')}`;
  const rest = 'Find the runs that never get them by the label taskd.no-labels=true or taskd.no-key=true';
  return `some runs may be missed, because ${cause}: start the workers of these tasks, and try again. ${rest}`;
}

/** For the log of the worker whose function has failed. */
export function failureWarning(task: string, setting: Computable, error: string): string {
  const effect = 'Unless another worker computes that setting, the run becomes a dead letter';
  return `the function for the ${setting} of task "${task}" has failed for a run that began by name. ${effect}: make the function work for such arguments. The error: ${error}`;
}
