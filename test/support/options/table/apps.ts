/** The operations on an app, its budgets and its calendars. */
import { mentions, no, type Operation, omits, type Rows, type Values } from '../row.js';
import type { Stage } from '../stage.js';
import { budget, waitingRun } from './hooks.js';
import { notInPython, rate } from './samples.js';

const limits: Rows = { concurrency: { value: 23 }, rate };
const expectedVersion = { value: 987_654, taskctl: 'ifVersion', refusal: /version 987654 was expected/ };
const versioned: Rows = { expectedVersion, version: { testedIn: 'roles/scheduler/versions' } };
const ofBudget = { before: budget, given: { budget: '{budget}' } };
const ofApp = { given: { app: '{app}' } };
const waits = no('it waits for the end of the wipe');
const wipeId = '00000000-0000-4000-8000-000000000000';
const wipeStep = { with: { waitMs: 0, id: wipeId }, library: waits, taskctl: waits, python: waits };
const forTheConsole = no('it serves the console');
const acme = { value: 'acme', python: 'for_' };

/** A budget with `per`, of which the values `acme` and `bolt` have limits of their own. */
async function plan({ client }: Stage, { app, fresh: budget = 'plan' }: Values): Promise<Values> {
  await client.budgets.put(app, budget, { per: 'tenant', concurrency: 2 });
  for (const value of ['acme', 'bolt']) await client.budgets.put(app, budget, { for: value, concurrency: 3 });
  return { budget };
}

