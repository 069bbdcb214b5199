/** The operations that submit runs, or work on one run. */
import { outcomesOf } from '../../../../src/client/jobs/submit-outcomes.js';
import { except, mentions, no, type Operation, omits, type Row, type Rows, within } from '../row.js';
import { budget, deadRun, succeededRun, waitingRun } from './hooks.js';
import { args, labels, notInPython, pagesItself, payload, traceparent } from './samples.js';
import { origins, runSettings } from './settings.js';

const debounced = { with: { 'debounce.key': 'k', 'debounce.delayMs': 60_000 } };
const submission: Record<string, Row> = {
  ...runSettings,
  'debounce.key': { value: 'burst', at: 'debounce.key', ...debounced },
  'debounce.delayMs': { value: 70_000, at: 'debounce.delayMs', ...debounced },
  'debounce.maxDelayMs': { value: 80_000, at: 'debounce.maxDelayMs', ...debounced },
};

const ofSubmit = { ...origins, argumentsChecksum: { testedIn: 'admin/http/cancelled-keys' } };
const inOutbox = { testedIn: 'admin/http/outbox' };
const onlyRelays = {
  library: no('its relay speaks the binary protocol'),
  taskctl: no('it is no relay'),
  python: no('its relay sends these by itself'),
};

const signal: Record<string, Row> = {
  name: { value: 'paid', at: 'RunSignal.name' },
  value: { ...payload, at: 'RunSignal.value' },
  about: { value: 'call-7', at: 'RunSignal.about' },
  idempotencyKey: { value: 'once', at: 'RunSignal.idempotencyKey', taskctl: 'signalKey' },
  traceparent: { ...traceparent, at: 'RunSignal.traceparent' },
};

const start = within(
  'submit',
  { ...runSettings, ...ofSubmit },
  {
    taskctl: no('it submits only a processor with its arguments and labels'),
  },
);
const signalByKey = {
  at: 'RunSignal.start',
  before: budget,
  beforeEach: async (_, { app, fresh }) => ({ key: fresh, runKey: { RunKey: [app, fresh] } }),
  given: { name: 's', value: 1, 'submit.processor': 'p' },
  rows: {
    ...signal,
    ...start,
    'submit.processor': { value: 'other', taskctl: 'submit' },
    'submit.arguments': args,
    'submit.labels': runSettings['labels']!,
    'submit.idempotencyKey': { value: 'another', refusal: /idempotencyKey/, taskctl: no('it has one key') },
  },
} satisfies Partial<Operation>;
const messageRows = { ...signalByKey.rows, byHand: { value: true, at: 'Record.headers.name', as: /author/ } };
const replyWait = { waitMs: { testedIn: 'admin/http/description' } };
const onlyHttp = (library: string) => ({
  library: no(library),
  taskctl: no('it only sends plain signals'),
  python: no('it only sends plain signals'),
});

const byId = { given: { id: '{id}' }, rows: { id: { value: '{id}', at: 'run', as: '{offset}' } } };
const afterCursor: Row = { value: '{cursor}', effect: omits('value-1') };
const watchRows: Rows = {
  from: { value: 'latest', isAlone: true, python: 'from_', effect: omits('value-1') },
  children: { value: true, isAlone: true, effect: ({ answer }) => /run_?[iI]d\W+\d+:\d/.test(answer) },
};
const onlyForStreams = no('only a browser sends this header');

