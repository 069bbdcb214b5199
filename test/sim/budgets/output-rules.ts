/** Checker: *output has no gap and no repeat*, for a watcher that reloads, and after retries and resumptions. */
import { groupBy, type Notes, type Output } from './notes.js';
import { type Task, wordsPerPart } from './tasks.js';

function partsOf({ wait }: Task): string[] {
  return wait === undefined ? ['opening', 'closing'] : ['opening', 'first', 'second', 'closing'];
}

/** What a page shows that drops the earlier values of the code that restarts. */
function shownOf(outputs: readonly Output[]): Output[] {
  let shown: Output[] = [];
  for (const output of outputs)
    shown = [...shown.filter(({ step }) => !output.isRestart || step !== output.step), output];
  return shown;
}

const listed = (outputs: readonly Output[]): string =>
  outputs.map(({ value, isRestart }) => `${isRestart ? 'restart: ' : ''}${value.text} (${value.stamp})`).join(', ');

export function* checkOutput(notes: Notes): Generator<string> {
  const watched = groupBy(notes.of('output'), ({ run }) => run);
  for (const { run, outputs } of notes.of('whole output')) {
    const [pieces, whole] = [listed(watched.get(run) ?? []), listed(outputs)];
    if (pieces !== whole) yield `output of run ${run}: the cursors gave ${pieces}; one watch gives ${whole}`;
    if (new Set(outputs.map(({ value }) => value.stamp)).size < outputs.length)
      yield `output of run ${run}: a value is repeated in ${whole}`;
    const { state, attempt } = notes.ends.get(run)!;
    if (state !== 'SUCCEEDED') continue;
    const task = notes.tasks.get(run)!;
    const words = partsOf(task).flatMap((part) => Array.from({ length: wordsPerPart }, (_, i) => `${part} ${i}`));
    const shown = shownOf(outputs).map(({ value }) => value.text);
    // Code outside steps that restarts emits its values after those of the finished steps.
    const byStep = (texts: string[]): string => texts.toSorted((a, b) => rankOf(a) - rankOf(b)).join();
    if (byStep(shown) !== byStep(words)) yield `output of run ${run}: a gap or a repeat in ${whole}`;
    const hasRestarted = attempt > 1 || notes.isDisturbed(run) || task.throttle !== undefined;
    if (!hasRestarted && outputs.some(({ isRestart, step }) => isRestart && step !== 'second'))
      yield `output of run ${run}: a resumption has repeated values in ${whole}`;
  }
}

function rankOf(text: string): number {
  return ['first', 'second'].findIndex((step) => text.startsWith(step));
}
