import type { MutantList } from './mutant.js';

const scheduler = 'roles/scheduler/core';
const core = 'worker/steps/core/execution-core.js';
const table = 'worker/steps/core/slot-table.js';

/** The rules of durable steps. */
export const stepsMutants: MutantList = {
  subject: 'steps',
  simulation: 'steps',
  seeds: 20,
  mutants: [
    {
      name: 'no step begins before the journal was read',
      edits: [[core, 'return this.feed.known >= this.#start.length;', 'return true;']],
    },
    {
      name: 'outcomes are handed out in the order of the journal',
      edits: [
        [
          'model/journal/stored-step.js',
          'if (afterEntries == null)',
          'if (afterEntries == null) return -index; if (false)',
        ],
      ],
    },
    {
      name: 'a caught failure is stored before the next step',
      edits: [[table, 'if (slot.unstoredEnd)', 'if (false)']],
    },
    {
      name: 'the answer of patched is stored',
      edits: [[table, 'this.#uncommitted.push(slot.outcome);', '']],
    },
    {
      name: 'patched is false for a run that has passed its place',
      edits: [[core, '!this.trail.hasPassed(this.#isPrompt)', 'true']],
    },
    {
      name: 'a further wait of a name takes the next signal of that name',
      edits: [['worker/steps/step-requests.js', '{ signalName: signals }', '{}']],
    },
    {
      name: 'the cancel of a wait that nobody awaits ends no process',
      edits: [['runtime/node/unhandled.js', 'absorbed.add(error);', '']],
    },
    {
      name: 'code that goes on after its suspension wakes the run',
      edits: [['worker/attempts/attempt.js', 'this.stepHost.wentOn?.(this, busyMs, warning);', '']],
    },
    {
      name: 'undoing waits for a step that is running',
      edits: [['worker/attempts/attempt-runner.js', 'attempt.flow.delaysUndoing && totalMs', 'false && totalMs']],
    },
    {
      name: 'a signal that comes before its wait is kept',
      edits: [
        [
          `${scheduler}/replay/steps/step-machine.js`,
          'journal.receive([signal]);',
          'if (journal.waits) journal.receive([signal]);',
        ],
      ],
    },
    {
      name: 'a repeated signal is taken once',
      edits: [
        [`${scheduler}/replay/steps/signals.js`, 'journals.edit(row)?.signalKeys?.has(signal.idempotencyKey)', 'false'],
        [`${scheduler}/replay/steps/signals.js`, 'this.#state.receipts.withHash(hash, appendMs)', 'undefined'],
      ],
    },
    {
      name: 'a replay keeps the keys of its steps',
      edits: [[`${scheduler}/replay/steps/handover.js`, 'if (rewind.isOrigin) {', 'if (true) {']],
    },
    {
      name: 'steps that a replay does again get new keys',
      edits: [[`${scheduler}/replay/steps/handover.js`, 'if (rewind.isOrigin) {', 'if (false) {']],
    },
    {
      name: 'a replay from a step returns the later signals to the inbox',
      edits: [[`${scheduler}/replay/steps/rewind.js`, 'if (returned.length > 0) {', 'if (false) {']],
    },
    {
      name: 'a call that a replay makes again adopts its first child',
      edits: [[`${scheduler}/replay/creation/call-machine.js`, 'earlier != null &&', 'false &&']],
    },
    {
      name: 'the end of a parent cancels its open children',
      edits: [[`${scheduler}/replay/steps/children.js`, 'if (!runs.isDeadLetter(row))', 'if (false)']],
    },
    {
      name: 'a child in another shard is cancelled when its call is gone',
      edits: [
        [`${scheduler}/replay/creation/call-machine.js`, 'guest?.state === 0', 'false'],
        [
          `${scheduler}/replay/creation/call-machine.js`,
          "calls.endGuest(guest, state, 0, { outcome: 'unknown' });",
          "calls.endGuest(guest, state, 0, { outcome: 'unknown' }); return true;",
        ],
      ],
    },
    {
      name: 'a cancelled run is executed again, so that it can compensate',
      edits: [['roles/scheduler/core/derived/run-stop.js', '=> hasSteps &&', '=> false &&']],
    },
    {
      name: 'a checkpoint has the open waits',
      edits: [[`${scheduler}/tables/journals/packed-journal.js`, 'of saved.waits)', 'of [])']],
    },
    {
      name: 'the cleaner carries the records of a journal',
      edits: [['roles/scheduler/core/checkpoints/saved-journals.js', 'addRecordsOf(get(row), offsets)', 'false']],
    },
  ],
};
