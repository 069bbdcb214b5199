/** The operations of HTTP workers. */
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { except, mentions, no, type Operation, type Row, sends, type Values, within } from '../row.js';
import type { Stage } from '../stage.js';
import { budget, takenRun } from './hooks.js';
import { ahead, payload, restOfADay, traceparent } from './samples.js';
import { inTasks, origins, runSettings } from './settings.js';

const onlyHttp = {
  library: no('its workers speak the binary protocol'),
  taskctl: no('it is no worker'),
  python: no('its worker sends these by itself; see test_worker_options.py'),
};

async function runWithBudget(stage: Stage, variables: Values): Promise<Values> {
  await budget(stage, variables);
  return takenRun(stage, variables, { uses: { tokens: 1 } });
}

/** For operations that end the attempt, or hold the app's runs back. */
const ownRun = {
  ...onlyHttp,
  beforeEach: async (stage: Stage, { fresh }: Values) => runWithBudget(stage, { app: fresh }),
};
const lease = { leaseToken: '{leaseToken}' };
const leaseToken: Row = { value: 987_654, refusal: /lease token 987654/ };

const step = {
  ...onlyHttp,
  at: 'StoreStepsRequest.leases.steps',
  before: runWithBudget,
  given: { ...lease, name: '{fresh}' },
};
const accepted = { testedIn: 'admin/http/worker-accepted' };
const stepRows = { leaseToken, name: { value: 'charge' }, traceparent, inOrder: { value: true }, accepted };
const inPayments = { testedIn: 'admin/http/worker-payments' };
const inStories = { testedIn: 'stories/python' };
const inConversations = { testedIn: 'admin/http/worker-conversations' };
const unnamedRows = { leaseToken: inStories, traceparent: inStories, inOrder: inStories, accepted: inStories };
const inRequests = { testedIn: 'admin/http/worker-requests' };
const inServices = { testedIn: 'admin/http/worker-services' };

const inPaging = { testedIn: 'admin/paging' };
const inCopies = { testedIn: 'admin/http/open-runs' };
const copyRows = { entries: inCopies, idempotencyBase: inCopies, trail: inCopies };
const cancellable = { value: false, at: 'isUncancellable', as: true };
const catchUp = { value: true, at: 'isCatchUp' };
const inUndo = { testedIn: 'admin/http/worker-undo' };
const inMailbox = { testedIn: 'admin/http/worker-mailbox' };

const line = { text: { value: 'halfway' }, progress: { value: 0.5 } };
const output = {
  ...within('values.0', {
    value: payload,
    step: { value: 'draft' },
    isBesideStep: { value: true },
    isNew: { value: true },
  }),
  index: { value: 1, at: 'StoreOutputRequest.leases.from' },
};

const failed = { with: { error: 'failed' } };
const errorFields: Row = { value: { message: 'no', status: 402 }, ...failed, at: 'errorCopy', as: /"status":402/ };
const throttled = { with: { throttle: true } };
const report: Record<string, Row> = {
  result: payload,
  error: { value: 'declined' },
  errorFields,
  traceparent: { ...traceparent, ...failed },
  final: { value: true, ...failed, at: 'nonRetryable' },
  retryAfterMs: { value: 3_600_500, ...failed },
  throttle: { value: true, as: '' },
  budget: { value: 'tokens', ...throttled, at: 'throttle' },
};

