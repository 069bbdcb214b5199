/** Changing the code while a run waits: docs/guide/replay.md. */
import type { Code, Effects, Operation, Story } from '../story.js';

const pause: Operation = { sleep: 'pause', hours: 2 };
const later: Operation = { sleep: 'later', hours: 4 };
const patch: Operation = { patched: 'fraud', new: [{ step: 'new check' }], old: [{ step: 'old check' }] };

const [price, pack] = [{ step: 'price' }, { step: 'pack' }] as const;
const survey = { step: 'survey' } as const;
const cancelHeld = { hour: 3, cancel: true, isHeld: true } as const;

/** The code before a pause changes, and the new code begins nothing. */
function held(change: string, before: Code, after: Code, did: NonNullable<Effects['did']>): Story {
  return {
    name: `${change} is held`,
    code: [...before, pause],
    events: [{ waitingAt: 'pause', deploy: [...after, pause, { step: 'ship' }] }, cancelHeld],
    expect: { state: 'CANCELLED', did },
  };
}

/** The option `removed` lists each of these. */
const skipped: Record<string, Operation> = {
  step: survey,
  call: { call: 'survey', child: [] },
  sleep: { sleep: 'grace', hours: 1 },
  wait: { waitFor: 'fax', hours: 1 },
  patch: { patched: 'tax' },
};

