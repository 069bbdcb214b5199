/** Cancelling a part, `about`, timers against signals, and the children of a restart: docs/guide/signals.md. */
import type { Code, Event, Operation, Story } from '../story.js';

const pause: Operation = { sleep: 'pause', hours: 2 };
const short: Operation = { sleep: 'short', hours: 1 };
const stop: Operation = { stop: 'stopped', kept: 'part' };
const outcome: Operation = { try: [{ join: 'part' }], catch: [] };
const part = (promise: Operation): Operation => ({ keep: 'part', promise });
/** The part loses a race, and is cancelled. The pause makes a later execution repeat that. */
const loses = (promise: Operation, to: Operation = short): Code => [
  part(promise),
  { race: 'first', of: [{ join: 'part' }, to] },
  stop,
  outcome,
  pause,
];
const wasStopped = { stopped: true, part: 'throws StepCancelled' };
const bids = (...hours: number[]): Event[] => hours.map((hour, i) => ({ hour, signal: 'bid', value: i + 1 }));
const slowChild: Code = [{ step: 'book', undo: {} }, { sleep: 'transit', hours: 5 }, { step: 'deliver' }];

export const conversations: readonly Story[] = [
  {
    name: 'a step is stopped in its function, and keeps its output',
    code: loses({ step: 'answer', does: [{ emit: 'half' }], hangs: true, tries: 3 }, { waitFor: 'stop' }),
    events: [{ during: 'answer', signal: 'stop' }],
    expect: { state: 'SUCCEEDED', did: ['answer'], got: wasStopped, output: 'half' },
  },
  {
    name: 'a cancelled step gets no further try',
    code: loses({ step: 'charge', tries: 3, fails: 1, error: 'RetryAfter' }),
    expect: { state: 'SUCCEEDED', did: ['charge'], got: wasStopped },
  },
  {
    name: 'a cancelled step that waits for a budget spends nothing',
    budgets: { 'of cancelled': { hours: 3 } },
    code: [
      { step: 'first', uses: { 'of cancelled': 1 } },
      ...loses({ step: 'second', uses: { 'of cancelled': 1 } }),
      { step: 'third', uses: { 'of cancelled': 1 } },
      { now: 'end' },
    ],
    expect: { state: 'SUCCEEDED', did: ['first', 'third'], got: { ...wasStopped, end: 3 } },
  },
  {
    name: 'a step that is cancelled at once never begins',
    code: [part({ step: 'charge', undo: {} }), stop, outcome, pause, { throw: 'end' }],
    expect: { state: 'DEAD', did: [], got: wasStopped, isUndoIncomplete: false },
  },
  {
    name: 'the cancel of a step that has ended gives false',
    code: [part({ step: 'charge' }), short, stop, outcome, pause],
    expect: { state: 'SUCCEEDED', did: ['charge'], got: { stopped: false, part: 'charge' } },
  },
  {
    name: 'a sleep can be cancelled',
    code: [...loses({ sleep: 'long', hours: 9 }), { now: 'end' }],
    expect: { state: 'SUCCEEDED', got: { ...wasStopped, end: 3 } },
  },
  {
    name: 'a cancelled wait takes no signal, so the next one gets it',
    code: [...loses({ waitFor: 'paid' }), { waitFor: 'paid' }, { sleep: 'last', hours: 1 }],
    events: [{ hour: 2, signal: 'paid' }],
    expect: { state: 'SUCCEEDED', got: { ...wasStopped, 'paid #2': 'paid' }, unreadSignals: 0 },
  },
  {
    name: 'a wait that is cancelled at once leaves its signal in the inbox',
    code: [pause, part({ waitFor: 'paid' }), stop, short, { waitFor: 'paid' }],
    events: [{ hour: 1, signal: 'paid' }],
    expect: { state: 'SUCCEEDED', got: { stopped: true, 'paid #2': 'paid' } },
  },
  {
    name: 'a signal that nobody has read after a cancel goes to the restart',
    code: [part({ waitFor: 'paid' }), pause, stop, { restart: [{ oldest: 'next', among: ['paid'] }] }],
    events: [{ hour: 1, signal: 'paid' }],
    expect: { state: 'SUCCEEDED', got: { stopped: false, next: 'paid: paid' } },
  },
  ...([{}, { app: 'other' }] as const).map(
    (where): Story => ({
      name: `a cancelled child undoes its steps before its caller goes on${'app' in where ? ', in another app' : ''}`,
      code: [...loses({ call: 'trip', child: slowChild, ...where }).slice(0, -1), { step: 'next' }, pause],
      expect: {
        state: 'SUCCEEDED',
        did: ['book', 'undo book', 'next'],
        got: wasStopped,
        children: { trip: 'CANCELLED' },
      },
    }),
  ),
  {
    name: 'a replay keeps what the code has cancelled',
    code: [...loses({ call: 'trip', child: slowChild }).slice(0, -1), { step: 'ship', fails: 1 }],
    events: [{ hour: 2, replay: true }],
    expect: { state: 'SUCCEEDED', did: ['book', 'undo book', 'ship', 'ship'], got: wasStopped },
  },
  {
    name: 'a replay from the winner of a race opens the cancelled loser again',
    code: [
      { step: 'first' },
      ...loses({ waitFor: 'paid' }, { step: 'answer' }).slice(0, -1),
      { step: 'ship', fails: 1 },
    ],
    events: [{ hour: 1, replay: true, fromStep: 'answer' }],
    expect: { state: 'SUCCEEDED', did: ['first', 'answer', 'ship', 'answer', 'ship'], got: wasStopped },
  },
  {
    name: 'a run that has cancelled a part can still be cancelled and undone',
    code: [{ step: 'charge', undo: {} }, ...loses({ waitFor: 'paid' })],
    events: [{ waitingAt: 'pause', cancel: true }],
    expect: { state: 'CANCELLED', did: ['charge', 'undo charge'], got: { ...wasStopped, pause: 'throws the cancel' } },
  },
  {
    name: 'an uncaught StepCancelled makes a dead letter at once',
    attempts: 3,
    code: [part(pause), stop, { join: 'part' }],
    expect: { state: 'DEAD', attempt: 1 },
  },
  {
    name: 'a loop of waits gets the signals that came before its timer was due',
    code: [
      short,
      { keep: 'closing', promise: { sleep: 'closing', hours: 0 } },
      { collect: 'bid', until: 'closing' },
      pause,
    ],
    events: bids(0, 0, 0, 2),
    expect: { state: 'SUCCEEDED', got: { bid: [1, 2, 3] } },
  },
  {
    name: 'a loop with a step after each signal gets the timely ones, although its timer is due',
    code: [
      { keep: 'closing', promise: { sleep: 'closing', hours: 2 } },
      { sleep: 'away', hours: 4 },
      { collect: 'bid', until: 'closing', each: 'note' },
      pause,
    ],
    events: bids(1, 1, 3),
    expect: { state: 'SUCCEEDED', did: ['note 1', 'note 2'], got: { bid: [1, 2] } },
  },
  {
    name: 'a late answer does not reach the next wait',
    code: [{ waitFor: 'approval', about: 'small', hours: 1 }, { waitFor: 'approval', about: 'large' }, pause],
    events: [
      { hour: 2, signal: 'approval', about: 'small', value: 'yes' },
      { hour: 2, signal: 'approval', value: 'yes' },
      { hour: 3, signal: 'approval', about: 'large', value: 'no' },
    ],
    expect: { state: 'SUCCEEDED', got: { approval: null, 'approval #2': 'no' }, unreadSignals: 2 },
  },
  {
    name: 'several waits for one name each get their own signal',
    code: [
      { all: [{ waitFor: 'approval', about: 'a' }, { waitFor: 'approval', about: 'b' }, { waitFor: 'approval' }] },
      pause,
      { waitFor: 'approval', about: 'a' },
    ],
    events: [
      { hour: 1, signal: 'approval', about: 'b', value: 'to b' },
      { hour: 1, signal: 'approval', value: 'to any' },
      { hour: 2, signal: 'approval', about: 'a', value: 'to a' },
      { hour: 3, signal: 'approval', about: 'a', value: 'again' },
    ],
    expect: { state: 'SUCCEEDED', result: 'again', unreadSignals: 0 },
  },
  {
    name: 'a rejected ask fails its sender, and the flow goes on',
    code: [{ waitFor: 'add' }, { reject: 'first' }, { waitFor: 'add' }, { reply: 'added' }],
    events: [
      { hour: 1, signal: 'add', asks: true },
      { hour: 2, signal: 'add', asks: true },
    ],
    expect: { state: 'SUCCEEDED', replies: ['rejected', 'added'] },
  },
  {
    name: 'a restart waits for its children',
    code: [part({ call: 'trip', child: slowChild }), { restart: [{ step: 'next' }] }],
    expect: { state: 'SUCCEEDED', did: ['book', 'deliver', 'next'], restarts: 1 },
  },
  {
    name: 'a restart does not wait for a child that the code has cancelled',
    code: [part({ call: 'trip', child: slowChild }), short, stop, { restart: [{ now: 'next' }] }],
    expect: { state: 'SUCCEEDED', did: ['book', 'undo book'], got: { next: 1 } },
  },
  {
    name: "a child's failure that no code has caught takes the place of the restart",
    code: [part({ call: 'record', child: [{ step: 'write', fails: 1 }] }), { restart: [{ step: 'next' }] }],
    expect: { state: 'DEAD', did: ['write'], restarts: 0 },
  },
  {
    name: "a restart follows a child's failure that the code has caught",
    code: [
      part({ try: [{ call: 'record', child: [{ step: 'write', fails: 1 }] }], catch: [] }),
      { restart: [{ step: 'next' }] },
    ],
    expect: { state: 'SUCCEEDED', did: ['write', 'next'] },
  },
  {
    name: 'now is the same in each execution, and follows the clock',
    code: [{ now: 'start' }, pause, { now: 'middle' }, short],
    expect: { state: 'SUCCEEDED', got: { start: 0, middle: 2 } },
  },
  {
    name: 'now still answers after a cancel',
    code: [short, { try: [pause], catch: [{ now: 'end' }], rethrow: true }],
    events: [{ waitingAt: 'pause', cancel: true }],
    expect: { state: 'CANCELLED', got: { end: 1 } },
  },
  {
    name: 'a time keeps its value although an earlier one was removed',
    code: [{ now: 'start' }, short, { now: 'middle' }, pause],
    events: [{ waitingAt: 'pause', deploy: [short, { now: 'middle' }, pause] }],
    expect: { state: 'SUCCEEDED', got: { middle: 1 } },
  },
];