export const workerOperations: readonly Operation[] = [
  {
    id: 'openWorker',
    at: 'AttachRequest',
    ...onlyHttp,
    given: { processors: ['p'] },
    rows: {
      processors: { value: ['mail', 'print'] },
      slots: { value: 7 },
      batches: { value: { p: { size: 5, waitMs: 60 } }, as: [{ processor: 'p', size: 5, waitMs: 60 }] },
      defaults: {
        value: { p: { attemptsMax: 2, delaysMs: [70], timeoutMs: 800 } },
        at: 'tasks.timeoutMs',
        as: 800,
      },
      tasks: inTasks,
      jobSet: inTasks,
      jobs: inTasks,
      name: { value: 'laptop', at: 'workerId', as: /^laptop-/ },
      tags: { value: ['gpu', 'ssd'] },
      zone: { value: 'north' },
      weight: { value: 9 },
      steps: { value: true, at: 'takesSteps' },
      announcesSteps: { value: true, refusal: /only for workers with steps/ },
      loadsValues: { value: true, refusal: /only for workers with steps/ },
      undoesSteps: { value: true, refusal: /only for workers that announce their steps/ },
      checksSteps: { value: true, refusal: /only for workers that announce their steps/ },
      prefetch: { value: 11, at: 'capacity', as: 12 },
      resumable: { value: true, at: 'generation', as: /^[1-9]/ },
      resumes: { testedIn: 'admin/http/resumable-workers' },
      silentMsMax: { value: 456_000, effect: mentions('456000') },
    },
  },
  {
    id: 'takeRuns',
    ...onlyHttp,
    rows: { running: { testedIn: 'admin/http/workers' }, waitMs: { testedIn: 'admin/http/workers' } },
  },
  { id: 'prepareRuns', ...onlyHttp, rows: { answers: inTasks, waitMs: inTasks } },
  // This comes before the reports, whose errors are logged too, but later.
  {
    id: 'logRun',
    at: 'StoreRunLogsRequest.parts.lines',
    awaits: 'StoreRunLogsRequest',
    ...ownRun,
    given: { ...lease, text: 'line' },
    rows: { leaseToken, ...line },
  },
  {
    id: 'updateRuns',
    at: 'StoreRunLogsRequest.parts.lines',
    awaits: 'StoreRunLogsRequest',
    ...ownRun,
    given: { 'logs.0.leaseToken': '{leaseToken}', 'logs.0.text': 'line' },
    rows: { 'logs.0.leaseToken': inServices, ...within('logs.0', line) },
  },
  {
    id: 'reportRun',
    at: 'Reports.reports',
    ...ownRun,
    given: lease,
    rows: {
      leaseToken,
      ...report,
      trail: inStories,
      failedStep: inStories,
      restart: inMailbox,
      arguments: inMailbox,
      unreadWaits: inMailbox,
      refusesArguments: inTasks,
      refusedStep: inUndo,
      accepted,
    },
  },
  {
    id: 'exchangeRuns',
    at: 'Reports.reports',
    awaits: 'Reports',
    ...ownRun,
    given: { waitMs: 0, 'reports.0.leaseToken': '{leaseToken}' },
    rows: {
      ...within('reports.0', { leaseToken: { value: '{leaseToken}', at: 'token' }, ...report }),
      'reports.0.trail': inStories,
      'reports.0.failedStep': inStories,
      'reports.0.restart': inMailbox,
      'reports.0.arguments': inMailbox,
      'reports.0.unreadWaits': inMailbox,
      'reports.0.refusesArguments': inTasks,
      'reports.0.refusedStep': inUndo,
      'reports.0.accepted': accepted,
      givenUp: {
        value: ['{leaseToken}'],
        with: { 'reports.0.leaseToken': undefined, givenUp: ['{leaseToken}'] },
        at: 'outcome',
        as: taskd.Outcome.OUTCOME_ABANDONED,
      },
      ahead: { testedIn: 'admin/http/routes' },
      waitMs: { testedIn: 'admin/http/resumable-workers' },
    },
  },
  {
    id: 'exchangeRuns',
    awaits: 'ReturnedLeases',
    ...ownRun,
    given: { waitMs: 0, returned: ['{leaseToken}'] },
    rows: { returned: { value: ['{leaseToken}'], at: 'ReturnedLeases.tokens' } },
  },
  {
    id: 'exchangeRuns',
    awaits: 'Draining',
    ...ownRun,
    given: { waitMs: 0, drain: true },
    rows: { drain: { value: true, effect: sends('Draining') } },
  },
  {
    id: 'emitOutput',
    at: 'StoreOutputRequest.leases.values',
    ...onlyHttp,
    before: takenRun,
    given: { ...lease, index: 0, 'values.0.value': 1 },
    rows: { leaseToken, ...output },
  },
  {
    id: 'updateRuns',
    at: 'StoreOutputRequest.leases.values',
    ...onlyHttp,
    before: takenRun,
    given: { 'output.0.leaseToken': '{leaseToken}', 'output.0.index': 0, 'output.0.values.0.value': 1 },
    rows: { 'output.0.leaseToken': inServices, ...within('output.0', output) },
  },
  {
    id: 'storeDefaults',
    at: 'StoreStepsRequest.leases',
    ...ownRun,
    given: { ...lease, defaults: '[]' },
    rows: { leaseToken, defaults: { testedIn: 'worker/stored-defaults.long' } },
  },
  {
    id: 'throttleRuns',
    at: 'StoreStepsRequest.throttles',
    ...ownRun,
    given: lease,
    rows: { leaseToken, budget: { value: 'tokens' }, retryAfterMs: restOfADay('StoreStepsRequest.throttles.delayMs') },
  },
  {
    id: 'suspendRun',
    at: 'Reports.reports',
    ...ownRun,
    given: { ...lease, throttle: true },
    rows: {
      leaseToken,
      knownEntries: { testedIn: 'admin/http/http-steps' },
      accepted,
      mismatch: inStories,
      widen: inStories,
      throttle: { value: true, as: '' },
      budget: { value: 'tokens', at: 'throttle' },
      retryAfterMs: { value: 3_600_500 },
      error: { value: 'too many calls' },
    },
  },
  {
    id: 'announceStep',
    ...step,
    rows: {
      leaseToken,
      name: { testedIn: 'admin/http/http-execution' },
      uses: inPayments,
      enclosing: inPayments,
      hasUndo: inUndo,
      cancellable: inUndo,
      accepted,
    },
  },
  { id: 'endTry', ...step, rows: { leaseToken, name: inUndo, isUnknown: inUndo, isLate: inUndo, endsLateTry: inUndo } },
  {
    id: 'changePayment',
    ...step,
    given: { ...lease, used: { tokens: 1 } },
    rows: { leaseToken, name: inPayments, used: inPayments, ends: inPayments },
  },
  {
    id: 'storeStep',
    ...step,
    rows: {
      ...stepRows,
      result: { ...payload, at: 'value' },
      error: { value: 'declined' },
      errorFields,
      retryAfterMs: { value: 3_600_500, ...failed, at: 'delayMs', isAlone: true },
      afterEntries: { value: 7, ...failed },
      isUnknown: inUndo,
      isLate: inUndo,
      cancellable,
      catchUp,
    },
  },
  {
    id: 'openSleep',
    ...step,
    given: { ...step.given, delayMs: 3_600_000 },
    rows: {
      ...stepRows,
      cancellable,
      catchUp,
      delayMs: { value: 7_200_500 },
      until: { value: ahead, with: { delayMs: undefined, until: ahead } },
    },
  },
  {
    id: 'openWait',
    ...step,
    rows: {
      ...stepRows,
      number: { value: 2, with: { name: 'charge' }, refusal: /wait 1 for the signal|is still open/ },
      timeoutMs: { value: 7_200_500, at: 'delayMs' },
      cancellable,
      catchUp,
      names: inMailbox,
      until: inMailbox,
      about: inStories,
      beforeEntry: inConversations,
    },
  },
  {
    id: 'openWaits',
    ...step,
    given: { ...lease, 'waits.0.name': '{fresh}' },
    rows: { ...except(stepRows, 'name'), waits: inMailbox, sleeps: inMailbox },
  },
  {
    id: 'storeStatus',
    at: step.at,
    ...ownRun,
    given: { ...lease, number: 1 },
    rows: { ...except(stepRows, 'name'), number: { value: 3, at: 'name', as: 'taskd.status #3' }, value: payload },
  },
  {
    id: 'storeReply',
    ...step,
    given: { ...lease, wait: 'paid' },
    rows: {
      leaseToken: inMailbox,
      traceparent: inMailbox,
      inOrder: inMailbox,
      wait: inMailbox,
      value: inMailbox,
      error: inStories,
      errorFields: inStories,
      accepted,
    },
  },
  {
    id: 'storeTime',
    ...step,
    given: { ...lease, number: 1 },
    rows: { ...unnamedRows, number: inStories, afterStep: inStories, catchUp: inStories },
  },
  {
    id: 'cancelStep',
    ...step,
    given: { ...lease, kind: 'step', name: 'charge' },
    rows: {
      ...unnamedRows,
      ...{ kind: inConversations, name: inConversations, names: inStories, number: inStories, about: inStories },
      ...{ isUnknown: inStories, isLate: inStories, catchUp: inStories },
    },
  },
  {
    id: 'refuseSignal',
    ...step,
    given: { ...lease, wait: 'paid', error: 'no', trail: [] },
    rows: { leaseToken: inConversations, wait: inConversations, error: inConversations, trail: inStories },
  },
  {
    id: 'openCall',
    ...step,
    at: `${step.at}.child`,
    given: { ...step.given, 'run.processor': 'child' },
    rows: {
      ...stepRows,
      name: { value: 'charge', at: `${step.at}.name` },
      inOrder: { value: true, at: `${step.at}.inOrder` },
      cancellable: { value: false, at: `${step.at}.isUncancellable`, as: true },
      hasUndo: inUndo,
      keep: { value: true, at: `${step.at}.keepsWork` },
      catchUp: { ...catchUp, at: `${step.at}.isCatchUp` },
      ...within('run', { ...except(runSettings, 'idempotencyKey', 'idempotencyMs'), ...origins }),
      'run.app': { value: '{app}', at: `${step.at}.app` },
    },
  },
  {
    id: 'checkPatch',
    ...step,
    given: { ...step.given, reached: [] },
    rows: {
      leaseToken,
      name: { value: 'new-tax', as: /new-tax/ },
      reached: { testedIn: 'admin/http/worker-steps' },
      trail: inStories,
      accepted,
    },
  },
  {
    id: 'checkSteps',
    ...step,
    given: { ...lease, trail: [] },
    rows: { leaseToken, trail: inStories, catchUp: inStories, removed: inStories },
  },
  {
    id: 'loadStepValues',
    ...step,
    given: { ...lease, names: ['a'] },
    rows: { leaseToken, names: { testedIn: 'admin/http/worker-values' } },
  },
  { id: 'listOpenRuns', ...onlyHttp, rows: { after: inPaging, limit: inPaging } },
  { id: 'checkCopy', ...onlyHttp, rows: { ...copyRows, catchUp: inCopies, removed: inCopies } },
  {
    id: 'checkFailureOfCopy',
    ...onlyHttp,
    rows: { ...copyRows, error: inCopies, failedStep: inCopies, removed: inCopies },
  },
  { id: 'checkPatchOfCopy', ...onlyHttp, rows: { ...copyRows, name: inCopies } },
  {
    id: 'awaitStepChanges',
    ...step,
    given: { ...lease, knownEntries: 0 },
    rows: {
      leaseToken,
      knownEntries: { testedIn: 'admin/http/http-steps' },
      lingers: inRequests,
      mayBeAtWork: inRequests,
    },
  },
  { id: 'sendRequests', ...step, given: {}, rows: { requests: inRequests } },
  {
    id: 'setAwaitedRuns',
    ...step,
    given: { ...lease, runs: ['0:1'] },
    rows: {
      leaseToken,
      runs: { testedIn: 'e2e/python' },
      steps: { testedIn: 'e2e/python' },
      timedRuns: { testedIn: 'e2e/python' },
    },
  },
  {
    id: 'wakeRun',
    ...step,
    given: { ...lease, busyMs: 1 },
    rows: { leaseToken, busyMs: inStories, warning: { testedIn: 'e2e/python' } },
  },
];
