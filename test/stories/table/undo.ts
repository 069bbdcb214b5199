/** Declared undoing, time limits and the stable id: docs/guide/undo.md. */
import type { Code, Event, Operation, Step, Story } from '../story.js';

const room: Step = { step: 'room', undo: {} };
const charge: Step = { step: 'charge', undo: {} };
const paid: Operation = { waitFor: 'paid' };
const fail: Step = { step: 'confirm', fails: 'always' };
const cancel: Event = { waitingAt: 'paid', cancel: true };
const allUndone = ['room', 'charge', 'undo charge', 'undo room'];
const failingCharge: Step = { step: 'charge', undo: { fails: 1, error: 'NonRetryable' } };
/** Its undo waits 20 minutes for its second try. */
const slowCharge: Step = { step: 'charge', undo: { fails: 1, tries: 2 } };

const order: readonly Story[] = [
  {
    name: 'undo: a success keeps the work',
    code: [room, { sleep: 'pause', hours: 1 }, charge],
    expect: { state: 'SUCCEEDED', did: ['room', 'charge'], isUndoIncomplete: false },
  },
  {
    name: 'undo: a restart keeps the work',
    code: [room, { restart: [charge, fail] }],
    expect: { state: 'DEAD', did: ['room', 'charge', 'confirm', 'undo charge'], isUndoIncomplete: false },
  },
  {
    name: 'undo: a cancel undoes each step with its result, the last first, and does not reach the undos',
    code: [{ ...room, returns: { number: 12 } }, charge, paid, { step: 'confirm' }],
    events: [cancel],
    expect: {
      state: 'CANCELLED',
      did: allUndone,
      got: { 'undo room': { number: 12 }, 'undo charge': 'charge' },
      isUndoIncomplete: false,
      warnings: 0,
    },
  },
  {
    name: 'undo: a failure for good undoes the earlier steps, but not the one that has failed by itself',
    code: [room, charge, { ...fail, undo: {} }],
    expect: { state: 'DEAD', did: ['room', 'charge', 'confirm', 'undo charge', 'undo room'], isUndoIncomplete: false },
  },
  {
    name: 'undo: a step that has used up its tries has had no effect',
    code: [room, { ...charge, fails: 'always', tries: 2 }],
    expect: {
      state: 'DEAD',
      did: ['room', 'charge', 'charge', 'undo room'],
      keys: { charge: 1 },
      isUndoIncomplete: false,
    },
  },
  {
    name: 'undo: an error outside steps undoes them too',
    code: [room, charge, { throw: 'bug' }],
    expect: { state: 'DEAD', did: allUndone, isUndoIncomplete: false },
  },
  {
    name: 'undo: the undoing and its retries use no attempt',
    code: [slowCharge, fail],
    expect: { state: 'DEAD', did: ['charge', 'confirm', 'undo charge', 'undo charge'], attempt: 1 },
  },
  {
    name: 'undo: nothing is undone while the run has attempts left',
    attempts: 2,
    code: [room, { ...charge, fails: 1 }],
    expect: { state: 'SUCCEEDED', did: ['room', 'charge', 'charge'], keys: { charge: 1 }, attempt: 2 },
  },
  {
    name: 'undo: a failure that the code has caught undoes nothing, and its step is never undone',
    code: [room, { try: [{ ...charge, fails: 'always' }], catch: [{ step: 'invoice', undo: {} }] }, paid],
    events: [cancel],
    expect: {
      state: 'CANCELLED',
      did: ['room', 'charge', 'invoice', 'undo invoice', 'undo room'],
      isUndoIncomplete: false,
    },
  },
  {
    name: 'undo: parallel branches are undone in the reverse order of their results',
    code: [
      {
        all: [
          [{ sleep: 'pause', hours: 1 }, charge],
          room,
          [
            { sleep: 'rest', hours: 2 },
            { step: 'car', undo: {} },
          ],
        ],
      },
      fail,
    ],
    expect: { state: 'DEAD', did: ['room', 'charge', 'car', 'confirm', 'undo car', 'undo charge', 'undo room'] },
  },
  {
    name: 'undo: the failure of one branch undoes the step that another was executing',
    code: [{ all: [{ ...fail, undo: {} }, room] }],
    expect: { state: 'DEAD', did: [['confirm', 'room'], 'undo room'], isUndoIncomplete: false },
  },
  {
    name: 'undo: a slow branch is undone although the processor has thrown before it',
    code: [
      {
        all: [
          [{ work: 'load' }, room, { effect: 'booked' }],
          [{ waitFor: 'go' }, { throw: 'bug' }],
        ],
      },
    ],
    events: [{ during: 'room', signal: 'go' }],
    expect: { state: 'DEAD', got: { 'undo room': 'room' }, keys: { 'undo room': 1 }, isUndoIncomplete: false },
  },
  {
    name: 'undo: the loser of a race is undone',
    code: [{ race: 'first', of: [[room, { waitFor: 'never' }], { sleep: 'deadline', hours: 1 }] }, fail],
    expect: { state: 'DEAD', did: ['room', 'confirm', 'undo room'], isUndoIncomplete: false },
  },
  {
    name: 'undo: a step with uses is undone without paying',
    budgets: { 'undo-once': { hours: 20 } },
    code: [{ ...room, uses: { 'undo-once': 1 } }, fail],
    expect: { state: 'DEAD', did: ['room', 'confirm', 'undo room'], isUndoIncomplete: false },
  },
];

