import type { MutantList } from './mutant.js';
import { among } from './together.js';

const core = 'roles/scheduler/core';

/** The rules of declared undoing, and of deadlines to finish. */
export const undoMutants: readonly MutantList[] = [
  among(['undo'], 'a run that fails for good is undone', [
    `${core}/replay/steps/undoing.js`,
    'export function needsUndoing({ journals, calls }, row) {',
    'export function needsUndoing({ journals, calls }, row) { return false;',
  ]),
  {
    simulation: 'undoing-tests',
    seeds: 1,
    mutants: [
      {
        name: "a success after a cancel doesn't count",
        edits: [[`${core}/replay/runs/report-table.js`, 'hasMarks && !isForced ?', 'false ?'] as const],
      },
    ],
  },
  {
    simulation: 'waits-tests',
    seeds: 1,
    mutants: [
      {
        name: 'a wait with cancellable: false outlasts the cancel',
        edits: [[`${core}/replay/steps/step-machine.js`, ' && !goesOnAfterCancel(wait, rules)', ''] as const],
      },
      {
        name: 'a suspension with such a wait stops the time limit',
        edits: [[`${core}/replay/runs/attempt-ends.js`, 'this.#state.compensations.suspended(row);', ';'] as const],
      },
      {
        name: 'the next lease starts the time limit again',
        edits: [[`${core}/tables/relations/compensations.js`, ' && !journal.isLimitStopped', ''] as const],
      },
      {
        name: "the owner doesn't end a run whose limit is stopped",
        edits: [[`${core}/owner/runs/undo-limits.js`, 'journals.of(row)?.isLimitStopped || ', ''] as const],
      },
      {
        name: 'an expiry after the suspension is void',
        edits: [
          [`${core}/replay/runs/stop-machine.js`, 'this.#state.journals.of(row)?.isLimitStopped', 'false'] as const,
        ],
      },
      {
        name: 'a wind-down lasts while a descendant undoes',
        edits: [[`${core}/owner/runs/undo-limits.js`, 'this.#isUndoingAtOrBelow(runs.id.get(row))', 'false'] as const],
      },
      {
        name: 'a child has an hour to begin after its descendants',
        edits: [[`${core}/owner/runs/undo-limits.js`, 'return runs.compensates(row) ?', 'return false ?'] as const],
      },
      {
        name: 'force names the steps that it cuts off',
        edits: [[`${core}/replay/runs/left-work.js`, 'cutOffSteps(journal, state.rules)', "''"] as const],
      },
      {
        name: 'force names a retry that is due',
        edits: [[`${core}/derived/cut-off-steps.js`, ' || due.has(id)', ''] as const],
      },
    ],
  },
  among(['undo'], 'a second cancel skips no undoing', [
    `${core}/replay/runs/earlier-rules.js`,
    'if (force != null &&',
    'if (state.runs.isCancelled(row)) return true; if (force != null &&',
  ]),
  among(['undo'], 'a refund that the cancel has refused is named', [
    `${core}/replay/runs/left-work.js`,
    'mayBeRefund &&',
    'false &&',
  ]),
  among(['undo'], 'a caller names a call that has no undo for the work of its child', [
    `${core}/replay/steps/child-work.js`,
    'end.hasUndos && !wait.keepsWork',
    'false',
  ]),
  {
    simulation: 'stories',
    seeds: 1,
    mutants: [
      {
        name: 'a call with keep is not named',
        edits: [[`${core}/replay/steps/child-work.js`, ' && !wait.keepsWork', ''] as const],
      },
    ],
  },
  among(['undo'], 'a caller without undos inherits an incomplete undoing', [
    `${core}/replay/steps/child-work.js`,
    "const isIncomplete = end.outcome === 'incomplete';",
    'const isIncomplete = false;',
  ]),
  among(['undo'], 'a caller names a child that has given up a try', [
    'model/marks.js',
    'if (hasLateTry)',
    'if (false)',
  ]),
  among(['undo'], 'a try that was given up after its timeout is named', ['model/marks.js', ' || lateTries > 0', '']),
  among(['undo'], 'a try that has timed out or was aborted is named', ['model/marks.js', 'step.isUnknown || ', '']),
  among(['undo', 'faults'], 'a try without an outcome is named', [
    'model/marks.js',
    '{ state: MarkState.IDLE, isUnknown: true }',
    '{ state: MarkState.IDLE }',
  ]),
  among(['undo'], 'the last step is undone first', ['worker/steps/undoing.js', 'findLastIndex', 'findIndex']),
  among(['undo'], 'an undoing waits for the end of the children', [
    `${core}/replay/steps/children.js`,
    'shard >= 0 || awaitsEndOfChildren(this.#state, caller) ?',
    'shard >= 0 ?',
  ]),
  among(['undo'], 'a child in another shard that succeeds after its cancel is undone', [
    'roles/scheduler/shard/call-relay.js',
    'from.core.windDowns.awaitsResult(windDown)',
    'false',
  ]),
  among(['undo'], 'a caller names a child that has left work behind', [
    `${core}/replay/runs/left-work.js`,
    "return { outcome: 'incomplete' };",
    "return { outcome: 'failed' };",
  ]),
  among(['undo'], 'the replay of an undone run has new keys', [
    `${core}/replay/steps/handover.js`,
    'isOrigin: wasUndone || fromStep !== undefined',
    'isOrigin: false',
  ]),
  among(['undo'], 'a replay tries the failed undos again', [
    `${core}/replay/steps/handover.js`,
    'goesOnUndoing = isHalfUndone(state, dead)',
    'goesOnUndoing = false',
  ]),
  among(['undo'], 'a deadline to finish stops its run', [
    `${core}/replay/runs/stop-machine.js`,
    "return this.#apply(row, 'deadline', offset, appendMs);",
    'return true;',
  ]),
].map((list) => ({ ...list, subject: 'undo' }));
