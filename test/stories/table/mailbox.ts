/** A flow's mailbox: docs/guide/signals.md. The value of a signal is its name, unless the event gives one. */
import type { Story } from '../story.js';

const pause = { sleep: 'pause', hours: 5 };
const rejectThenApprove = [
  { hour: 1, signal: 'reject' },
  { hour: 2, signal: 'approve' },
];
const decision = { race: 'decision', of: [{ waitFor: 'approve' }, { waitFor: 'reject' }] };
const among = ['add', 'checkout'];

export const mailbox: readonly Story[] = [
  {
    name: 'of waits that begin together, the older signal wins, and the loser is counted',
    code: [pause, decision],
    events: rejectThenApprove,
    expect: { state: 'SUCCEEDED', result: 'reject', unreadSignals: 1 },
  },
  {
    name: 'a signal that loses its race later is counted',
    code: [decision, pause],
    events: rejectThenApprove,
    expect: { state: 'SUCCEEDED', got: { decision: 'reject' }, unreadSignals: 1 },
  },
  {
    name: 'a function that has lost a race goes on, and reads its signal',
    code: [{ race: 'decision', of: [[{ waitFor: 'approve' }, { step: 'note' }], [{ waitFor: 'reject' }]] }, pause],
    events: rejectThenApprove,
    expect: { state: 'SUCCEEDED', did: ['note'], got: { decision: 'reject', approve: 'approve' }, unreadSignals: 0 },
  },
  {
    name: 'the loser of a race is read if the code awaits it again',
    code: [
      { keep: 'approval', promise: { waitFor: 'approve' } },
      { race: 'decision', of: [{ join: 'approval' }, { waitFor: 'reject' }] },
      pause,
      { join: 'approval' },
    ],
    events: rejectThenApprove,
    expect: { state: 'SUCCEEDED', got: { decision: 'reject' }, result: 'approve', unreadSignals: 0 },
  },
  {
    name: 'waits that are all awaited read all their signals',
    code: [{ all: [{ waitFor: 'approve' }, { waitFor: 'reject' }] }],
    events: rejectThenApprove,
    expect: { state: 'SUCCEEDED', result: ['approve', 'reject'], unreadSignals: 0 },
  },
  {
    name: 'a signal in the inbox wins against a timer that begins with its wait',
    code: [pause, { race: 'first', of: [{ sleep: 'now', hours: 0 }, { waitFor: 'paid' }] }],
    events: [{ hour: 1, signal: 'paid' }],
    expect: { state: 'SUCCEEDED', result: 'paid', unreadSignals: 0 },
  },
  {
    name: 'a time that had passed before the signal arrived wins against it',
    code: [pause, { race: 'first', of: [{ waitFor: 'paid' }, { waitFor: 'never', untilHour: 1 }] }],
    events: [{ hour: 2, signal: 'paid' }],
    expect: { state: 'SUCCEEDED', got: { first: null }, unreadSignals: 1 },
  },
  {
    name: 'a wait with a list takes the oldest of its signals, and leaves no wait open',
    code: [pause, { oldest: 'first', among }, { oldest: 'second', among }, { waitFor: 'add' }],
    events: [
      { hour: 1, signal: 'add', value: 1 },
      { hour: 2, signal: 'checkout', value: 2 },
      { hour: 3, signal: 'add', value: 3 },
    ],
    expect: { state: 'SUCCEEDED', got: { first: 'add: 1', second: 'checkout: 2', add: 3 }, unreadSignals: 0 },
  },
  {
    name: 'a wait with a list times out',
    code: [
      { oldest: 'first', among, hours: 1 },
      { oldest: 'second', among, hours: 3 },
    ],
    events: [{ hour: 2, signal: 'checkout' }],
    expect: { state: 'SUCCEEDED', got: { first: null, second: 'checkout: checkout' } },
  },
  {
    name: 'a wait with a list is refused while a wait for one of its signals is open',
    code: [{ all: [[{ waitFor: 'add' }], [{ oldest: 'next', among }]] }],
    expect: { state: 'DEAD', got: { next: 'throws INVALID' } },
  },
  {
    name: 'later code may add a name to a list',
    code: [
      { oldest: 'first', among },
      { sleep: 'pause', hours: 3 },
    ],
    events: [
      { hour: 1, signal: 'add', value: 1 },
      {
        waitingAt: 'pause',
        deploy: [
          { oldest: 'first', among: ['clear', ...among] },
          { sleep: 'pause', hours: 3 },
        ],
      },
    ],
    expect: { state: 'SUCCEEDED', got: { first: 'add: 1' } },
  },
  {
    name: 'a wait until a time that has passed gives only the signals from before then',
    code: [
      pause,
      { oldest: 'first', among, untilHour: 3 },
      { waitFor: 'add', untilHour: 3 },
      { oldest: 'third', among, untilHour: 3 },
    ],
    events: [1, 2, 4].map((hour) => ({ hour, signal: 'add', value: hour })),
    expect: { state: 'SUCCEEDED', got: { first: 'add: 1', add: 2, third: null }, unreadSignals: 1 },
  },
  {
    name: 'signals that no wait takes are counted',
    code: [pause],
    events: rejectThenApprove,
    expect: { state: 'SUCCEEDED', unreadSignals: 2 },
  },
  {
    name: 'unread signals that can start a run go to the next one, in their order',
    code: [pause],
    events: [
      {
        hour: 1,
        signal: 'add',
        value: 1,
        starts: [
          { oldest: 'first', among },
          { oldest: 'second', among },
        ],
      },
      { hour: 2, signal: 'checkout', value: 2, starts: [{ step: 'other arguments' }] },
    ],
    expect: { state: 'SUCCEEDED', did: [], got: { first: 'add: 1', second: 'checkout: 2' }, unreadSignals: 0 },
  },
  {
    name: 'the latest status stays, and a replay of the journal does not set an earlier one',
    code: [{ status: 'packing' }, { status: 'shipped' }, pause],
    expect: { state: 'SUCCEEDED', status: 'shipped' },
  },
  {
    name: 'a status above 64 KiB is refused',
    code: [{ status: 'small' }, { status: 'large', bytes: 65_536 }],
    expect: { state: 'DEAD', got: { large: 'throws TOO_LARGE' }, status: 'small' },
  },
  {
    name: 'a restart keeps the inbox and the status, and repeats steps with new keys',
    code: [
      { step: 'charge' },
      { status: 'round 1' },
      pause,
      { waitFor: 'add' },
      { restart: [{ step: 'charge' }, { oldest: 'next', among }] },
    ],
    events: [
      { hour: 1, signal: 'add', value: 1 },
      { hour: 2, signal: 'add', value: 2 },
    ],
    expect: {
      state: 'SUCCEEDED',
      result: 'add: 2',
      did: ['charge', 'charge'],
      keys: { charge: 2 },
      status: 'round 1',
      restarts: 1,
      unreadSignals: 0,
    },
  },
  {
    name: 'a restart gets the signal that has lost a race',
    code: [pause, decision, { restart: [{ oldest: 'next', among: ['reject', 'approve'] }] }],
    events: rejectThenApprove,
    expect: { state: 'SUCCEEDED', result: 'approve: approve', unreadSignals: 0 },
  },
  {
    name: 'the log and the output go on after a restart',
    code: [
      { log: 'round' },
      { emit: 'a' },
      pause,
      { restart: [{ log: 'round' }, { emit: 'a' }, { sleep: 'rest', hours: 1 }] },
    ],
    expect: { state: 'SUCCEEDED', log: ['round', 'round'], output: 'a a', warnings: 0 },
  },
  {
    name: 'a restart has all its attempts again',
    attempts: 2,
    code: [{ throw: 'first', fails: 1 }, { restart: [{ throw: 'second', fails: 1 }, { step: 'done' }] }],
    expect: { state: 'SUCCEEDED', attempt: 2, restarts: 1 },
  },
  {
    name: 'a cancel reaches a run that has restarted',
    code: [{ restart: [{ try: [{ waitFor: 'paid' }], catch: [{ status: 'cancelled' }] }] }],
    events: [{ waitingAt: 'paid', cancel: true }],
    expect: { state: 'CANCELLED', status: 'cancelled' },
  },
  {
    name: 'each sender gets its reply, also across a restart, or learns that none comes',
    code: [
      pause,
      { waitFor: 'add' },
      { reply: 'one' },
      { restart: [{ oldest: 'next', among }, { reply: 'two' }, { waitFor: 'add' }] },
    ],
    events: [1, 2, 3].map((hour) => ({ hour, signal: 'add', asks: true })),
    expect: { state: 'SUCCEEDED', replies: ['one', 'two', null] },
  },
  {
    name: 'a reply that the code does not await is stored',
    code: [{ waitFor: 'add' }, { reply: 'one', isAwaited: false }],
    events: [{ hour: 1, signal: 'add', asks: true }],
    expect: { state: 'SUCCEEDED', replies: ['one'], warnings: 0 },
  },
  {
    name: 'a reply needs no sender that waits, and a second one is refused',
    code: [{ waitFor: 'add' }, { reply: 'one' }, { reply: 'two' }],
    events: [{ hour: 1, signal: 'add' }],
    expect: { state: 'DEAD', got: { one: null, two: 'throws INVALID' } },
  },
];