const cancels: readonly Story[] = [
  {
    name: 'undo: a step that succeeds after the cancel is undone, and the next does not begin',
    code: [room, charge, { step: 'confirm' }],
    events: [{ during: 'charge', cancel: true }],
    expect: { state: 'CANCELLED', did: allUndone, isUndoIncomplete: false },
  },
  {
    name: 'undo: a cancel during the last step is not too late',
    code: [room, charge],
    events: [{ during: 'charge', cancel: true }],
    expect: { state: 'CANCELLED', did: allUndone, isUndoIncomplete: false },
  },
  {
    name: 'undo: a cancel just before a restart undoes the work',
    code: [room, charge, { restart: [{ step: 'again' }] }],
    events: [{ during: 'charge', cancel: true }],
    expect: { state: 'CANCELLED', did: allUndone, restarts: 0 },
  },
  {
    name: 'undo: a cancelled run whose code throws its own error still ends as cancelled',
    code: [room, charge, { try: [paid], catch: [{ throw: 'bug' }] }],
    events: [cancel],
    expect: { state: 'CANCELLED', did: allUndone, isUndoIncomplete: false },
  },
  {
    name: 'undo: code that catches the cancel begins no ordinary step, and none with an undo',
    code: [
      room,
      { try: [paid], catch: [] },
      { try: [{ step: 'mail' }], catch: [{ try: [{ ...charge, cancellable: false }], catch: [] }] },
    ],
    events: [cancel],
    expect: {
      state: 'CANCELLED',
      did: ['room', 'undo room'],
      got: { mail: 'throws the cancel', charge: 'throws the cancel' },
      warnings: 1,
    },
  },
  {
    name: 'undo: a run that is cancelled before its first mark begins no step with an undo',
    code: [{ try: [paid], catch: [{ step: 'mail', cancellable: false }, room] }],
    events: [cancel],
    expect: { state: 'CANCELLED', did: ['mail'], isUndoIncomplete: false },
  },
  {
    name: 'undo: a catch with steps that are not cancellable runs before the undos',
    code: [
      room,
      { step: 'seat' },
      { try: [charge, paid], catch: [{ step: 'free seat', cancellable: false, tries: 2, fails: 1 }], rethrow: true },
    ],
    events: [cancel],
    expect: {
      state: 'CANCELLED',
      did: ['room', 'seat', 'charge', 'free seat', 'free seat', 'undo charge', 'undo room'],
    },
  },
  {
    name: 'undo: a step that fails in a catch does not stop the undos, and the log names it',
    code: [room, { try: [paid], catch: [{ step: 'free seat', cancellable: false, fails: 'always' }] }],
    events: [cancel],
    expect: { state: 'CANCELLED', did: ['room', 'free seat', 'undo room'], warnsOf: ['free seat'] },
  },
  {
    name: 'undo: a step that throws after it was interrupted is named',
    code: [room, { ...charge, fails: 1 }],
    events: [{ during: 'charge', cancel: true }],
    expect: { state: 'CANCELLED', did: ['room', 'charge', 'undo room'], isUndoIncomplete: true, left: ['charge'] },
  },
  {
    name: 'undo: NonRetryable is a definite answer, also after a cancel',
    code: [room, { ...charge, fails: 1, error: 'NonRetryable' }],
    events: [{ during: 'charge', cancel: true }],
    expect: { state: 'CANCELLED', did: ['room', 'charge', 'undo room'], isUndoIncomplete: false },
  },
  {
    name: 'undo: a repeated cancel skips nothing',
    code: [room, slowCharge, paid],
    events: [cancel, { waitingAt: 'undo charge', cancel: true }],
    expect: {
      state: 'CANCELLED',
      did: ['room', 'charge', 'undo charge', 'undo charge', 'undo room'],
      isUndoIncomplete: false,
    },
  },
  {
    name: 'undo: a cancel with force skips the undoing, and the run says so',
    code: [room, charge, paid],
    events: [{ ...cancel, force: true }],
    expect: { state: 'CANCELLED', did: ['room', 'charge'], isUndoIncomplete: true, left: ['room', 'charge'] },
  },
  {
    name: 'undo: a cancel with force names a call whose child has not ended',
    code: [room, { call: 'meal', child: [charge, paid] }],
    events: [{ hour: 1, cancel: true, force: true }],
    expect: { state: 'CANCELLED', isUndoIncomplete: true, left: ['room', 'meal'] },
  },
  {
    name: 'undo: a cancel with force ends an undoing that has begun',
    code: [slowCharge, room, paid],
    events: [cancel, { waitingAt: 'undo charge', cancel: true, force: true }],
    expect: {
      state: 'CANCELLED',
      did: ['charge', 'room', 'undo room', 'undo charge'],
      isUndoIncomplete: true,
      left: ['charge'],
    },
  },
  ...[false, true].map(
    (force): Story => ({
      name: `undo: a second cancel ${force ? 'with force cuts a catch off, and the run says so' : 'lets a catch go on'}`,
      code: [{ step: 'book' }, { try: [paid], catch: [{ step: 'release', cancellable: false, tries: 2, fails: 1 }] }],
      events: [cancel, { waitingAt: 'release', cancel: true, ...(force && { force }) }],
      expect: {
        state: 'CANCELLED',
        did: force ? ['book', 'release'] : ['book', 'release', 'release'],
        isUndoIncomplete: force,
      },
    }),
  ),
];

