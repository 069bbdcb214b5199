/** Checker: *output has no gap and no repeat*, for a watcher that reloads, and after retries and resumptions. */
import { groupBy, type Notes, type Output } from './notes.js';
import { type Task, wordsPerPart } from './tasks.js';

function partsOf({ wait }: Task): string[] {
  return wait === undefined ? ['opening', 'closing'] : ['opening', 'first', 'second', 'closing'];
}

/** The values that no discard names. */
export function shownOf<O extends { readonly value?: unknown; readonly passage: number }>(outputs: readonly O[]): O[] {
  let shown: O[] = [];
  for (const output of outputs)
    shown = output.value === undefined ? shown.filter(({ passage }) => passage !== output.passage) : [...shown, output];
  return shown;
}

const listed = (outputs: readonly Output[]): string =>
  outputs.map(({ value, passage }) => `${passage}: ${value ? `${value.text} (${value.stamp})` : 'discard'}`).join(', ');

export function* checkOutput(notes: Notes): Generator<string> {
  const watched = groupBy(notes.of('output'), ({ run }) => run);
  for (const { run, outputs } of notes.of('whole output')) {
    const [pieces, whole] = [listed(watched.get(run) ?? []), listed(outputs)];
    if (pieces !== whole) yield `output of run ${run}: the cursors gave ${pieces}; one watch gives ${whole}`;
    const stamps = outputs.flatMap(({ value }) => value?.stamp ?? []);
    if (new Set(stamps).size < stamps.length) yield `output of run ${run}: a value is repeated in ${whole}`;
    const { state, attempt } = notes.ends.get(run)!;
    if (state !== 'SUCCEEDED') continue;
    const task = notes.tasks.get(run)!;
    const words = partsOf(task).flatMap((part) => Array.from({ length: wordsPerPart }, (_, i) => `${part} ${i}`));
    const shown = shownOf(outputs);
    if (shown.map(({ value }) => value!.text).join() !== words.join())
      yield `output of run ${run}: a gap or a repeat in ${whole}`;
    // Another execution might have said something else, so its values can't complete an answer.
    const answers = groupBy(shown, ({ value }) => (task.wait === undefined ? '' : value!.text.split(' ')[0]!));
    if ([...answers.values()].some((each) => new Set(each.map(({ value }) => value!.lease)).size > 1))
      yield `output of run ${run}: an answer has values of several executions in ${whole}`;
    const hasRestarted = attempt > 1 || notes.isDisturbed(run) || task.throttle !== undefined;
    if (!hasRestarted && outputs.some((each) => each.value && each.step !== 'second' && !shown.includes(each)))
      yield `output of run ${run}: a resumption has repeated values in ${whole}`;
  }
}
