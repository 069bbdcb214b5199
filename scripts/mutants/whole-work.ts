import type { Mutant, MutantList } from './mutant.js';

const mutant = (name: string, file: string, find: string, replace: string): Mutant => ({
  name,
  edits: [[`${file}.js`, find, replace]],
});
const core = 'roles/scheduler/core';
const eraser = 'client/jobs/run-eraser';

/** Each mutant is named after the rule that it removes. */
export const summaryMutants: MutantList = {
  subject: 'summaries',
  simulation: 'summaries',
  seeds: 1,
  mutants: [
    mutant(
      'a summary needs all parts',
      `${core}/derived/summaries`,
      'state.runs.policyOf(parent).allowFailures',
      'true',
    ),
    mutant(
      'a parent that is halfway keeps its rule',
      `${core}/derived/summaries`,
      'keepsEarlierRules(state, parent) || ',
      'state.rules < 32 || ',
    ),
    mutant(
      'the replay of an old parent keeps its rule',
      `${core}/replay/creation/run-creator`,
      'if (group?.isProvisional &&',
      'if (false &&',
    ),
    mutant(
      'a join has the true counts',
      `${core}/replay/creation/run-creator`,
      '(parts?.failed ?? 0) !== group.failed',
      'false',
    ),
    mutant(
      'a replay can allow failures',
      `${core}/replay/creation/run-creator`,
      'this.#allowFailures(runs.find(id))',
      '',
    ),
    mutant(
      'no repair of a parent that needs a lost part',
      `${core}/replay/runs/related-runs`,
      'state.mayRun(parent) && allowsFailures(state, parent)',
      'true',
    ),
    mutant(
      'an erased part holds a waiting summary back',
      `${core}/replay/erasure/eraser`,
      'this.#holdSummaryBack(group);',
      '',
    ),
  ],
};

export const sparedUndoingMutants: MutantList = {
  subject: 'spared-undoings',
  simulation: 'spared-undoings',
  seeds: 1,
  mutants: [
    mutant('an erasure spares an undoing', eraser, 'run.mayUndo || serving.has(run.id)', 'serving.has(run.id)'),
    mutant('an erasure spares the runs around an undoing', eraser, 'tree.topsOf(undoing)', 'undoing'),
    mutant('an erasure spares the child that undoes for its caller', eraser, 'new Set(serving)', 'new Set()'),
    mutant(
      "an app's runs get time to undo",
      'client/jobs/apps',
      'eraser.awaitUndoingsOf(appName)',
      'Promise.resolve()',
    ),
    mutant('a shard refuses to cut an undoing off', `${core}/derived/cut-offs`, 'count === 0', 'true'),
  ],
};
