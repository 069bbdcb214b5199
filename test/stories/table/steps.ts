/** Steps, their failures and their names: docs/guide/steps.md. */
import type { Story } from '../story.js';

export const steps: readonly Story[] = [
  {
    name: 'a finished step does not run again after a sleep',
    code: [{ step: 'create' }, { sleep: 'pause', hours: 2 }, { step: 'welcome' }],
    expect: { state: 'SUCCEEDED', did: ['create', 'welcome'], result: 'welcome' },
  },
  {
    name: 'a step gives the same value in each execution, also an empty one',
    code: [
      { step: 'user', returns: { name: '张', tags: [1.5] } },
      { step: 'none', returns: null },
      { step: 'zero', returns: 0 },
      { sleep: 'pause', hours: 1 },
    ],
    expect: {
      state: 'SUCCEEDED',
      did: ['user', 'none', 'zero'],
      got: { user: { name: '张', tags: [1.5] }, none: null, zero: 0 },
    },
  },
  {
    name: 'code outside steps runs again after each wait',
    code: [{ effect: 'connect' }, { sleep: 'first', hours: 1 }, { step: 'mail' }, { sleep: 'second', hours: 1 }],
    expect: { state: 'SUCCEEDED', did: ['connect', 'connect', 'mail', 'connect'] },
  },
  {
    name: 'a catch does not run when the run leaves its worker',
    code: [{ try: [{ sleep: 'pause', hours: 1 }, { step: 'ship' }], catch: [{ effect: 'alarm' }] }],
    expect: { state: 'SUCCEEDED', did: ['ship'] },
  },
  {
    name: 'each line of the log is written once',
    code: [
      { log: 'begun' },
      { step: 'ask', does: [{ log: 'asking' }] },
      { log: 'not yet' },
      { sleep: 'first', hours: 1 },
      { log: 'not yet' },
      { sleep: 'second', hours: 1 },
      { log: 'done' },
    ],
    expect: { state: 'SUCCEEDED', log: ['begun', 'asking', 'not yet', 'not yet', 'done'] },
  },
  {
    name: 'the tries of a step share a key, and the code sees only the success',
    code: [{ step: 'charge', tries: 3, fails: 2 }],
    expect: { state: 'SUCCEEDED', did: ['charge', 'charge', 'charge'], got: { charge: 'charge' }, keys: { charge: 1 } },
  },
  {
    name: 'the last try throws StepFailed with its cause',
    code: [{ step: 'charge', tries: 2, fails: 'always' }, { step: 'ship' }],
    expect: { state: 'DEAD', did: ['charge', 'charge'], got: { charge: 'throws StepFailed of Declined' } },
  },
  {
    name: 'a caught StepFailed is thrown again in each execution',
    code: [
      { try: [{ step: 'card', tries: 1, fails: 1 }], catch: [{ step: 'invoice' }] },
      { sleep: 'pause', hours: 1 },
    ],
    expect: { state: 'SUCCEEDED', did: ['card', 'invoice'], got: { card: 'throws StepFailed of Declined' } },
  },
  {
    name: 'the error of a step or a child has its class in each execution',
    code: [
      { try: [{ step: 'parse', fails: 1, error: 'TypeError' }], catch: [] },
      { try: [{ step: 'check', tries: 1, fails: 1, error: 'TypeError' }], catch: [] },
      { try: [{ call: 'count', child: [{ throw: 'no lines', error: 'TypeError' }] }], catch: [] },
      { sleep: 'pause', hours: 1 },
    ],
    expect: {
      state: 'SUCCEEDED',
      did: ['parse', 'check'],
      got: {
        parse: 'throws TypeError',
        check: 'throws StepFailed of TypeError',
        count: 'throws StepFailed of TypeError',
      },
    },
  },
  {
    name: 'NonRetryable ends the tries of a step',
    code: [{ step: 'charge', tries: 3, fails: 1, error: 'NonRetryable' }],
    expect: { state: 'DEAD', did: ['charge'], got: { charge: 'throws StepFailed of NonRetryable' } },
  },
  {
    name: 'RetryAfter sets the delay before the next try',
    code: [
      { step: 'charge', tries: 2, fails: 1, error: 'RetryAfter' },
      { waitFor: 'paid', hours: 2 },
    ],
    events: [{ hour: 4, signal: 'paid' }],
    expect: { state: 'SUCCEEDED', did: ['charge', 'charge'], result: 'paid' },
  },
  {
    name: 'stepRetry gives tries to each step that sets none',
    option: 'stepRetry',
    code: [
      { step: 'reserve', fails: 2 },
      { step: 'charge', tries: 1, fails: 1 },
    ],
    expect: { state: 'DEAD', did: ['reserve', 'reserve', 'reserve', 'charge'] },
  },
  {
    name: 'a step without retries throws its own error',
    code: [{ step: 'charge', fails: 1 }, { step: 'ship' }],
    expect: { state: 'DEAD', did: ['charge'], got: { charge: 'throws Declined' } },
  },
  {
    name: 'a failure stays once the code has gone on to another step',
    code: [
      { try: [{ step: 'charge', fails: 1 }], catch: [{ step: 'release' }] },
      { sleep: 'pause', hours: 1 },
    ],
    expect: { state: 'SUCCEEDED', did: ['charge', 'release'], got: { charge: 'throws Declined' } },
  },
  {
    name: 'a failure stays once the code has gone on to a wait',
    code: [{ try: [{ step: 'charge', fails: 1 }], catch: [{ sleep: 'pause', hours: 1 }, { step: 'remind' }] }],
    expect: { state: 'SUCCEEDED', did: ['charge', 'remind'], got: { charge: 'throws Declined' } },
  },
  {
    name: 'the next attempt tries a failed step again, with the same key',
    attempts: 3,
    code: [
      { step: 'reserve' },
      { sleep: 'pause', hours: 1 },
      { try: [{ step: 'charge', fails: 1 }], catch: [], rethrow: true },
    ],
    expect: { state: 'SUCCEEDED', did: ['reserve', 'charge', 'charge'], keys: { charge: 1 }, attempt: 2 },
  },
  {
    name: 'a stored failure that is rethrown uses no further attempt',
    attempts: 3,
    code: [{ try: [{ step: 'charge', fails: 1 }], catch: [{ step: 'release' }], rethrow: true }],
    expect: { state: 'DEAD', did: ['charge', 'release'], attempt: 1 },
  },
  {
    name: 'an uncaught StepFailed uses no further attempt',
    attempts: 3,
    code: [{ step: 'charge', tries: 2, fails: 2 }],
    expect: { state: 'DEAD', did: ['charge', 'charge'], attempt: 1 },
  },
  {
    name: 'a second step with the same name is refused',
    code: [{ step: 'mail' }, { step: 'mail' }],
    expect: { state: 'DEAD', did: ['mail'], got: { mail: ['mail', 'throws INVALID'] } },
  },
  {
    name: 'a sleep cannot have the name of a step',
    code: [{ step: 'mail' }, { sleep: 'mail', hours: 1 }],
    expect: { state: 'DEAD', got: { mail: ['mail', 'throws INVALID'] } },
  },
  {
    name: 'a lost answer repeats no step, child or value, and loses no signal',
    code: [
      { step: 'charge', does: [{ emit: 'thank you' }] },
      { call: 'deliver', child: [{ step: 'print' }] },
      { sleep: 'pause', hours: 2 },
      { waitFor: 'packed' },
    ],
    events: [
      { loseAnswer: 'charge' },
      { loseAnswer: 'deliver' },
      { hour: 1, signal: 'packed' },
      { loseAnswer: 'packed' },
    ],
    expect: { state: 'SUCCEEDED', did: ['charge', 'print'], output: 'thank you', result: 'packed' },
  },
  {
    name: 'a step whose worker dies runs again with the same key',
    attempts: 2,
    code: [{ step: 'reserve' }, { step: 'charge', does: [{ emit: 'thank you' }] }],
    events: [{ during: 'charge', killWorker: true }],
    expect: { state: 'SUCCEEDED', did: ['reserve', 'charge', 'charge'], keys: { charge: 1 }, output: 'thank you' },
  },
  {
    name: 'a step inside a step is not repeated when the outer one is tried again',
    code: [{ step: 'outer', tries: 2, fails: 1, does: [{ step: 'inner' }] }],
    expect: { state: 'SUCCEEDED', did: ['outer', 'inner', 'outer'] },
  },
];
