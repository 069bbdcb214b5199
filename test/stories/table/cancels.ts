/** Cancel and compensation: docs/guide/undo.md. */
import type { Code, Step, Story } from '../story.js';

const release: Step = { step: 'release', cancellable: false };

/** Books, and then does `code`. After any error, it does `undo` and rethrows. */
function booking(code: Code, undo: Code = [release]): Code {
  return [{ step: 'book' }, { try: code, catch: undo, rethrow: true }];
}

export const cancels: readonly Story[] = [
  {
    name: 'a cancel is thrown by the open wait, and the code undoes its work',
    code: booking([{ waitFor: 'paid' }]),
    events: [{ waitingAt: 'paid', cancel: true }],
    expect: { state: 'CANCELLED', did: ['book', 'release'], got: { paid: 'throws the cancel' } },
  },
  {
    name: 'a run that catches its cancel and returns is cancelled',
    code: [{ try: [{ sleep: 'pause', hours: 2 }], catch: [release] }],
    events: [{ waitingAt: 'pause', cancel: true }],
    expect: { state: 'CANCELLED', did: ['release'] },
  },
  {
    name: 'a cancel ends the tries of a step',
    code: booking([{ step: 'charge', tries: 3, fails: 1 }]),
    events: [{ waitingAt: 'charge', cancel: true }],
    expect: { state: 'CANCELLED', did: ['book', 'charge', 'release'], got: { charge: 'throws the cancel' } },
  },
  {
    name: 'a refund that lacks cancellable: false is refused, and the run names it',
    code: booking([{ waitFor: 'paid' }], [{ step: 'refund' }]),
    events: [{ waitingAt: 'paid', cancel: true }],
    expect: { state: 'CANCELLED', did: ['book'], isUndoIncomplete: true, left: ['refund'] },
  },
  {
    name: 'a refused refund is named, although another step is not cancellable',
    code: [{ step: 'charge', cancellable: false }, ...booking([{ waitFor: 'paid' }], [release, { step: 'refund' }])],
    events: [{ waitingAt: 'paid', cancel: true }],
    expect: { state: 'CANCELLED', did: ['charge', 'book', 'release'], isUndoIncomplete: true, left: ['refund'] },
  },
  ...[{}, { fails: 1, tries: 2 }].map(
    (undo): Story => ({
      name: `a refused refund is named, although another step has an undo${'fails' in undo ? ' that is retried' : ''}`,
      code: [{ step: 'room', undo }, ...booking([{ waitFor: 'paid' }], [{ step: 'refund' }])],
      events: [{ waitingAt: 'paid', cancel: true }],
      expect: {
        state: 'CANCELLED',
        did: ['room', 'book', 'undo room', ...('fails' in undo ? ['undo room'] : [])],
        isUndoIncomplete: true,
        left: ['refund'],
      },
    }),
  ),
  {
    name: 'a step that is refused in the undoing of a failure is not named',
    code: [
      { step: 'room', undo: {} },
      { try: [{ step: 'charge', fails: 'always' }], catch: [], rethrow: true },
    ],
    events: [
      {
        during: 'charge',
        deploy: [
          { step: 'room', undo: {} },
          { try: [{ step: 'charge' }], catch: [{ step: 'mail' }] },
        ],
      },
    ],
    expect: { state: 'DEAD', did: ['room', 'charge', 'undo room'], isUndoIncomplete: false },
  },
  {
    name: 'a loop that catches the cancel begins no further step or call',
    code: [
      { try: [{ step: 'mail 1' }], catch: [] },
      { try: [{ step: 'mail 2' }], catch: [] },
      { try: [{ call: 'mail 3', child: [{ step: 'send' }] }], catch: [] },
      { try: [{ step: 'mail 4' }], catch: [] },
    ],
    events: [{ during: 'mail 1', cancel: true }],
    expect: { state: 'CANCELLED', did: ['mail 1'], isUndoIncomplete: true, left: ['mail 3'] },
  },
  {
    name: 'the step that gets the cancel does not count as refused',
    code: [{ step: 'book' }, { step: 'ship' }],
    events: [{ during: 'book', cancel: true }],
    expect: { state: 'CANCELLED', did: ['book'], isUndoIncomplete: false },
  },
  {
    name: 'a cancel just before a restart is thrown by the restart',
    code: booking([{ step: 'charge' }, { restart: [{ step: 'next round' }] }]),
    events: [{ during: 'charge', cancel: true }],
    expect: { state: 'CANCELLED', did: ['book', 'charge', 'release'], restarts: 0, isUndoIncomplete: false },
  },
  {
    name: 'after a cancel, new sleeps and waits throw',
    code: booking([{ waitFor: 'paid' }], [{ try: [{ sleep: 'pause', hours: 1 }], catch: [{ waitFor: 'confirmed' }] }]),
    events: [{ waitingAt: 'paid', cancel: true }],
    expect: {
      state: 'CANCELLED',
      got: { pause: 'throws the cancel', confirmed: 'throws the cancel' },
      left: ['pause'],
    },
  },
  {
    name: 'a step that succeeds after the cancel gives its result, and the next one throws',
    code: booking([{ step: 'charge' }, { step: 'ship' }]),
    events: [{ during: 'charge', cancel: true }],
    expect: {
      state: 'CANCELLED',
      did: ['book', 'charge', 'release'],
      got: { charge: 'charge', ship: 'throws the cancel' },
    },
  },
  {
    name: 'a first step that succeeds after the cancel is undone',
    code: booking([{ waitFor: 'paid' }]),
    events: [{ during: 'book', cancel: true }],
    expect: { state: 'CANCELLED', did: ['book', 'release'] },
  },
  {
    name: 'a step that fails after the cancel throws the cancel',
    code: booking([{ step: 'charge', tries: 3, fails: 1 }]),
    events: [{ during: 'charge', cancel: true }],
    expect: { state: 'CANCELLED', did: ['book', 'charge', 'release'], got: { charge: 'throws the cancel' } },
  },
  {
    name: 'a cancel during the last step comes too late',
    code: booking([{ step: 'ship' }]),
    events: [{ during: 'ship', cancel: true }],
    expect: { state: 'SUCCEEDED', did: ['book', 'ship'], result: 'ship' },
  },
  {
    name: 'a last step that notices the cancel and returns has not succeeded',
    code: booking([{ step: 'ship', returnsEarly: true }]),
    events: [{ during: 'ship', cancel: true }],
    expect: { state: 'CANCELLED', did: ['book', 'ship', 'release'] },
  },
  {
    name: 'a cancel passes over the steps that are not cancellable',
    code: booking([{ step: 'charge', fails: 1 }], [{ step: 'refund', cancellable: false }, release, { step: 'mail' }]),
    events: [{ during: 'refund', cancel: true }],
    expect: { state: 'CANCELLED', did: ['book', 'charge', 'refund', 'release'], got: { mail: 'throws the cancel' } },
  },
  {
    name: 'a step that is not cancellable gets its next try after a cancel',
    code: [{ ...release, tries: 2, fails: 1 }, { step: 'mail' }],
    events: [{ waitingAt: 'release', cancel: true }],
    expect: { state: 'CANCELLED', did: ['release', 'release'], keys: { release: 1 } },
  },
  {
    name: 'a cancel is thrown in each branch that waits',
    code: [
      {
        all: [
          [{ try: [{ waitFor: 'paid' }], catch: [release] }],
          [{ try: [{ sleep: 'pause', hours: 2 }], catch: [{ step: 'refund', cancellable: false }] }],
        ],
      },
    ],
    events: [{ waitingAt: 'pause', cancel: true }],
    expect: { state: 'CANCELLED', did: [['release', 'refund']] },
  },
  {
    name: 'a cancelled run ends only when each branch has gone through its steps that are not cancellable',
    code: [
      {
        all: [
          { waitFor: 'paid' },
          [
            {
              try: [{ sleep: 'pause', hours: 2 }],
              catch: [release, { step: 'refund', cancellable: false, tries: 2, fails: 1 }, { step: 'mail' }],
            },
          ],
        ],
      },
    ],
    events: [{ waitingAt: 'pause', cancel: true }],
    expect: { state: 'CANCELLED', did: ['release', 'refund', 'refund'], left: ['mail'] },
  },
  {
    name: 'undoing that fails is retried',
    attempts: 3,
    code: booking([{ waitFor: 'paid' }], [{ ...release, fails: 1 }]),
    events: [{ waitingAt: 'paid', cancel: true }],
    expect: { state: 'CANCELLED', did: ['book', 'release', 'release'] },
  },
  {
    name: 'a cancel with force ends the undoing',
    code: booking([{ waitFor: 'paid' }], [{ ...release, tries: 2, fails: 1 }]),
    events: [
      { waitingAt: 'paid', cancel: true },
      { waitingAt: 'release', cancel: true, force: true },
    ],
    expect: { state: 'CANCELLED', did: ['book', 'release'] },
  },
  {
    name: 'undoing that takes more than an hour becomes a dead letter, whose replay goes on',
    code: booking([{ waitFor: 'paid' }], [{ ...release, tries: 2, fails: 1, error: 'RetryAfter' }]),
    events: [
      { waitingAt: 'paid', cancel: true },
      { hour: 4, replay: true },
    ],
    expect: { state: 'CANCELLED', did: ['book', 'release', 'release'] },
  },
  {
    name: 'a cancel reaches the child, which undoes its own work',
    code: booking([
      { call: 'flight', child: [{ try: [{ waitFor: 'seat' }], catch: [{ step: 'free seat', cancellable: false }] }] },
    ]),
    events: [{ waitingAt: 'seat', cancel: true }],
    expect: {
      state: 'CANCELLED',
      did: ['book', ['free seat', 'release']],
      got: { flight: 'throws the cancel' },
      children: { flight: 'CANCELLED' },
    },
  },
  {
    name: 'a child that is cancelled during a step begins no further one',
    code: booking([{ call: 'flight', child: [{ step: 'hold seat' }, { step: 'ticket' }] }]),
    events: [{ during: 'hold seat', cancel: true }],
    expect: { state: 'CANCELLED', did: ['book', 'hold seat', 'release'], got: { flight: 'throws the cancel' } },
  },
  {
    name: 'a cancel passes over a child that is not cancellable',
    code: booking([
      { call: 'flight', cancellable: false, child: [{ step: 'hold seat' }, { step: 'ticket' }] },
      { step: 'mail' },
    ]),
    events: [{ during: 'hold seat', cancel: true }],
    expect: { state: 'CANCELLED', did: ['book', 'hold seat', 'ticket', 'release'], got: { flight: 'ticket' } },
  },
  {
    name: 'a child that succeeds after the cancel gives its result',
    code: booking([{ call: 'flight', child: [{ sleep: 'queue', hours: 1 }, { step: 'ticket' }] }, { step: 'mail' }]),
    events: [{ during: 'ticket', cancel: true }],
    expect: {
      state: 'CANCELLED',
      did: ['book', 'ticket', 'release'],
      got: { flight: 'ticket', mail: 'throws the cancel' },
    },
  },
  {
    name: 'after a cancel, only the steps that are not cancellable begin, and the log names the first other one',
    code: booking([{ waitFor: 'paid' }], [{ try: [{ step: 'mail' }], catch: [release] }, { step: 'survey' }]),
    events: [{ waitingAt: 'paid', cancel: true }],
    expect: {
      state: 'CANCELLED',
      did: ['book', 'release'],
      got: { mail: 'throws the cancel', survey: 'throws the cancel' },
      warnsOf: ['mail'],
      left: ['mail'],
    },
  },
  {
    name: 'after a cancel, only the calls that are not cancellable begin',
    code: booking(
      [{ waitFor: 'paid' }],
      [
        { call: 'refund', cancellable: false, child: [{ step: 'pay back' }] },
        { call: 'survey', child: [{ step: 'mail' }] },
      ],
    ),
    events: [{ waitingAt: 'paid', cancel: true }],
    expect: { state: 'CANCELLED', did: ['book', 'pay back'], got: { refund: 'pay back', survey: 'throws the cancel' } },
  },
  {
    name: 'after a failure, the steps of a catch begin as usual',
    code: booking([{ step: 'charge', fails: 1 }], [{ step: 'mail' }]),
    expect: { state: 'DEAD', did: ['book', 'charge', 'mail'] },
  },
  ...[{}, { settled: true } as const].map(
    (how): Story => ({
      name: `a cancel stops queued steps that are awaited with ${'settled' in how ? 'allSettled' : 'all'}`,
      code: booking([{ all: [1, 2, 3, 4, 5].map((n) => ({ step: `mail ${n}` })), queued: true, ...how }]),
      events: [{ during: 'mail 2', cancel: true }],
      expect: { state: 'CANCELLED', did: ['book', 'mail 1', 'mail 2', 'release'] },
    }),
  ),
];