export const runOperations: readonly Operation[] = [
  {
    id: 'submitRun',
    at: 'RunSubmit',
    before: budget,
    given: { processor: 'p' },
    library: ({ runs }, options, { app }) => runs.submit(app, options),
    taskctl: 'runs submit {app} {processor}',
    python: 'submit {app}',
    rows: {
      ...ofSubmit,
      ...submission,
      traceparent,
      typesFrom: { testedIn: 'admin/http/kept-types' },
      describe: { testedIn: 'admin/http/description' },
      byHand: {
        value: true,
        at: 'Record.headers.name',
        as: /author/,
        taskctl: no('it always sets this'),
        python: notInPython,
      },
    },
  },
  {
    id: 'checkRun',
    library: no('its submit checks before it sends'),
    taskctl: no('its submit checks before it sends'),
    python: no("only Django's backend calls it"),
    rows: { run: { testedIn: 'admin/http/description' } },
  },
  {
    id: 'waitForRuns',
    library: no('all its waits share one call already'),
    taskctl: no('it waits for one run'),
    python: no('AsyncClient calls it for results'),
    rows: { runs: { testedIn: 'admin/http/description' }, waitMs: { testedIn: 'admin/http/description' } },
  },
  {
    id: 'submitRuns',
    at: 'RunSubmit',
    before: budget,
    given: { 'runs.0.processor': 'p' },
    library: ({ runs }, options, { app }) => outcomesOf(runs.submitMany(app, options.runs)),
    taskctl: 'runs submit-many {app} {file}',
    file: 'runs',
    isRefused: mentions('"code":'),
    python: 'submit_many {app}',
    rows: {
      ...within('runs.0', { ...submission, ...ofSubmit }),
      traceparent: { ...traceparent, library: 'runs.0.traceparent' },
    },
  },
  { id: 'submitOutboxRows', ...onlyRelays, rows: { position: inOutbox, rows: inOutbox } },
  { id: 'releaseOutboxRows', ...onlyRelays, rows: { keys: inOutbox } },
  {
    id: 'submitMap',
    at: 'RunSubmit',
    before: budget,
    given: { processor: 'p', items: [1] },
    library: ({ runs }, options, { app }) => runs.map(app, options),
    taskctl: 'runs map {app} {processor} --items {file}',
    file: 'items',
    python: no('it has no maps'),
    rows: {
      ...origins,
      ...except(runSettings, 'parts', 'broadcast', 'runAt', 'delayMs', 'overlap', 'ordered'),
      summary: { value: 'sum', at: 'policy.summary' },
      allowFailures: { value: true, at: 'policy.allowFailures', with: { summary: 'sum' } },
      arguments: { ...args, with: { summary: 'sum' } },
      items: { value: [1, 234], at: 'arguments', as: '234' },
      ordered: { value: true, with: { key: 'k' }, refusal: /ordered/ },
      traceparent,
    },
  },
  {
    id: 'signalRun',
    before: waitingRun,
    given: { name: 's', value: 1 },
    library: ({ runs }, { name, value, ...options }, { id }) => runs.signal(id, name, value, options),
    taskctl: 'runs signal {id} {name} {value}',
    python: 'signal {id}',
    rows: { ...signal, submit: { value: { processor: 'p' }, taskctl: ['--submit', 'p'], refusal: /submit/ } },
  },
  {
    id: 'signalRunWithKey',
    ...signalByKey,
    library: ({ runs }, { name, value, ...options }, { app, key }) =>
      runs.signal({ app, idempotencyKey: key }, name, value, options),
    taskctl: 'runs signal --app {app} --idempotency-key {key} {name} {value}',
    python: 'signal {runKey}',
  },
  { id: 'sendMessage', ...signalByKey, ...onlyHttp('it takes the settings from a task'), rows: messageRows },
  {
    id: 'askRun',
    before: waitingRun,
    given: { name: 's', value: 1 },
    ...onlyHttp('its ask needs a flow that replies'),
    rows: { ...signal, ...replyWait, submit: { value: { processor: 'p' }, refusal: /submit/ } },
  },
  {
    id: 'askRunWithKey',
    ...signalByKey,
    ...onlyHttp('its ask needs a flow that replies'),
    rows: { ...messageRows, ...replyWait },
  },
  { id: 'getReply', ...onlyHttp('its ask waits by itself'), rows: replyWait },
  {
    id: 'getRun',
    before: succeededRun,
    ...byId,
    library: ({ runs }, { id }) => runs.result(id),
    taskctl: no('it waits only in a submit or a watch'),
    python: 'result {id}',
    rows: {
      id: { value: '{id}', effect: mentions('done') },
      waitMs: { testedIn: 'admin/http/description' },
      truncate: { testedIn: 'admin/http/payloads' },
    },
  },
  {
    id: 'getRun',
    at: 'GetRunRequest',
    before: waitingRun,
    ...byId,
    library: ({ runs }, { id }) => runs.get(id),
    taskctl: 'runs get {id}',
    python: 'get {id}',
  },
  {
    id: 'cancelRun',
    at: 'RunCancel',
    beforeEach: waitingRun,
    ...byId,
    rows: { ...byId.rows, force: { value: true }, freeKey: { value: true } },
    library: ({ runs }, { id, ...options }) => runs.cancel(id, options),
    taskctl: 'runs cancel {id}',
    python: 'cancel {id}',
  },
  {
    id: 'eraseRun',
    before: waitingRun,
    ...byId,
    library: ({ runs }, { id, ...options }) => runs.erase(id, options),
    taskctl: 'runs erase {id} --yes',
    python: 'erase {id}',
    rows: {
      id: { value: '{id}', at: 'RunErase.runs', as: ['{offset}'] },
      force: { value: true, at: 'RunErase.force' },
      withUndoIncomplete: { testedIn: 'e2e/not-undone' },
    },
  },
  {
    id: 'replayRun',
    at: 'RunReplay',
    beforeEach: deadRun,
    library: ({ dead }, options, { id }) => dead.replay(id, options),
    taskctl: 'dlq replay {id}',
    python: 'replay {id}',
    rows: {
      fromStep: { value: 'ship', as: /^[1-9]/ },
      allowFailures: { value: true, isAlone: true, refusal: /allowFailures is for a parent/ },
      arguments: args,
      labels,
      traceparent,
    },
  },
  {
    id: 'replayRuns',
    at: 'RunReplay',
    beforeEach: deadRun,
    library: no('it has bulk.runs'),
    taskctl: no('see changeRuns'),
    python: no('it has bulk_runs'),
    rows: { traceparent },
  },
  {
    id: 'listParts',
    at: 'ListPartsRequest',
    before: ({ client }, { app }) => client.runs.submit(app, { processor: 'p', parts: 3 }),
    library: ({ runs }, options, { id }) => runs.parts(id, options),
    taskctl: 'runs parts {id}',
    python: no('it has no maps'),
    rows: {
      from: { value: 2 },
      limit: { value: 2, effect: ({ answer }) => answer.match(/index/g)?.length === 2, library: pagesItself },
    },
  },
  {
    id: 'listSteps',
    before: succeededRun,
    library: pagesItself,
    taskctl: pagesItself,
    python: notInPython,
    rows: { from: { value: 1, effect: omits('pack') }, limit: { value: 1, effect: omits('ship') } },
  },
  {
    id: 'getRunLogs',
    at: 'ReadRunLogsRequest',
    before: succeededRun,
    library: ({ runs }, options, { id }) => runs.logPage(id, options),
    taskctl: pagesItself,
    python: pagesItself,
    rows: { after: { value: '1', as: 1 }, waitMs: { value: 30_000, as: /^[1-9]/ } },
  },
  {
    id: 'getRunOutput',
    before: succeededRun,
    library: pagesItself,
    taskctl: pagesItself,
    python: pagesItself,
    rows: {
      ...watchRows,
      after: afterCursor,
      waitMs: { value: 30_000, at: 'PollWaitsRequest.added.output.wait', as: true },
    },
  },
  {
    id: 'watchRun',
    before: succeededRun,
    library: ({ runs }, options, { id }) => runs.watch(id, options),
    taskctl: 'runs watch {id}',
    python: 'watch {id}',
    rows: {
      ...watchRows,
      after: afterCursor,
      'last-event-id': { ...afterCursor, library: onlyForStreams, taskctl: onlyForStreams, python: onlyForStreams },
    },
  },
];
