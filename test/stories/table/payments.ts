/** Steps that pay for each try: docs/guide/limits.md. */
import type { Story } from '../story.js';

export const payments: readonly Story[] = [
  {
    name: 'a step that pays is retried and replayed like any other',
    code: [
      { step: 'ask', uses: { ample: 5 }, used: { ample: 2 }, tries: 3, fails: 2 },
      { sleep: 'pause', hours: 1 },
    ],
    expect: { state: 'SUCCEEDED', did: ['ask', 'ask', 'ask'], got: { ask: 'ask' }, keys: { ask: 1 }, warnings: 0 },
  },
  {
    name: 'a step that waits for its budget uses no attempt, and a stored step pays nothing',
    budgets: { slow: { hours: 4 } },
    code: [
      { step: 'first', uses: { slow: 1 } },
      { log: 'between' },
      { step: 'second', uses: { slow: 1 } },
      { step: 'third', uses: { slow: 1 } },
    ],
    expect: { state: 'SUCCEEDED', did: ['first', 'second', 'third'], attempt: 1, log: ['between'], warnings: 0 },
  },
  {
    name: 'a cancel reaches a retry that waits for its budget',
    budgets: { daily: { hours: 24 } },
    code: [
      { try: [{ step: 'ask', uses: { daily: 1 }, tries: 3, fails: 1 }], catch: [{ step: 'undo', cancellable: false }] },
    ],
    events: [{ hour: 3, cancel: true }],
    expect: { state: 'CANCELLED', did: ['ask', 'undo'], got: { ask: 'throws the cancel' } },
  },
  {
    name: 'a step that undoes work waits for its budget after the cancel',
    budgets: { bank: { hours: 1.5 } },
    code: [
      { step: 'charge', uses: { bank: 1 } },
      { try: [{ waitFor: 'shipped' }], catch: [{ step: 'refund', uses: { bank: 1 }, cancellable: false }] },
    ],
    events: [{ hour: 1, cancel: true }],
    expect: { state: 'CANCELLED', did: ['charge', 'refund'] },
  },
  {
    name: 'a cancel waits for a step that is not cancellable and has no budget yet',
    budgets: { ledger: { hours: 1.5 } },
    code: [
      { step: 'open', uses: { ledger: 1 } },
      { step: 'close', uses: { ledger: 1 }, cancellable: false },
      { sleep: 'rest', hours: 24 },
    ],
    events: [{ hour: 1, cancel: true }],
    expect: { state: 'CANCELLED', did: ['open', 'close'], got: { rest: 'throws the cancel' } },
  },
  {
    name: 'what a step has not used is left for the next',
    budgets: { tokens: { hours: 24 } },
    code: [
      { step: 'cached', uses: { tokens: 1 }, used: { tokens: 0 } },
      { step: 'fresh', uses: { tokens: 1 } },
    ],
    expect: { state: 'SUCCEEDED', did: ['cached', 'fresh'] },
  },
  {
    name: 'a sleep wins a race against a step that waits for its budget',
    budgets: { scarce: { hours: 24 } },
    code: [
      { step: 'first', uses: { scarce: 1 } },
      {
        race: 'either',
        of: [
          { step: 'second', uses: { scarce: 1 } },
          { sleep: 'patience', hours: 2 },
        ],
      },
    ],
    expect: { state: 'SUCCEEDED', did: ['first'], got: { either: null } },
  },
  {
    name: 'a step whose budget is missing fails without a try',
    budgets: {},
    code: [{ step: 'ask', uses: { missing: 1 }, tries: 3 }],
    expect: { state: 'DEAD', did: [] },
  },
];
