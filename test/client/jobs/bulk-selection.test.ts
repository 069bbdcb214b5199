import {
  type ApplyOptions,
  ErrorCode,
  type Run,
  type RunAction,
  type RunSelector,
} from '../../../src/client/client.js';
import { Bulk } from '../../../src/client/jobs/bulk.js';
import { type RunState, runStates } from '../../../src/model/run.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { ManualClock } from '../../support/manual-clock.js';
import t from '../../support/tap.js';
import { refusal } from './scripted-client.js';

interface Rig {
  readonly bulk: Bulk;
  readonly clock: ManualClock;
  /** The changes that were made, each with its arguments. */
  readonly changes: unknown[][];
  readonly queries: object[];
}

/** `items` are the app's jobs, or its runs from the oldest on, whose ids count from 0. Each query returns them all. */
function rig(items: object[], errors: Record<string, Error> = {}): Rig {
  const clock = new ManualClock();
  const changes: unknown[][] = [];
  const queries: object[] = [];
  const change =
    (name: string) =>
    async (...args: unknown[]): Promise<void> => {
      changes.push([name, ...args]);
      const error = errors[String(args[0])];
      if (error !== undefined) throw error;
    };
  const find = (query: object): object[] => {
    queries.push(query);
    return items.map((run, i) => ({ id: String(i), state: 'DEAD', createdMs: 10 * i, endedMs: 0, ...run })).reverse();
  };
  const eraser = {
    erase: async (targets: () => Promise<Run[]>) => {
      changes.push((await targets()).map(({ id, state }) => `${id} ${state}`));
    },
    eraseRemovedJobs: change('eraseRemovedJobs'),
  };
  const jobs = {
    search: async () => items,
    pause: change('pause'),
    resume: change('resume'),
    remove: change('remove'),
  };
  const runs = {
    matching: (search: object) => [find(search)],
    unprepared: async () => new Map(),
    otherAppsWith: async () => [],
    cancelIn: (...args: unknown[]) => change('cancel')(...args).then(() => ({ state: 'CANCELLED' })),
    changeInPhase: (action: string, { id }: Run) => change(action)(id),
    erasing: async (use: (eraser: object) => unknown) => {
      await use(eraser);
      return { undoIncomplete: [] };
    },
  };
  const dead = { replay: change('replay'), purge: change('purge') };
  return { bulk: new Bulk({ clock }, jobs as never, runs as never, dead as never), clock, changes, queries };
}

const labels = { team: 'web' };
const failure = '0000000000ab';

t.test('a pattern matches the whole name, and only * is special', async (t) => {
  const { bulk } = rig(['a', 'aa', 'a.b', 'abab', 'ba', 'A'].map((name) => ({ name })));
  const patterns = {
    a: 'a',
    'a*': 'a aa a.b abab',
    '*a': 'a aa ba',
    'a*a': 'aa',
    '*.*': 'a.b',
    '*b*b': 'abab',
    'a*a*': 'aa abab',
    '*a*b*': 'a.b abab',
    '*a*a*': 'aa abab',
  };
  for (const [name, ids] of Object.entries(patterns))
    t.equal((await bulk.jobs('shop', 'remove', { name })).ids.join(' '), ids, name);
});

t.test('an action selects only the jobs that it would change', async (t) => {
  for (const [action, ...names] of [
    ['pause', 'on'],
    ['resume', 'off'],
    ['remove', 'off', 'on'],
  ] as const) {
    const { bulk, changes } = rig(['off', 'on'].map((name) => ({ name, paused: name === 'off' })));
    await (await bulk.jobs('shop', action)).apply();
    t.same(
      changes,
      names.map((name) => [action, 'shop', name, ...(action === 'remove' ? [{ expectedVersion: undefined }] : [])]),
    );
  }
});

t.test(
  'erased runs and later deaths are left out, and a part is left to its parent in a cancel or replay',
  async (t) => {
    const { bulk } = rig([
      { endedMs: 50 },
      { endedMs: 70, part: { parent: '0' } },
      { endedMs: 60, caller: '0' },
      { endedMs: 99, isErased: true },
    ]);
    const rows: [RunAction, RunSelector, ids: string][] = [
      ['purge', {}, '012'],
      ['replay', {}, '02'],
      ['cancel', {}, '02'],
      ['purge', { diedUntilMs: 70 }, '02'],
    ];
    for (const [action, selector, ids] of rows) {
      t.match(await bulk.runs('shop', action, selector), { ids: [...ids] }, JSON.stringify([action, selector]));
    }
  },
);

t.test('each action asks for the states to which it applies', async (t) => {
  const numbers = (...names: RunState[]): number[] => names.map((name) => taskd.RunState[name]);
  const dead = { states: numbers('DEAD', 'TIMED_OUT'), onlyDeadLetters: true };
  const unfinished = { states: numbers('SCHEDULED', 'READY', 'RUNNING', 'RETRY_WAIT'), onlyDeadLetters: false };
  const rows: [RunAction, RunSelector, object][] = [
    ['cancel', { job: 'j' }, { ...unfinished, app: 'shop', job: 'j' }],
    ['replay', { failure, labels, job: 'j' }, { ...dead, failure: 0xab, job: 'j' }],
    ['purge', {}, dead],
    ['erase', { failure }, { ...dead, failure: 0xab }],
    ['erase', { states: ['DEAD'] }, { states: numbers('DEAD'), onlyDeadLetters: false }],
    ['erase', { sinceMs: 1 }, { sinceMs: 1, states: numbers(...runStates) }],
  ];
  for (const [action, selector, query] of rows) {
    const { bulk, queries } = rig([]);
    await bulk.runs('shop', action, selector);
    t.match(queries, [query], JSON.stringify([action, selector]));
  }
});