const failures: readonly Story[] = [
  {
    name: 'undo: an undo has retries with one key, and the earlier steps wait for them',
    code: [room, slowCharge, fail],
    expect: {
      state: 'DEAD',
      did: ['room', 'charge', 'confirm', 'undo charge', 'undo charge', 'undo room'],
      keys: { 'undo charge': 1 },
      isUndoIncomplete: false,
    },
  },
  {
    name: "undo: without retries of its own, an undo has its step's",
    code: [{ step: 'charge', tries: 2, undo: { fails: 'always' } }, paid],
    events: [cancel],
    expect: { state: 'DEAD', did: ['charge', 'undo charge', 'undo charge'], left: ['charge'] },
  },
  {
    name: 'undo: an undo is retried even if its step is not',
    code: [{ step: 'charge', undo: { fails: 2 } }, paid],
    events: [cancel],
    expect: { state: 'CANCELLED', did: ['charge', 'undo charge', 'undo charge', 'undo charge'] },
  },
  {
    name: 'undo: an undo that fails for good does not stop the others, and makes a dead letter',
    code: [room, failingCharge, paid],
    events: [cancel],
    expect: { state: 'DEAD', did: allUndone, isUndoIncomplete: true, left: ['charge'] },
  },
  {
    name: 'undo: a throttled undo uses no try',
    code: [{ step: 'charge', undo: { tries: 1, fails: 1, error: 'Throttled' } }, paid],
    events: [cancel],
    expect: { state: 'CANCELLED', did: ['charge', 'undo charge', 'undo charge'], isUndoIncomplete: false },
  },
  {
    name: 'undo: a crash in the middle of the undoing repeats only that undo, with its key',
    code: [room, charge, { step: 'car', undo: {} }, paid],
    events: [cancel, { during: 'undo charge', killWorker: true }],
    expect: {
      state: 'CANCELLED',
      did: ['room', 'charge', 'car', 'undo car', 'undo charge', 'undo charge', 'undo room'],
      keys: { 'undo charge': 1 },
      isUndoIncomplete: false,
    },
  },
  {
    name: 'undo: new code undoes the steps that it still has, and the run names the others',
    code: [room, charge, paid],
    events: [{ waitingAt: 'paid', deploy: [room, paid] }, cancel],
    expect: { state: 'CANCELLED', did: ['room', 'charge', 'undo room'], isUndoIncomplete: true, left: ['charge'] },
  },
  {
    name: 'undo: new code with the steps in another order undoes them in the order of their results',
    code: [room, charge, paid],
    events: [{ waitingAt: 'paid', deploy: [charge, room, { step: 'mail' }, paid] }, cancel],
    expect: { state: 'CANCELLED', did: allUndone, isUndoIncomplete: false },
  },
];

