/** Parallel branches, races, and code that goes on or fails beside a wait. */
import type { Failing, Story } from '../story.js';

const failures: readonly Failing[] = [
  { fails: 1 },
  { fails: 1, error: 'TimeoutError' },
  { fails: 1, error: 'AbortError' },
];

export const branches: readonly Story[] = [
  {
    name: 'steps, children and waits run side by side',
    code: [{ all: [{ waitFor: 'paid' }, { call: 'label', child: [{ step: 'print' }] }, { step: 'pack' }] }],
    events: [{ hour: 1, signal: 'paid' }],
    expect: { state: 'SUCCEEDED', did: [['print', 'pack']], result: ['paid', 'print', 'pack'] },
  },
  {
    name: 'each branch goes on when its own wait ends',
    code: [
      {
        all: [
          [{ sleep: 'long', hours: 3 }, { step: 'third' }],
          [{ waitFor: 'paid' }, { step: 'second' }],
          [{ sleep: 'short', hours: 1 }, { step: 'first' }],
        ],
      },
    ],
    events: [{ hour: 2, signal: 'paid' }],
    expect: { state: 'SUCCEEDED', did: ['first', 'second', 'third'] },
  },
  {
    name: 'a step that fails beside a wait fails the run',
    code: [{ all: [{ waitFor: 'approved' }, { step: 'ask', fails: 1 }] }],
    expect: { state: 'DEAD', did: ['ask'] },
  },
  {
    name: 'a signal that has won a race still wins after the sleep has ended',
    code: [
      { race: 'first', of: [{ sleep: 'deadline', hours: 2 }, { waitFor: 'paid' }] },
      { sleep: 'pause', hours: 3 },
    ],
    events: [{ hour: 1, signal: 'paid' }],
    expect: { state: 'SUCCEEDED', got: { first: 'paid' } },
  },
  {
    name: 'a sleep that has won a race still wins after the signal has come',
    code: [
      { race: 'first', of: [{ waitFor: 'paid' }, { sleep: 'deadline', hours: 1 }] },
      { sleep: 'pause', hours: 3 },
    ],
    events: [{ hour: 2, signal: 'paid' }],
    expect: { state: 'SUCCEEDED', got: { first: null } },
  },
  {
    name: 'a race of functions keeps its winner, however many steps each has',
    code: [
      {
        race: 'first',
        of: [[{ waitFor: 'rejected' }], [{ waitFor: 'approved' }, { step: 'check' }, { step: 'sign' }]],
      },
      { sleep: 'pause', hours: 3 },
    ],
    events: [
      { hour: 1, signal: 'approved' },
      { hour: 2, signal: 'rejected' },
    ],
    expect: { state: 'SUCCEEDED', did: ['check', 'sign'], got: { first: 'sign' } },
  },
  {
    name: 'the faster child wins a race in each execution',
    code: [
      {
        race: 'first',
        of: [
          { call: 'slow', child: [{ sleep: 'think', hours: 2 }, { step: 'ship' }] },
          { call: 'fast', child: [{ sleep: 'think', hours: 1 }, { step: 'plane' }] },
        ],
      },
      { sleep: 'pause', hours: 3 },
    ],
    expect: { state: 'SUCCEEDED', got: { first: 'plane' } },
  },
  {
    name: 'a failure that has won a race still wins after the sleep has ended',
    code: [
      {
        try: [
          {
            race: 'first',
            of: [
              { sleep: 'deadline', hours: 1 },
              { step: 'ask', fails: 1 },
            ],
          },
        ],
        catch: [{ sleep: 'pause', hours: 3 }],
      },
    ],
    expect: { state: 'SUCCEEDED', did: ['ask'], got: { first: 'throws Declined' } },
  },
  {
    name: 'a race gives a whole flow a deadline',
    code: [
      {
        race: 'first',
        of: [[{ step: 'offer' }, { waitFor: 'paid' }, { step: 'ship' }], { sleep: 'deadline', hours: 2 }],
      },
      { step: 'close' },
    ],
    expect: { state: 'SUCCEEDED', did: ['offer', 'close'] },
  },
  {
    name: 'a wait that has lost a race stays open, and wins a later one',
    code: [
      { keep: 'payment', promise: { waitFor: 'paid' } },
      { race: 'round 1', of: [{ join: 'payment' }, { sleep: 'day 1', hours: 2 }] },
      { step: 'remind' },
      { race: 'round 2', of: [{ join: 'payment' }, { sleep: 'day 2', hours: 2 }] },
      { sleep: 'pause', hours: 2 },
    ],
    events: [{ hour: 3, signal: 'paid' }],
    expect: { state: 'SUCCEEDED', did: ['remind'], got: { 'round 1': null, 'round 2': 'paid' } },
  },
  {
    name: 'a branch that works beside a wait reaches its step',
    code: [{ all: [{ waitFor: 'approved' }, [{ work: 'look up' }, { step: 'ask' }]] }],
    events: [{ during: 'ask', signal: 'approved' }],
    expect: { state: 'SUCCEEDED', did: ['ask'] },
  },
  {
    name: 'a branch that works between its steps reaches each of them',
    code: [
      {
        all: [
          { waitFor: 'approved' },
          [{ step: 'draft' }, { work: 'render' }, { step: 'upload' }, { work: 'look up' }, { step: 'ask' }],
        ],
      },
    ],
    events: [{ during: 'ask', signal: 'approved' }],
    expect: { state: 'SUCCEEDED', did: ['draft', 'upload', 'ask'] },
  },
  {
    name: 'a branch that works wins a race against a wait',
    code: [{ race: 'first', of: [{ waitFor: 'stop' }, { work: 'render' }] }],
    expect: { state: 'SUCCEEDED' },
  },
  ...failures.map(
    (failure): Story => ({
      name: `a branch that works beside a wait runs again after its ${failure.error ?? 'own error'}`,
      attempts: 2,
      code: [{ all: [{ waitFor: 'approved' }, [{ work: 'look up', ...failure }, { step: 'ask' }]] }],
      events: [{ during: 'ask', signal: 'approved' }],
      expect: { state: 'SUCCEEDED', did: ['ask'] },
    }),
  ),
  {
    name: 'a branch that works beside a wait runs again after each of two failures',
    attempts: 3,
    code: [{ all: [{ waitFor: 'approved' }, [{ work: 'look up', fails: 2 }, { step: 'ask' }]] }],
    events: [{ during: 'ask', signal: 'approved' }],
    expect: { state: 'SUCCEEDED', did: ['ask'] },
  },
  {
    name: 'a leftover timer does not fail a flow that only sleeps',
    code: [{ timeLimit: [{ sleep: 'first', hours: 1 }, { step: 'mail' }, { sleep: 'second', hours: 1 }] }],
    expect: { state: 'SUCCEEDED', did: ['mail'] },
  },
];
