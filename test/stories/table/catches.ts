/** A cancel that meets the code's own undoing, in a `catch`: docs/guide/undo.md. */
import type { Code, Operation, Step, Story } from '../story.js';

const refund: Step = { step: 'refund', cancellable: false };
const shaky = { step: 'refund', tries: 3, fails: 1 } as const;
const outOfStock: Step = { step: 'ship', fails: 'always' };
const delivery: Operation = { waitFor: 'delivered' };
const cancel = { waitingAt: 'delivered', cancel: true } as const;

/** Charges, and then does `work`. After any error, it does `undo` and rethrows. */
function order(work: Operation, undo: Code): Code {
  return [{ step: 'charge' }, { try: [work], catch: undo, rethrow: true }];
}

const pauses = { sleep: { sleep: 'settle', hours: 3 }, wait: { waitFor: 'settle', hours: 3 } } as const;

const aboutPauses = Object.entries(pauses).flatMap(([kind, pause]): Story[] => [
  {
    name: `a ${kind} that is refused before a refund is named`,
    code: order(delivery, [pause, refund]),
    events: [cancel],
    expect: { state: 'CANCELLED', did: ['charge'], isUndoIncomplete: true, left: ['settle'], warnsOf: ['settle'] },
  },
  {
    name: `a refused ${kind} is still named after the retry of a later step`,
    code: order(delivery, [{ try: [pause], catch: [{ ...shaky, cancellable: false }] }]),
    events: [cancel],
    expect: { state: 'CANCELLED', did: ['charge', 'refund', 'refund'], left: ['settle'] },
  },
  {
    name: `a ${kind} that is not cancellable takes its hours before the refund`,
    code: order(delivery, [{ ...pause, cancellable: false }, refund, { now: 'time' }]),
    events: [cancel],
    expect: { state: 'CANCELLED', did: ['charge', 'refund'], got: { time: 3 }, isUndoIncomplete: false },
  },
  {
    name: `a cancel passes over an open ${kind} that is not cancellable`,
    code: order(outOfStock, [{ ...pause, cancellable: false }, refund, { step: 'mail' }]),
    events: [{ waitingAt: 'settle', cancel: true }],
    expect: { state: 'CANCELLED', did: ['charge', 'ship', 'refund'], got: { settle: null, mail: 'throws the cancel' } },
  },
  {
    name: `the undos wait for a ${kind} that is not cancellable`,
    code: [{ step: 'room', undo: {} }, ...order(delivery, [{ ...pause, cancellable: false }, refund])],
    events: [cancel],
    expect: { state: 'CANCELLED', did: ['room', 'charge', 'refund', 'undo room'], isUndoIncomplete: false },
  },
]);