const times: readonly Story[] = [
  {
    name: "undo: a step's timeout fails only that try, and needs no undo",
    code: [{ step: 'charge', timesOut: 1, tries: 2 }],
    expect: { state: 'SUCCEEDED', did: ['charge', 'charge'], keys: { charge: 1 }, attempt: 1 },
  },
  {
    name: 'undo: a step that has timed out may have done its work, so it is named',
    code: [room, { ...charge, timesOut: 1 }],
    expect: {
      state: 'DEAD',
      did: ['room', 'charge', 'undo room'],
      isUndoIncomplete: true,
      left: ['charge'],
    },
  },
  {
    name: 'undo: a timeout that the code has caught stays unknown',
    code: [{ try: [{ ...charge, timesOut: 1 }], catch: [room] }, paid],
    events: [cancel],
    expect: {
      state: 'CANCELLED',
      did: ['charge', 'room', 'undo room'],
      got: { charge: 'throws TimeoutError' },
      left: ['charge'],
    },
  },
  {
    name: 'undo: a later success makes a step known again',
    code: [{ ...charge, timesOut: 1, tries: 2 }, fail],
    expect: { state: 'DEAD', did: ['charge', 'charge', 'confirm', 'undo charge'], isUndoIncomplete: false },
  },
  {
    name: "late tries: a step's next try waits for the function that has timed out",
    code: [{ try: [{ step: 'fetch', timesOut: 1, lateSeconds: 2, tries: 2 }], catch: [] }],
    expect: { state: 'SUCCEEDED', did: ['fetch', 'fetch ends late', 'fetch'], attempt: 1 },
  },
  {
    name: "late tries: the code goes on at once, and the run's next attempt waits for the function",
    attempts: 2,
    code: [{ try: [{ step: 'fetch', timesOut: 1, lateSeconds: 3 }], catch: [{ effect: 'caught' }], rethrow: true }],
    expect: { state: 'SUCCEEDED', did: ['fetch', 'caught', 'fetch ends late', 'fetch'] },
  },
  {
    name: "late tries: a child's end waits for the function",
    code: [
      { call: 'crawl', child: [{ try: [{ step: 'fetch', timesOut: 1, lateSeconds: 2 }], catch: [] }] },
      { step: 'index' },
    ],
    expect: { state: 'SUCCEEDED', did: ['fetch', 'fetch ends late', 'index'] },
  },
  {
    name: 'late tries: the undoing waits for the function',
    code: [room, { ...charge, timesOut: 1, lateSeconds: 2 }],
    expect: { state: 'DEAD', did: ['room', 'charge', 'charge ends late', 'undo room'], left: ['charge'] },
  },
  {
    name: 'undo: a step that notices the cancel and returns has not succeeded',
    code: [room, { ...charge, returnsEarly: true }],
    events: [{ during: 'charge', cancel: true }],
    expect: { state: 'CANCELLED', did: ['room', 'charge', 'undo room'], left: ['charge'] },
  },
  {
    name: "undo: the run's time limit undoes its steps",
    finishHours: 2.5,
    code: [room, { sleep: 'pause', hours: 2 }, charge, paid],
    expect: { state: 'TIMED_OUT', did: allUndone, isUndoIncomplete: false },
  },
  {
    name: 'undo: the time limit acts as a cancel for a flow that undoes in a catch',
    finishHours: 1.5,
    code: [{ step: 'book' }, { try: [paid], catch: [{ step: 'release', cancellable: false }] }],
    expect: { state: 'TIMED_OUT', did: ['book', 'release'], got: { paid: 'throws the cancel' } },
  },
  {
    name: 'undo: the time limit does not hold for the undoing',
    finishHours: 0.5,
    code: [{ step: 'charge', undo: { fails: 1, error: 'RetryAfter' } }, paid],
    expect: { state: 'TIMED_OUT', did: ['charge', 'undo charge', 'undo charge'], isUndoIncomplete: false },
  },
  {
    name: 'undo: a restart has the full time again',
    finishHours: 3.5,
    code: [{ sleep: 'pause', hours: 2 }, { restart: [{ sleep: 'pause', hours: 2 }, room] }],
    expect: { state: 'SUCCEEDED', did: ['room'] },
  },
  {
    name: 'undo: a replay has the full time again',
    finishHours: 2.5,
    code: [room, { ...fail, fails: 1 }, { sleep: 'pause', hours: 2 }],
    events: [{ hour: 2, replay: true }],
    expect: { state: 'SUCCEEDED' },
  },
];

