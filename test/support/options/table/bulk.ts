/** The bulk actions. taskctl has a command for each action, so each has an entry. */
import { valuesAt } from '../paths.js';
import { no, type Operation, type Row, type Rows, type Seen, sends } from '../row.js';
import { ahead, earlier, labels, later, notInPython, states, traceparent } from './samples.js';

const pace: Rows = {
  counted: { testedIn: 'admin/http/counted-field' },
  perSecond: { testedIn: 'admin/http/policies' },
  stepMs: { testedIn: 'admin/http/policies' },
};

const dryRun: Row = { value: true, library: no('it changes nothing before apply') };

/** The action selects the same runs without it. */
const unchanging = { testedIn: 'client/jobs/run-count' };
const ended = no('a dead letter waits for nothing');
const unfinished = no('the runs have not ended');

/** Each call finds two runs. `field` names a run in the records that the action writes. */
function onRuns(action: string, command: string, field: string, rows: Rows = {}): Operation {
  const isForDead = command.startsWith('dlq');
  const changes =
    (count: number) =>
    ({ received }: Seen) =>
      new Set(valuesAt(received, field).flat()).size === count;
  return {
    id: 'changeRuns',
    beforeEach: async ({ client: { runs } }, { fresh: app }) => {
      const both = [{ processor: 'mail', key: 'customer', labels: labels.value as never }, { processor: 'p' }];
      const expired = isForDead && { startWithinMs: 1 };
      const submitted = await Promise.all(both.map((run) => runs.submit(app, { ...run, ...expired })));
      if (isForDead) await Promise.all(submitted.map(({ id }) => runs.result(id)));
      return { app };
    },
    given: { action, since: earlier },
    library: async ({ bulk }, { action, traceparent, force, ...selector }, { app }) =>
      (await bulk.runs(app, action, selector)).apply({ traceparent, force }),
    taskctl: command,
    python: 'bulk_runs {app}',
    rows: {
      action: { value: action, taskctl: [], effect: changes(2) },
      dryRun: { ...dryRun, effect: changes(0) },
      job: { value: 'daily', at: 'SearchRunsRequest.filter.job' },
      processor: { value: 'mail', effect: changes(1) },
      key: { value: 'customer', effect: changes(1) },
      labels: { ...labels, effect: changes(1) },
      states: { ...states, value: [isForDead ? 'DEAD' : 'RUNNING'], effect: changes(0) },
      since: { value: ahead, effect: changes(0) },
      until: { value: later, taskctl: isForDead ? 'before' : 'until', effect: changes(0) },
      text: { value: 'MAIL', effect: changes(1) },
      parent: { value: '0:1', effect: changes(0) },
      worker: { value: 'w-1', effect: changes(0) },
      failure: { value: '000000000009', effect: changes(0) },
      endedSince: { value: ahead, effect: changes(0), ...(action === 'cancel' && { taskctl: unfinished }) },
      endedUntil: { value: later, effect: changes(0), ...(action === 'cancel' && { taskctl: unfinished }) },
      onlyDeadLetters: isForDead
        ? unchanging
        : { value: true, effect: changes(0), ...(action === 'cancel' && { taskctl: unfinished }) },
      waitsForSignal: { value: 'approval', effect: changes(0), ...(isForDead && { taskctl: ended }) },
      waitsAbout: { value: 'call-7', effect: changes(0), ...(isForDead && { taskctl: ended }) },
      onlyMismatched: { value: true, effect: changes(0), ...(isForDead && { taskctl: ended }) },
      withErased: unchanging,
      ...pace,
      ...rows,
    },
  };
}

function onJobs(action: string, command: string, record: string): Operation {
  return {
    id: 'changeJobs',
    beforeEach: async ({ client }, { fresh: app }) => {
      const paused = action === 'resume';
      await Promise.all(['a', 'b'].map((name) => client.jobs.put(app, `job-${name}`, { processor: name, paused })));
      return { app };
    },
    given: { action, name: '*' },
    library: async ({ bulk }, { action, ...selector }, { app }) => (await bulk.jobs(app, action, selector)).apply(),
    taskctl: command,
    python: notInPython,
    rows: {
      action: { value: action, taskctl: [], effect: sends(record, 2) },
      name: { value: '*-a', effect: sends(record, 1) },
      processor: { value: 'b', effect: sends(record, 1) },
      text: { value: 'JOB-A', taskctl: 'search', effect: sends(record, 1) },
      failing: { value: true, effect: sends(record, 0) },
      dryRun: { ...dryRun, effect: sends(record, 0) },
      ...pace,
    },
  };
}

const ofDead: Rows = {
  failure: { value: '000000000009', at: 'SearchRunsRequest.filter.failure', as: 9 },
  diedUntil: { testedIn: 'admin/http/failures' },
};

export const bulkOperations: readonly Operation[] = [
  onRuns('cancel', 'runs cancel --app {app} --yes', 'RunCancel.run'),
  onRuns('erase', 'runs erase --app {app} --yes', 'RunErase.runs', {
    force: { value: true, at: 'RunErase.force', isAlone: true },
    withUndoIncomplete: { testedIn: 'e2e/not-undone' },
  }),
  onRuns('replay', 'dlq replay --all {app}', 'RunReplay.run', {
    ...ofDead,
    traceparent: { ...traceparent, at: 'RunReplay.traceparent', isAlone: true },
  }),
  onRuns('purge', 'dlq purge --all {app} --yes', 'RunDiscard.run', ofDead),
  onJobs('pause', 'jobs pause {app}', 'JobPause'),
  onJobs('resume', 'jobs resume {app}', 'JobResume'),
  onJobs('remove', 'jobs rm {app} --yes', 'JobDelete'),
];