export const appOperations: readonly Operation[] = [
  {
    id: 'wipeApp',
    awaits: 'WipeRequest',
    ...ofApp,
    library: ({ apps }, { app }) => apps.wipe(app),
    taskctl: 'apps wipe {app}',
    python: 'wipe {app}',
    rows: {
      app: { value: '{app}', at: 'WipeRequest.app' },
      waitMs: { value: 0, effect: mentions('"left":null'), ...wipeStep },
      id: { value: wipeId, effect: mentions(wipeId), ...wipeStep },
    },
  },
  {
    id: 'deleteApp',
    at: 'AppDelete',
    beforeEach: waitingRun,
    library: ({ apps }, options, { app }) => apps.remove(app, options),
    taskctl: 'apps rm {app} --yes',
    python: 'remove_app {app}',
    rows: { erase: { value: true }, force: { value: true }, withUndoIncomplete: { testedIn: 'e2e/not-undone' } },
  },
  {
    id: 'pauseApp',
    at: 'AppPause',
    library: ({ apps }, options, { app }) => apps.pause(app, options),
    taskctl: 'apps pause {app}',
    python: notInPython,
    rows: { processor: { value: 'mail' } },
  },
  {
    id: 'resumeApp',
    at: 'AppPause',
    beforeEach: ({ client }, { app }) => client.apps.pause(app, { processor: 'mail' }),
    library: ({ apps }, options, { app }) => apps.resume(app, options),
    taskctl: 'apps resume {app}',
    python: notInPython,
    rows: { processor: { value: 'mail' } },
  },
  {
    id: 'pauseWorker',
    at: 'WorkerPause',
    given: { workerId: 'web-1' },
    library: ({ apps }, { workerId }, { app }) => apps.pauseWorker(app, workerId),
    taskctl: 'apps workers {app} --pause {workerId}',
    python: notInPython,
    rows: { workerId: { value: 'web-2' } },
  },
  {
    id: 'resumeWorker',
    at: 'WorkerPause',
    beforeEach: ({ client }, { app }) => client.apps.pauseWorker(app, 'web-2'),
    given: { workerId: 'web-1' },
    library: ({ apps }, { workerId }, { app }) => apps.resumeWorker(app, workerId),
    taskctl: 'apps workers {app} --resume {workerId}',
    python: notInPython,
    rows: { workerId: { value: 'web-2' } },
  },
  {
    id: 'putLimits',
    at: 'AppLimits',
    echoesExcept: [],
    library: ({ apps }, options, { app }) => apps.setLimits(app, options),
    taskctl: 'apps limits {app}',
    python: notInPython,
    rows: { ...limits, ...versioned },
  },
  {
    id: 'putRetention',
    at: 'AppRetention.retention',
    echoesExcept: [],
    library: ({ apps }, options, { app }) => apps.setRetention(app, options),
    taskctl: 'apps retention {app} --yes',
    python: 'set_retention {app}',
    rows: { succeededMs: { value: 3_600_000 }, failedMs: { value: 7_200_000 }, ...versioned },
  },
  {
    id: 'getRetention',
    ...ofApp,
    before: ({ client }, { app }) => client.apps.setRetention(app, { failedMs: 7_200_000 }),
    library: ({ apps }, { app }) => apps.retention(app),
    taskctl: 'apps retention {app}',
    python: 'retention {app}',
    rows: { app: { value: '{app}', effect: ({ answer }) => /failed\D+7200/.test(answer) } },
  },
  {
    id: 'splitApp',
    at: 'SplitAppRequest',
    given: { groups: 1 },
    library: ({ apps }, { groups }, { app }) => apps.split(app, groups),
    taskctl: 'apps split {app}',
    python: notInPython,
    rows: { groups: { value: 2 } },
  },
  {
    id: 'deleteCalendar',
    beforeEach: ({ client }, { app }) => client.calendars.put(app, 'old', ['01-01']),
    before: async () => ({ calendar: 'old' }),
    library: ({ calendars }, options, { app, calendar }) => calendars.remove(app, calendar, options),
    taskctl: 'calendars rm {app} {calendar}',
    python: notInPython,
    rows: { expectedVersion },
  },
  {
    id: 'putCalendar',
    echoesExcept: [],
    before: async () => ({ calendar: 'holidays' }),
    given: { days: ['01-01'] },
    library: ({ calendars }, lists, { app, calendar }) => calendars.put(app, calendar, lists),
    taskctl: 'calendars put {app} {calendar} --file {file}',
    file: 'days',
    python: notInPython,
    rows: {
      ...versioned,
      days: { value: ['12-25', '2031-04-05'], at: 'CalendarPut.calendar.days', as: [1225, 20310405] },
      workdays: {
        value: ['2031-04-06'],
        at: 'CalendarPut.calendar.workdays',
        as: [20310406],
        taskctl: no('they are in the file'),
      },
    },
  },
  {
    id: 'putBudget',
    at: 'BudgetPut.limits',
    echoesExcept: [],
    before: budget,
    given: { concurrency: 1 },
    library: ({ budgets }, options, { app, budget }) => budgets.put(app, budget, options),
    taskctl: 'budgets put {app} {budget}',
    python: 'budgets.put {app} {budget}',
    rows: { ...limits, expectedVersion },
  },
  {
    id: 'putBudget',
    at: 'BudgetPut.limits',
    echoesExcept: [],
    beforeEach: async (_, { fresh }) => ({ budget: fresh }),
    given: { concurrency: 1 },
    library: ({ budgets }, options, { app, budget }) => budgets.put(app, budget, options),
    taskctl: 'budgets put {app} {budget}',
    python: 'budgets.put {app} {budget}',
    rows: { per: { value: 'tenant' } },
  },
  {
    id: 'putBudget',
    echoesExcept: [],
    async beforeEach({ client }, { app, fresh: budget }) {
      await client.budgets.put(app, budget, { per: 'tenant', concurrency: 2 });
      return { budget };
    },
    given: { concurrency: 1 },
    library: ({ budgets }, options, { app, budget }) => budgets.put(app, budget, options),
    taskctl: 'budgets put {app} {budget}',
    python: 'budgets.put {app} {budget}',
    rows: { for: { ...acme, at: 'BudgetPut.value' } },
  },
  {
    id: 'getBudget',
    before: plan,
    library: ({ budgets }, options, { app, budget }) => budgets.get(app, budget, options),
    taskctl: 'budgets get {app} {budget}',
    python: 'budgets.get {app} {budget}',
    rows: { for: { ...acme, effect: mentions('acme') } },
  },
  {
    id: 'listBudgetValues',
    before: plan,
    library: ({ budgets }, options, { app, budget }) => budgets.values(app, budget, options),
    taskctl: 'budgets values {app} {budget}',
    python: no('it iterates over all pages'),
    rows: { after: { value: 'acme', effect: omits('acme') }, limit: { value: 1, effect: omits('bolt') } },
  },
  {
    id: 'listBudgetValues',
    before: plan,
    given: { budget: '{budget}' },
    library: ({ budgets }, { budget, ...options }, { app }) => budgets.values(app, budget, options),
    taskctl: 'budgets values {app} {budget}',
    python: 'budgets.values {app} {budget}',
    rows: { budget: { value: '{budget}', effect: mentions('bolt') }, waiting: { value: true, effect: omits('bolt') } },
  },
  {
    id: 'deleteBudget',
    beforeEach: plan,
    library: ({ budgets }, options, { app, budget }) => budgets.remove(app, budget, options),
    taskctl: 'budgets rm {app} {budget}',
    python: 'budgets.remove {app} {budget}',
    rows: { for: { ...acme, at: 'BudgetPut.value' }, expectedVersion },
  },
  {
    id: 'getBudget',
    ...ofBudget,
    library: ({ budgets }, { budget }, { app }) => budgets.get(app, budget),
    taskctl: 'budgets get {app} {budget}',
    python: 'budgets.get {app} {budget}',
    rows: { budget: { value: '{budget}', effect: mentions('tokens') } },
  },
  {
    id: 'listBudgets',
    ...ofApp,
    before: budget,
    library: ({ budgets }, { app }) => budgets.list(app),
    taskctl: 'budgets ls {app}',
    python: 'budgets.list {app}',
    rows: { app: { value: '{app}', effect: mentions('tokens') } },
  },
  {
    id: 'deleteBudget',
    ...ofBudget,
    library: ({ budgets }, { budget }, { app }) => budgets.remove(app, budget),
    taskctl: 'budgets rm {app} {budget}',
    python: 'budgets.remove {app} {budget}',
    rows: { budget: { value: '{budget}', at: 'BudgetPut.remove', as: true } },
  },
  {
    id: 'appEvents',
    library: ({ apps }, options, { app }) => apps.events(app, options).cursor(),
    taskctl: 'apps events {app}',
    python: notInPython,
    rows: { after: { value: 'nonsense', refusal: /nonsense.*not a cursor/ } },
  },
  {
    id: 'followApp',
    library: forTheConsole,
    taskctl: forTheConsole,
    python: forTheConsole,
    rows: { app: { testedIn: 'admin/http/events' } },
  },
];