export const deploys: readonly Story[] = [
  {
    name: 'steps can be removed and reordered, and keep their old results',
    option: 'removed',
    code: [{ step: 'a' }, survey, { step: 'c' }, pause],
    events: [{ waitingAt: 'pause', deploy: [{ step: 'c', returns: 'new' }, { step: 'a' }, pause, { step: 'd' }] }],
    expect: { state: 'SUCCEEDED', did: ['a', 'survey', 'c', 'd'], got: { a: 'a', c: 'c' } },
  },
  ...Object.entries(skipped).flatMap(([kind, operation]): Story[] => {
    const code = [operation, price, later];
    const events = (deploy: Code) => [{ waitingAt: 'later', deploy }] as const;
    const state = 'SUCCEEDED';
    return [
      ...Object.entries({ 'goes on': [price, later, pack], returns: [price, later] }).map(
        ([how, deploy]): Story => ({
          name: `code that skips a stored ${kind} and ${how} is held`,
          code,
          events: [...events(deploy), { ...cancelHeld, hour: 8 }],
          expect: { state: 'CANCELLED' },
        }),
      ),
      {
        name: `code may skip a ${kind} that is listed as removed`,
        option: 'removed',
        code,
        events: events([price, later, pack]),
        expect: { state, result: 'pack' },
      },
    ];
  }),
  {
    name: 'a task with catchUp may skip anything',
    option: 'catchUp',
    code: [survey, patch, pause, later],
    events: [{ waitingAt: 'later', deploy: [later, pack] }],
    expect: { state: 'SUCCEEDED', result: 'pack' },
  },
  {
    name: 'a name with a star stands for the steps of a loop, but for no other',
    option: 'removed',
    code: [{ step: 'item 1' }, { step: 'item 2' }, pause, { step: 'items' }, later],
    events: [
      { waitingAt: 'pause', deploy: [pause, { step: 'items' }, later] },
      { waitingAt: 'later', deploy: [pause, later, pack] },
      { ...cancelHeld, hour: 7 },
    ],
    expect: { state: 'CANCELLED', did: ['item 1', 'item 2', 'items'] },
  },
  {
    name: 'older code does not pass over an approval',
    code: [price, { waitFor: 'approval' }, pack],
    events: [
      { waitingAt: 'approval', deploy: [price, pack] },
      { hour: 1, signal: 'approval', value: false },
      cancelHeld,
    ],
    expect: { state: 'CANCELLED', did: ['price'] },
  },
  {
    name: 'a wait that has taken a removed signal is opened again',
    option: 'removed',
    code: [{ oldest: 'one', among: ['mail', 'fax'] }, pause],
    events: [
      { hour: 1, signal: 'fax' },
      { waitingAt: 'pause', deploy: [{ waitFor: 'mail', catchUp: true }, pause] },
      { hour: 4, signal: 'mail' },
    ],
    expect: { state: 'SUCCEEDED', got: { mail: 'mail' } },
  },
  {
    name: 'a replay does not need the patch that only its failure has led to',
    code: [{ try: [{ step: 'ship', fails: 1, tries: 1 }], catch: [{ patched: 'fraud' }], rethrow: true }, pack],
    events: [{ hour: 1, replay: true }],
    expect: { state: 'SUCCEEDED', did: ['ship', 'ship', 'pack'] },
  },
  {
    name: 'an added now holds no run, and the stored times stay with their places',
    code: [price, pause, { now: 'woke' }, pack, later],
    events: [
      { waitingAt: 'later', deploy: [{ now: 'added' }, price, { now: 'too' }, pause, { now: 'woke' }, pack, later] },
    ],
    expect: { state: 'SUCCEEDED', did: ['price', 'pack'], got: { added: 6, too: 6, woke: 2 } },
  },
  {
    name: 'a time stays if the step before it and another time are removed',
    option: 'removed',
    code: [{ now: 'began' }, pause, survey, { now: 'woke' }, later],
    events: [{ waitingAt: 'later', deploy: [pause, { now: 'woke' }, later] }],
    expect: { state: 'SUCCEEDED', got: { woke: 2 } },
  },
  {
    name: 'an open wait takes a signal that the code has added',
    code: [{ waitFor: 'ok', hours: 5 }],
    events: [
      { waitingAt: 'ok', deploy: [{ oldest: 'answer', among: ['ok', 'approval'], hours: 9 }, { now: 'time' }, pause] },
      { hour: 1, signal: 'approval' },
    ],
    expect: { state: 'SUCCEEDED', got: { answer: 'approval: approval', time: 1 }, unreadSignals: 0 },
  },
  {
    name: 'a wait reads an added signal before a later one that has ended it',
    code: [{ waitFor: 'ask' }],
    events: [
      { hour: 1, signal: 'close' },
      { hour: 2, deploy: ['one', 'two'].map((oldest) => ({ oldest, among: ['ask', 'close'] })) },
      { hour: 3, signal: 'ask' },
    ],
    expect: { state: 'SUCCEEDED', got: { one: 'close: close', two: 'ask: ask' } },
  },
  {
    name: 'an added signal that has come in time wins against the time limit',
    code: [{ waitFor: 'ok', hours: 3 }],
    events: [
      { hour: 1, signal: 'approval' },
      { hour: 2, deploy: [{ oldest: 'answer', among: ['ok', 'approval'], hours: 3 }] },
    ],
    expect: { state: 'SUCCEEDED', got: { answer: 'approval: approval' } },
  },
  {
    name: 'a stored time limit never changes',
    code: [{ waitFor: 'ok', hours: 3 }],
    events: [
      { waitingAt: 'ok', deploy: [{ oldest: 'answer', among: ['ok', 'approval'], hours: 8 }, { now: 'time' }] },
      { hour: 1, signal: 'other' },
    ],
    expect: { state: 'SUCCEEDED', got: { answer: null, time: 3 } },
  },
  {
    name: 'an added time limit counts from the first execution that sees it',
    code: [{ waitFor: 'ok' }],
    events: [
      { waitingAt: 'ok', deploy: [{ waitFor: 'ok', hours: 3 }, { now: 'time' }] },
      { hour: 1, signal: 'other' },
    ],
    expect: { state: 'SUCCEEDED', got: { ok: null, time: 4 } },
  },
  {
    name: 'older code does not get the timeout of an added time limit',
    code: [{ waitFor: 'ok' }, pack],
    events: [
      { waitingAt: 'ok', deploy: [{ waitFor: 'ok', hours: 2 }] },
      { hour: 1, signal: 'other' },
      { hour: 2, deploy: [{ waitFor: 'ok' }, pack] },
      { ...cancelHeld, hour: 5 },
    ],
    expect: { state: 'CANCELLED', did: [] },
  },
  {
    name: 'code without a time limit does not get the timeout of a wait that began with one',
    code: [{ waitFor: 'ok', hours: 2 }],
    events: [{ waitingAt: 'ok', deploy: [{ waitFor: 'ok' }, pack] }, cancelHeld],
    expect: { state: 'CANCELLED', did: [] },
  },
  held('a renamed step', [price], [{ step: 'price v2' }], ['price']),
  held(
    'a renamed step in a branch',
    [{ all: [price, pack] }],
    [{ all: [[price], [{ step: 'pack v2' }]] }],
    [['price', 'pack']],
  ),
  held('a step before a stored one', [price], [{ step: 'audit' }, price], ['price']),
  held('a sleep before a stored step', [price], [later, price], ['price']),
  held('a call before a stored step', [price], [{ call: 'audit', child: [{ step: 'in child' }] }, price], ['price']),
  held(
    'a step in each turn of a loop',
    [price, pack],
    [{ step: 'log 1' }, price, { step: 'log 2' }, pack],
    ['price', 'pack'],
  ),
  held('the old branch of a true patch', [patch], [{ step: 'old check' }], ['new check']),
  {
    name: 'code that lacks a true patch and the step behind it is held, also after a wait',
    code: [{ patched: 'tax', new: [{ step: 'add tax' }] }, pause, { patched: 'tax', new: [{ step: 'pay tax' }] }, pack],
    events: [{ waitingAt: 'pause', deploy: [pause, pack] }, cancelHeld],
    expect: { state: 'CANCELLED', did: ['add tax'] },
  },
  ...Object.entries<Code>({
    'after its last wait': [price, pause],
    'before the wait': [price],
    'without any step': [],
    'with a restart': [price, pause, { restart: [] }],
  }).map(
    ([how, deploy]): Story => ({
      name: `code that lacks a true patch and the step behind it is held, although it only returns ${how}`,
      code: [price, patch, pause, pack],
      events: [{ waitingAt: 'pause', deploy }, cancelHeld],
      expect: { state: 'CANCELLED', did: ['price', 'new check'], restarts: 0 },
    }),
  ),
  {
    name: 'code that returns where the run waits behind a true patch is held',
    code: [price, { patched: 'grace', new: [pause, pack] }],
    events: [{ waitingAt: 'pause', deploy: [price] }, cancelHeld],
    expect: { state: 'CANCELLED', did: ['price'] },
  },
  {
    name: 'a run that is held at the return goes on when the patch is back',
    code: [patch, pause, pack],
    events: [
      { waitingAt: 'pause', deploy: [pause] },
      { hour: 3, deploy: [patch, pause, pack], isHeld: true },
    ],
    expect: { state: 'SUCCEEDED', did: ['new check', 'pack'] },
  },
  {
    name: 'code returns without its last steps, if they are removed',
    option: 'removed',
    code: [price, survey, { sleep: 'grace', hours: 1 }],
    events: [{ waitingAt: 'grace', deploy: [price] }],
    expect: { state: 'SUCCEEDED', did: ['price', 'survey'], result: 'price' },
  },
  {
    name: 'a false patch need not be listed as removed',
    code: [price, pause, later],
    events: [
      { waitingAt: 'pause', deploy: [{ patched: 'fraud' }, price, pause, later] },
      { waitingAt: 'later', deploy: [price, pause, later, pack] },
    ],
    expect: { state: 'SUCCEEDED', did: ['price', 'pack'] },
  },
  {
    name: 'a step that is moved before a stored one is held',
    code: [price, pause, pack],
    events: [{ waitingAt: 'pause', deploy: [pack, price, pause] }, cancelHeld],
    expect: { state: 'CANCELLED', did: ['price'] },
  },
  {
    name: 'a step that a rollback brings back is held',
    code: [pause, pack, later],
    events: [
      { waitingAt: 'later', deploy: [pause, price, pack, later] },
      { ...cancelHeld, hour: 7 },
    ],
    expect: { state: 'CANCELLED', did: ['pack'] },
  },
  {
    name: 'a step with catchUp runs although the run has passed its place',
    code: [price, pause],
    events: [{ waitingAt: 'pause', deploy: [{ step: 'audit', catchUp: true }, price, pause, pack] }],
    expect: { state: 'SUCCEEDED', did: ['price', 'audit', 'pack'] },
  },
  {
    name: 'a step with catchUp does not hide a renamed one',
    code: [price, pause],
    events: [
      { waitingAt: 'pause', deploy: [{ step: 'audit', catchUp: true }, { step: 'price v2' }, pause] },
      cancelHeld,
    ],
    expect: { state: 'CANCELLED', did: ['price', 'audit'] },
  },
  held('a step before a stored sleep', [price], [price, { step: 'audit' }], ['price']),
  {
    name: 'a step that has only failed tries can be renamed',
    code: [{ step: 'charge', tries: 2, fails: 1 }],
    events: [{ waitingAt: 'charge', deploy: [{ step: 'charge v2' }] }],
    expect: { state: 'SUCCEEDED', did: ['charge', 'charge v2'] },
  },
  {
    name: 'older code does not try a step again that newer code has renamed',
    code: [{ step: 'charge', tries: 2, fails: 1 }, pause],
    events: [
      { waitingAt: 'charge', deploy: [{ step: 'charge v2' }, pause] },
      { waitingAt: 'pause', deploy: [{ step: 'charge', tries: 2 }, pause] },
      { ...cancelHeld, hour: 4 },
    ],
    expect: { state: 'CANCELLED', did: ['charge', 'charge v2'] },
  },
  {
    name: 'older code does not try a step again before which newer code awaits an approval',
    code: [{ step: 'refund', tries: 2, fails: 1 }],
    events: [
      { waitingAt: 'refund', deploy: [{ waitFor: 'approval' }, { step: 'refund', tries: 2 }] },
      { waitingAt: 'approval', deploy: [{ step: 'refund', tries: 2 }] },
      { hour: 1, signal: 'approval', value: false },
      cancelHeld,
    ],
    expect: { state: 'CANCELLED', did: ['refund'] },
  },
  {
    name: 'a replay goes on after the step before its failure was removed',
    option: 'removed',
    code: [survey, { step: 'ship', fails: 1 }],
    events: [
      { hour: 1, deploy: [{ step: 'ship' }] },
      { hour: 2, replay: true },
    ],
    expect: { state: 'SUCCEEDED', did: ['survey', 'ship', 'ship'] },
  },
  {
    name: 'a widened wait keeps its signal and its reply',
    code: [{ waitFor: 'ask' }, price, pause],
    events: [
      { hour: 1, signal: 'ask', value: 'first' },
      {
        waitingAt: 'pause',
        deploy: [{ oldest: 'one', among: ['ask', 'close'] }, price, pause, { oldest: 'two', among: ['ask', 'close'] }],
      },
      { hour: 4, signal: 'close' },
    ],
    expect: { state: 'SUCCEEDED', did: ['price'], got: { one: 'ask: first', two: 'close: close' } },
  },
  {
    name: 'a narrowed wait keeps its signal',
    code: [{ oldest: 'one', among: ['ask', 'close'] }, price, pause],
    events: [
      { hour: 1, signal: 'ask', value: 'first' },
      { waitingAt: 'pause', deploy: [{ waitFor: 'ask' }, price, pause, { waitFor: 'ask' }] },
      { hour: 4, signal: 'ask', value: 'second' },
    ],
    expect: { state: 'SUCCEEDED', did: ['price'], got: { ask: 'first', 'ask #2': 'second' } },
  },
  {
    name: 'a wait that no longer lists the signal that it has taken is held',
    code: [{ oldest: 'one', among: ['paid', 'declined'] }, pause],
    events: [
      { hour: 1, signal: 'declined' },
      { waitingAt: 'pause', deploy: [{ waitFor: 'paid' }, pause, pack] },
      { ...cancelHeld, hour: 4 },
    ],
    expect: { state: 'CANCELLED', did: [] },
  },
  {
    name: 'a status is stored although an earlier one was removed',
    code: [{ status: 'new' }, price, pause],
    events: [{ waitingAt: 'pause', deploy: [price, pause, { status: 'done' }] }],
    expect: { state: 'SUCCEEDED', status: 'done' },
  },
  {
    name: 'a name that has changed its kind is held, and undoes nothing',
    code: [{ step: 'charge', undo: {} }, price, pause],
    events: [
      {
        waitingAt: 'pause',
        deploy: [{ step: 'charge', undo: {} }, { call: 'price', child: [{ step: 'look up' }] }, pause],
      },
      { hour: 3, deploy: [{ step: 'charge', undo: {} }, price, pause], isHeld: true },
    ],
    expect: { state: 'SUCCEEDED', did: ['charge', 'price'] },
  },
  {
    name: 'patched is true for a new run, and stays true',
    code: [patch, pause, { patched: 'fraud' }],
    expect: { state: 'SUCCEEDED', did: ['new check'], got: { fraud: true } },
  },
  {
    name: 'patched is false for a run that has stored a later step, and stays false',
    code: [{ step: 'old check' }, pause],
    events: [{ waitingAt: 'pause', deploy: [patch, pause, later, { patched: 'fraud' }] }],
    expect: { state: 'SUCCEEDED', did: ['old check'], got: { fraud: false } },
  },
  {
    name: 'patched is false for a run that waits just after it',
    code: [{ step: 'price' }, pause],
    events: [{ waitingAt: 'pause', deploy: [{ step: 'price' }, { patched: 'fraud' }, pause] }],
    expect: { state: 'SUCCEEDED', got: { fraud: false } },
  },
  {
    name: 'patched is false before a step that waits for its next try',
    code: [{ step: 'charge', tries: 2, fails: 1 }],
    events: [{ waitingAt: 'charge', deploy: [patch, { step: 'charge', tries: 2 }] }],
    expect: { state: 'SUCCEEDED', got: { fraud: false } },
  },
  {
    name: 'patched is false for a run that has passed it, also after an added step',
    code: [{ step: 'price' }, pause],
    events: [
      { waitingAt: 'pause', deploy: [price, { step: 'audit', catchUp: true }, pause, later] },
      { waitingAt: 'later', deploy: [price, { step: 'audit', catchUp: true }, { patched: 'fraud' }, pause, later] },
    ],
    expect: { state: 'SUCCEEDED', got: { fraud: false } },
  },
  {
    name: 'patched has its own answer on each side of the wait',
    code: [pause],
    events: [{ waitingAt: 'pause', deploy: [{ patched: 'tax' }, pause, patch, later] }],
    expect: { state: 'SUCCEEDED', got: { tax: false, fraud: true } },
  },
  {
    name: 'patched is true after the wait, although an earlier step was renamed',
    option: 'removed',
    code: [survey, { waitFor: 'paid' }],
    events: [
      { waitingAt: 'paid', deploy: [{ step: 'price v2', catchUp: true }, { waitFor: 'paid' }, patch] },
      { hour: 1, signal: 'paid' },
    ],
    expect: { state: 'SUCCEEDED', did: ['survey', 'price v2', 'new check'] },
  },
  {
    name: 'patched is true after the wait, although an earlier call and sleep were removed',
    option: 'removed',
    code: [{ call: 'survey', child: [] }, { sleep: 'grace', hours: 2 }, later],
    events: [{ waitingAt: 'later', deploy: [later, patch] }],
    expect: { state: 'SUCCEEDED', got: { fraud: true } },
  },
  {
    name: 'patched is true after the wait, although an old patch was dropped',
    option: 'removed',
    code: [{ patched: 'tax', new: [{ step: 'add tax' }] }, pause],
    events: [{ waitingAt: 'pause', deploy: [{ step: 'add tax' }, pause, patch] }],
    expect: { state: 'SUCCEEDED', did: ['add tax', 'new check'] },
  },
  {
    name: 'patched is true after a step that has tried to use a step',
    code: [{ try: [{ step: 'outer', does: [{ step: 'inner' }] }], catch: [] }, pause, patch],
    expect: { state: 'SUCCEEDED', got: { fraud: true } },
  },
  {
    name: 'patched tells two waits for the same signal apart',
    code: [{ waitFor: 'bid' }, { waitFor: 'bid' }],
    events: [
      { hour: 1, signal: 'bid' },
      { waitingAt: 'bid #2', deploy: [{ waitFor: 'bid' }, { patched: 'tax' }, { waitFor: 'bid' }, patch] },
      { hour: 2, signal: 'bid' },
    ],
    expect: { state: 'SUCCEEDED', got: { tax: false, fraud: true } },
  },
  {
    name: 'patched is true in a branch that waited, although the other branch went on',
    code: [{ all: [[later], [pause, { step: 'pack' }, { sleep: 'transit', hours: 4 }]] }],
    events: [
      {
        waitingAt: 'transit',
        deploy: [
          {
            all: [
              [later, patch],
              [pause, { step: 'pack' }, { sleep: 'transit', hours: 4 }],
            ],
          },
        ],
      },
    ],
    expect: { state: 'SUCCEEDED', did: ['pack', 'new check'] },
  },
  {
    name: 'patched is false at the end of a branch that had finished',
    code: [{ all: [[pause], [{ step: 'pack' }]] }],
    events: [
      {
        waitingAt: 'pause',
        deploy: [
          {
            all: [
              [pause, { patched: 'tax' }],
              [{ step: 'pack' }, patch],
            ],
          },
        ],
      },
    ],
    expect: { state: 'SUCCEEDED', got: { tax: true, fraud: false } },
  },
  {
    name: 'patched is true in each branch of a new run',
    code: [
      {
        all: [
          [{ step: 'pack' }, { patched: 'tax' }, later],
          [{ step: 'price' }, pause, patch],
        ],
      },
    ],
    expect: { state: 'SUCCEEDED', got: { tax: true, fraud: true } },
  },
];