const ticket: Code = [{ step: 'ticket' }];

const children: readonly Story[] = [
  {
    name: "undo: a call is undone with its child's result, and the child keeps its own work",
    code: [room, { call: 'flight', child: [{ step: 'ticket', undo: {} }], undo: {} }, fail],
    expect: {
      state: 'DEAD',
      did: ['room', 'ticket', 'confirm', 'undo flight', 'undo room'],
      got: { 'undo flight': 'ticket' },
      isUndoIncomplete: false,
    },
  },
  {
    name: 'undo: a child that fails undoes its own work first, and its call is not undone',
    code: [room, { call: 'flight', child: [{ step: 'seat', undo: {} }, fail], undo: {} }],
    expect: { state: 'DEAD', did: ['room', 'seat', 'confirm', 'undo seat', 'undo room'], isUndoIncomplete: false },
  },
  ...[{}, { app: 'other' } as const].flatMap((where): Story[] => {
    const app = 'app' in where ? 'another app' : 'the same app';
    return [
      {
        name: `undo: a child in ${app} that succeeds after the cancel is undone`,
        code: [room, { call: 'flight', child: ticket, undo: {}, ...where }, { step: 'confirm' }],
        events: [{ during: 'ticket', cancel: true }],
        expect: { state: 'CANCELLED', did: ['room', 'ticket', 'undo flight', 'undo room'], isUndoIncomplete: false },
      },
      {
        name: `undo: the caller waits until its child in ${app} has undone its work`,
        code: [room, { call: 'flight', child: [slowCharge, paid], undo: {}, ...where }],
        events: [cancel],
        expect: {
          state: 'CANCELLED',
          did: ['room', 'charge', 'undo charge', 'undo charge', 'undo room'],
          isUndoIncomplete: false,
        },
      },
    ];
  }),
  {
    name: 'undo: a call is named if its child declares no undo and was stopped midway',
    code: [room, { call: 'flight', child: [{ step: 'seat' }, { step: 'ticket' }], undo: {} }],
    events: [{ during: 'seat', cancel: true }],
    expect: { state: 'CANCELLED', did: ['room', 'seat', 'undo room'], isUndoIncomplete: true, left: ['flight'] },
  },
  {
    name: "undo: the caller's time limit stops its child",
    finishHours: 1.5,
    code: [room, { call: 'flight', child: [charge, paid] }],
    expect: { state: 'TIMED_OUT', did: allUndone, isUndoIncomplete: false },
  },
];

const replays: readonly Story[] = [
  {
    name: 'undo: the replay of an undone run begins again at its first undone step, with new keys and a new stable id',
    code: [{ step: 'quote' }, room, { stable: 'id' }, { ...fail, fails: 1 }],
    events: [{ hour: 1, replay: true }],
    expect: {
      state: 'SUCCEEDED',
      did: ['quote', 'room', 'id', 'confirm', 'undo room', 'room', 'id', 'confirm'],
      keys: { room: 2, id: 2 },
    },
  },
  {
    name: 'undo: the replay of a failed undo goes on undoing, with the same key',
    code: [room, failingCharge, paid],
    events: [cancel, { hour: 1, replay: true }],
    expect: {
      state: 'CANCELLED',
      did: [...allUndone, 'undo charge'],
      keys: { 'undo charge': 1 },
      isUndoIncomplete: false,
    },
  },
  {
    name: 'undo: the stable id is the same in a replay that has undone nothing, also from a step',
    code: [{ stable: 'id' }, { ...fail, fails: 1 }],
    events: [{ hour: 1, replay: true, fromStep: 'id' }],
    expect: { state: 'SUCCEEDED', did: ['id', 'confirm', 'id', 'confirm'], keys: { id: 1 } },
  },
  {
    name: 'undo: the stable id changes with a restart, and a child has its own',
    code: [{ stable: 'id' }, { call: 'flight', child: [{ stable: 'id' }] }, { restart: [{ stable: 'id' }] }],
    expect: { state: 'SUCCEEDED', keys: { id: 3 } },
  },
];

export const undo: readonly Story[] = [order, cancels, failures, times, children, replays].flat();
