/** Which pairs of features have met on one run or one key. */
import { groupBy } from '../budgets/notes.js';
import { allFeatures, type Feature, table } from './features.js';
import type { Known, Ledger } from './ledger.js';

const pairsOf = (features: readonly Feature[]): string[] =>
  features.flatMap((a, i) => features.slice(i + 1).map((b) => `${a} + ${b}`));

/** Features that exclude each other on one run can still meet on a key. */
export const allPairs: readonly string[] = pairsOf(allFeatures);

/** A run counts if its processor was called, or if the operator has acted on it. */
export function metPairs(ledger: Ledger): string[] {
  const ofAll = ledger.features.filter((each) => table[each].of === 'cluster' || each === 'split');
  const featuresOf = (run: Known): Feature[] => {
    const controls = ledger.controls.filter(({ costOf, fromMs, toMs }) =>
      run.calls.some((call) => costOf(call) > 0 && call.atMs > fromMs && run.seenMs < toMs),
    );
    return [...run.recipe!.features, ...run.actions, ...controls.map(({ name }) => name as Feature), ...ofAll];
  };
  const runs = ledger.runs.filter(({ recipe, calls, actions }) => recipe && calls.length + actions.length > 0);
  const groups = groupBy(runs, ({ id, recipe, settings }) => `${recipe!.app} ${settings.key ?? id}`);
  const met = Array.from(groups.values(), (group) => new Set(group.flatMap(featuresOf)));
  return [...new Set(met.flatMap((features) => pairsOf(allFeatures.filter((each) => features.has(each)))))];
}
