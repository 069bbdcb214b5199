/** Children: docs/guide/steps.md. */
import type { Step, Story } from '../story.js';

const room: Step = { step: 'room', undo: {} };
const charge: Step = { step: 'charge', undo: {} };
const fail: Step = { step: 'confirm', fails: 'always' };

export const children: readonly Story[] = [
  {
    name: 'a child is created once, and gives its result in each execution',
    code: [
      { call: 'label', child: [{ step: 'print', returns: 7 }] },
      { sleep: 'pause', hours: 1 },
    ],
    expect: { state: 'SUCCEEDED', did: ['print'], got: { label: 7 } },
  },
  {
    name: 'a child can call a child, and each run has its own names and keys',
    code: [
      { step: 'audit' },
      { call: 'next', child: [{ step: 'audit' }, { call: 'next', child: [{ step: 'audit', returns: 3 }] }] },
    ],
    expect: { state: 'SUCCEEDED', keys: { audit: 3 }, result: 3 },
  },
  {
    name: 'a failed child throws StepFailed with its cause',
    code: [{ call: 'pay', child: [{ throw: 'no funds' }] }, { step: 'ship' }],
    expect: { state: 'DEAD', did: [], got: { pay: 'throws StepFailed of Declined' } },
  },
  {
    name: 'a child whose failure was caught does not run again',
    code: [
      { try: [{ call: 'pay', child: [{ step: 'card', fails: 1 }] }], catch: [{ step: 'invoice' }] },
      { sleep: 'pause', hours: 1 },
    ],
    expect: { state: 'SUCCEEDED', did: ['card', 'invoice'], got: { pay: 'throws StepFailed of Declined' } },
  },
  {
    name: 'a caller that is undone names a call whose child keeps work that has an undo',
    code: [room, { call: 'pay', child: [charge] }, fail],
    expect: { state: 'DEAD', did: ['room', 'charge', 'confirm', 'undo room'], isUndoIncomplete: true, left: ['pay'] },
  },
  {
    name: "a call with keep leaves its child's work, and the caller's undoing is complete",
    code: [room, { call: 'pay', child: [charge], keepsWork: true }, fail],
    expect: { state: 'DEAD', did: ['room', 'charge', 'confirm', 'undo room'], isUndoIncomplete: false },
  },
  {
    name: "a call's own undo answers for its child's work",
    code: [{ call: 'pay', child: [charge], undo: {} }, fail],
    expect: { state: 'DEAD', did: ['charge', 'confirm', 'undo pay'], isUndoIncomplete: false },
  },
  {
    name: 'a call cannot have both keep and an undo',
    code: [{ call: 'pay', child: [charge], keepsWork: true, undo: {} }],
    expect: { state: 'DEAD', did: [] },
  },
  {
    name: "a caller without undos inherits its child's incomplete undoing",
    code: [{ call: 'pay', child: [{ step: 'charge', undo: { fails: 'always', error: 'NonRetryable' } }, fail] }],
    expect: { state: 'DEAD', isUndoIncomplete: true, left: ['pay'] },
  },
  {
    name: 'a child has its own attempts',
    code: [{ call: 'pay', attempts: 2, child: [{ step: 'card', fails: 1 }] }],
    expect: { state: 'SUCCEEDED', did: ['card', 'card'], attempt: 1 },
  },
  {
    name: "a child does not get its caller's signals",
    code: [{ call: 'ask', child: [{ waitFor: 'paid', hours: 2 }] }, { waitFor: 'paid' }],
    events: [{ hour: 1, signal: 'paid' }],
    expect: { state: 'SUCCEEDED', got: { ask: null }, result: 'paid' },
  },
  {
    name: 'an unfinished child is cancelled when its caller ends',
    code: [
      {
        race: 'first',
        of: [
          { call: 'quote', child: [{ sleep: 'think', hours: 3 }, { step: 'offer' }] },
          { sleep: 'deadline', hours: 1 },
        ],
      },
    ],
    expect: { state: 'SUCCEEDED', did: [], children: { quote: 'CANCELLED' } },
  },
];