t.test('a selector that could match everything by accident is refused', async (t) => {
  const { bulk } = rig([]);
  for (const selector of [{}, { sinceMs: 0 }, { sinceMs: new Date(0) }, { states: runStates }, { diedUntilMs: 5 }]) {
    await t.rejects(bulk.runs('shop', 'erase', selector), { message: 'matches every run' });
  }
  for (const selector of [
    { failure: '' },
    { failure: undefined },
    { labels: {} },
    { states: [] },
    { states: ['DEAD', 'READY'] },
  ]) {
    await t.rejects(bulk.runs('shop', 'purge', selector as never), { code: ErrorCode.INVALID });
  }
  await t.rejects(bulk.jobs('shop', 'remove', { processor: '' }), { code: ErrorCode.INVALID });
});

t.test('apply traces replays, and erases removed jobs by name or labels', async (t) => {
  const erased = ['0 DEAD'];
  const rows: [RunAction, RunSelector, ...unknown[][]][] = [
    ['replay', {}, ['replay', '0', { traceparent: 'trace' }]],
    ['erase', { job: 'j', untilMs: 5 }, erased, ['eraseRemovedJobs', 'shop', { name: 'j', labels: [] }]],
    [
      'erase',
      { labels: { a: 'b' } },
      erased,
      ['eraseRemovedJobs', 'shop', { name: '', labels: [{ name: 'a', value: 'b' }] }],
    ],
    ['erase', { job: 'j', states: ['DEAD'] }, erased],
    ['erase', { untilMs: 5 }, erased],
  ];
  for (const [action, selector, ...expected] of rows) {
    const { bulk, changes } = rig([{}]);
    const selection = await bulk.runs('shop', action, selector);
    await selection.apply({ signal: { aborted: true } });
    await selection.apply({ traceparent: 'trace' });
    t.same(changes, expected, JSON.stringify([action, selector]));
  }
});

t.test('apply looks for the runs again, also for those that have become due', async (t) => {
  const rows: [selected: RunState[], qualifying: RunState[], change: string][] = [
    [['SCHEDULED'], ['SCHEDULED', 'READY'], 'cancel unstarted'],
    [['RUNNING', 'RETRY_WAIT'], ['RUNNING', 'RETRY_WAIT', 'READY'], 'cancel'],
    [['RUNNING'], ['RUNNING'], 'cancel'],
  ];
  for (const [states, qualifying, change] of rows) {
    const { bulk, changes, queries } = rig([{ state: states[0] }]);
    await (await bulk.runs('shop', 'cancel', { states })).apply();
    t.match(queries[1], { states: qualifying.map((name) => taskd.RunState[name]), sinceMs: 0, untilMs: 1 });
    t.same(changes, [[change, '0']]);
  }
});

t.test('an erasure looks up the current state of the runs that were unfinished', async (t) => {
  const runs = [{}, { state: 'READY' }, { state: 'READY' }];
  const { bulk, changes, queries } = rig(runs);
  const selection = await bulk.runs('shop', 'erase', { states: ['READY', 'DEAD'] });
  runs.splice(1, 2, { state: 'RUNNING' }, { id: 'not selected' } as never);
  await selection.apply();
  t.match(queries[1], { app: 'shop', sinceMs: 10, untilMs: 21 });
  t.same((queries[1] as { states: unknown }).states, []);
  t.same(changes, [['0 DEAD', '1 RUNNING', '2 CANCELLED']]);
});

t.test('apply works in steps of 200, or 1,000 for an erasure, at the given rate', async (t) => {
  const rows: [RunAction, runs: number, ApplyOptions, string[]][] = [
    ['purge', 201, {}, ['200 at 0', '201 at 0']],
    ['erase', 1_001, {}, ['1000 at 0', '1001 at 0']],
    ['purge', 401, { perSecond: 400 }, ['200 at 0', '400 at 500', '401 at 1000']],
    ['erase', 3, { perSecond: 2 }, ['2 at 0', '3 at 1000']],
  ];
  for (const [action, count, options, expected] of rows) {
    const { bulk, clock } = rig(Array<object>(count).fill({}));
    const steps: string[] = [];
    const selection = await bulk.runs('shop', action, { job: 'j' });
    void selection.apply({ ...options, onProgress: ({ done }) => steps.push(`${done} at ${clock.ms}`) });
    await clock.advance(5_000);
    t.same(steps, expected);
  }
});

t.test('apply skips what has changed, and stops at another error or at an abort during its wait', async (t) => {
  const errors = { 0: refusal(ErrorCode.CONFLICT), 2: refusal(ErrorCode.NOT_FOUND), 3: refusal(ErrorCode.FORBIDDEN) };
  const { bulk, clock } = rig(Array<object>(6).fill({}), errors);
  const { apply } = await bulk.runs('shop', 'purge');
  const steps: object[] = [];
  const failing = apply({ perSecond: 2, onProgress: (progress) => steps.push(progress) });
  await Promise.all([t.rejects(failing, { code: ErrorCode.FORBIDDEN }), clock.advance(5_000)]);
  t.same(
    steps,
    [1, 2].map((skipped) => ({ total: 6, done: 1, skipped })),
  );

  const signal = { aborted: false };
  clock.timer(500, () => (signal.aborted = true));
  const [stopped] = await Promise.all([apply({ perSecond: 2, signal }), clock.advance(5_000)]);
  t.same(stopped, steps[0]);
  await t.rejects(apply({ onProgress: () => Promise.reject(new Error('enough')) }), { message: 'enough' });
  await t.rejects(apply({ perSecond: 0 }), { code: ErrorCode.INVALID });
});