export const catches: readonly Story[] = [
  ...aboutPauses,
  {
    name: 'a wait that is not cancellable gets its signal after the cancel',
    code: order(delivery, [{ waitFor: 'returned', cancellable: false }, refund]),
    events: [cancel, { hour: 4, signal: 'returned', value: 'parcel' }],
    expect: { state: 'CANCELLED', did: ['charge', 'refund'], got: { returned: 'parcel' }, isUndoIncomplete: false },
  },
  {
    name: 'a cancel with force ends a wait that is not cancellable',
    code: order(delivery, [{ waitFor: 'returned', cancellable: false }, refund]),
    events: [cancel, { hour: 4, cancel: true, force: true }],
    expect: { state: 'CANCELLED', did: ['charge'], isUndoIncomplete: true },
  },
  {
    name: 'a sleep that is not cancellable does not delay the cancel of another branch, but the run waits for it',
    code: [
      {
        all: [
          [{ sleep: 'settle', hours: 3, cancellable: false }, refund],
          [{ try: [delivery], catch: [{ step: 'release', cancellable: false }], rethrow: true }],
        ],
      },
    ],
    events: [cancel],
    expect: { state: 'CANCELLED', did: ['release', 'refund'], isUndoIncomplete: false },
  },
  {
    name: 'a wait that is not cancellable, and has lost its race, does not keep the run from ending',
    code: order(delivery, [
      {
        race: 'parcel',
        of: [
          { waitFor: 'returned', cancellable: false },
          { sleep: 'limit', hours: 2, cancellable: false },
        ],
      },
      refund,
    ]),
    events: [cancel],
    expect: { state: 'CANCELLED', did: ['charge', 'refund'], isUndoIncomplete: false },
  },
  {
    name: 'the code can cancel a wait that is not cancellable',
    code: [
      { step: 'room', undo: {} },
      ...order(delivery, [
        { keep: 'parcel', promise: { waitFor: 'returned', cancellable: false } },
        { sleep: 'limit', hours: 2, cancellable: false },
        { stop: 'enough', kept: 'parcel' },
        refund,
      ]),
    ],
    events: [cancel],
    expect: { state: 'CANCELLED', did: ['room', 'charge', 'refund', 'undo room'], got: { enough: true } },
  },
  {
    name: 'waits that are not cancellable take a signal whose earlier waits have got the cancel',
    code: order(delivery, [{ try: [delivery], catch: [{ waitFor: 'delivered', cancellable: false }, refund] }]),
    events: [cancel, { hour: 2, signal: 'delivered' }],
    expect: { state: 'CANCELLED', did: ['charge', 'refund'], got: { 'delivered #3': 'delivered' } },
  },
  {
    name: 'a refund after a failure and a sleep that is not cancellable is named',
    code: order(outOfStock, [{ sleep: 'settle', hours: 3, cancellable: false }, { step: 'refund' }]),
    events: [{ waitingAt: 'settle', cancel: true }],
    expect: { state: 'CANCELLED', left: ['refund'] },
  },
  {
    name: 'a catch that has refunded, and rethrows a failure from before the cancel, leaves nothing',
    code: order(outOfStock, [{ ...shaky, cancellable: false }]),
    events: [{ waitingAt: 'refund', cancel: true }],
    expect: { state: 'CANCELLED', did: ['charge', 'ship', 'refund', 'refund'], isUndoIncomplete: false },
  },
  {
    name: 'a failure from before the cancel that the code only passes on is no clean cancel',
    code: [
      { keep: 'parcel', promise: { ...outOfStock, tries: 1 } },
      { sleep: 'pause', hours: 2, cancellable: false },
      { join: 'parcel' },
    ],
    events: [{ hour: 1, cancel: true }],
    expect: { state: 'DEAD' },
  },
  {
    name: 'a step is not named for the caught failure of another branch',
    code: [
      { all: [[{ try: [outOfStock], catch: [] }], [{ step: 'pack' }, { step: 'weigh' }, { ...shaky, step: 'label' }]] },
    ],
    events: [{ waitingAt: 'label', cancel: true }],
    expect: { state: 'CANCELLED', isUndoIncomplete: false },
  },
  {
    name: 'the sleep that gets the cancel does not count as refused',
    code: [{ step: 'charge' }, { sleep: 'settle', hours: 3 }],
    events: [{ during: 'charge', cancel: true }],
    expect: { state: 'CANCELLED', isUndoIncomplete: false },
  },
  {
    name: 'a restart after a caught cancel does not count as refused',
    code: [{ try: [delivery], catch: [] }, { restart: [{ step: 'next round' }] }],
    events: [cancel],
    expect: { state: 'CANCELLED', restarts: 0, isUndoIncomplete: false },
  },
  ...Object.entries<Code>({
    'a failure': order(outOfStock, [shaky]),
    'the last try of a step': order({ ...outOfStock, tries: 1 }, [shaky]),
    'a failure and a status': order(outOfStock, [{ status: 'refunding' }, shaky]),
    'a failure, beside a step with an undo': [{ step: 'room', undo: {} }, ...order(outOfStock, [shaky])],
  }).map(
    ([what, code]): Story => ({
      name: `a refund after ${what} is named if the cancel ends its tries`,
      code,
      events: [{ waitingAt: 'refund', cancel: true }],
      expect: { state: 'CANCELLED', isUndoIncomplete: true, left: ['refund'] },
    }),
  ),
  {
    name: 'the one of two refunds after a failure is named whose tries the cancel ends',
    code: order(outOfStock, [{ all: [{ step: 'release' }, shaky] }]),
    events: [{ waitingAt: 'refund', cancel: true }],
    expect: { state: 'CANCELLED', left: ['refund'] },
  },
  {
    name: 'a call after a failure is named if the cancel ends its child',
    code: order(outOfStock, [{ call: 'pay back', child: [shaky] }]),
    events: [{ waitingAt: 'refund', cancel: true }],
    expect: { state: 'CANCELLED', did: ['charge', 'ship', 'refund'], isUndoIncomplete: true, left: ['pay back'] },
  },
  {
    name: 'a refund after a failure gets its next try if it is not cancellable',
    code: order(outOfStock, [
      { ...shaky, cancellable: false },
      { sleep: 'end', hours: 1 },
    ]),
    events: [{ waitingAt: 'refund', cancel: true }],
    expect: { state: 'CANCELLED', did: ['charge', 'ship', 'refund', 'refund'], isUndoIncomplete: false },
  },
  {
    name: 'a step that is retried long after a caught failure is not named',
    code: [{ try: [outOfStock], catch: [{ step: 'reorder' }] }, shaky],
    events: [{ waitingAt: 'refund', cancel: true }],
    expect: { state: 'CANCELLED', isUndoIncomplete: false },
  },
  {
    name: 'a wait after a caught failure is not named',
    code: [{ try: [outOfStock], catch: [] }, delivery],
    events: [cancel],
    expect: { state: 'CANCELLED', isUndoIncomplete: false },
  },
];
