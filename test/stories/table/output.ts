/** What a watcher has left when code runs again: docs/guide/output.md. */
import type { Code, Operation, Story } from '../story.js';

const pause: Operation = { sleep: 'pause', hours: 1 };

/** A chat that asks for an approval. A deploy puts `added` after its first message. */
function chat(added: Code): Code {
  const answer = { step: 'answer', does: [{ emit: 'wait' }] };
  return [
    { waitFor: 'say' },
    ...added,
    { emit: 'refund' },
    answer,
    { emit: 'approve?' },
    { waitFor: 'yes' },
    { emit: 'paid' },
  ];
}

const additions: Readonly<Record<string, Code>> = {
  status: [{ status: 'thinking' }],
  reply: [{ reply: 'got it' }],
  'step with catchUp': [{ step: 'audit', catchUp: true }],
  'step with catchUp and a retry': [{ step: 'audit', catchUp: true, tries: 2, fails: 1 }],
  'sleep with catchUp': [{ sleep: 'breather', hours: 1, catchUp: true }],
};

export const output: readonly Story[] = [
  ...Object.entries(additions).map(
    ([what, added]): Story => ({
      name: `a ${what} that a deploy adds repeats no output`,
      code: [...chat([]), { reply: 'done' }],
      events: [
        { hour: 1, signal: 'say' },
        { waitingAt: 'yes', deploy: [...chat(added), { reply: 'done' }] },
        { hour: 3, signal: 'yes' },
      ],
      expect: { state: 'SUCCEEDED', output: 'refund wait approve? paid', warnings: 0 },
    }),
  ),
  {
    name: 'values in and outside steps come once and in order',
    code: [
      { emit: 'one two' },
      { step: 'answer', does: [{ emit: 'three' }] },
      { emit: 'four' },
      pause,
      { emit: 'five' },
    ],
    expect: { state: 'SUCCEEDED', output: 'one two three four five', warnings: 0 },
  },
  {
    name: 'equal values are not taken for repeats',
    code: [{ emit: 'tick' }, pause, { emit: 'tick' }, { sleep: 'again', hours: 1 }, { emit: 'tick' }],
    expect: { state: 'SUCCEEDED', output: 'tick tick tick', warnings: 0 },
  },
  {
    name: 'the values of a failed try are discarded',
    code: [{ emit: 'answer:' }, { step: 'ask', tries: 2, fails: 1, does: [{ emit: 'hi', later: 'hello world' }] }],
    expect: { state: 'SUCCEEDED', output: 'answer: hello world' },
  },
  {
    name: 'the values of a step whose failure was caught are discarded',
    code: [
      {
        try: [{ step: 'large model', fails: 1, does: [{ emit: 'hi' }] }],
        catch: [{ step: 'small model', does: [{ emit: 'hello' }] }],
      },
    ],
    expect: { state: 'SUCCEEDED', output: 'hello' },
  },
  {
    name: 'the values of a failed last step are discarded when the run succeeds',
    code: [{ try: [{ step: 'ask', fails: 1, does: [{ emit: 'hi' }] }], catch: [{ emit: 'sorry' }] }],
    expect: { state: 'SUCCEEDED', output: 'sorry', warnings: 0 },
  },
  {
    name: 'the values of a failed attempt are discarded, except those before a stored step',
    attempts: 2,
    code: [
      { emit: 'answer:' },
      { step: 'load' },
      { emit: 'hi', later: 'hello world' },
      { throw: 'overloaded', fails: 1 },
    ],
    expect: { state: 'SUCCEEDED', output: 'answer: hello world' },
  },
  {
    name: 'a throttled try loses its values, and uses no try or attempt',
    code: [{ step: 'ask', tries: 1, fails: 1, error: 'Throttled', does: [{ emit: 'hi', later: 'hello' }] }],
    expect: { state: 'SUCCEEDED', did: ['ask', 'ask'], output: 'hello', attempt: 1 },
  },
  {
    name: 'a dead run keeps the values of its last execution',
    code: [{ emit: 'one' }, pause, { emit: 'two' }, { throw: 'overloaded' }],
    expect: { state: 'DEAD', output: 'one two' },
  },
  {
    name: 'a cancelled run keeps its values, and repeats none',
    code: [{ emit: 'waiting' }, { try: [pause], catch: [{ emit: 'stopped' }] }],
    events: [{ waitingAt: 'pause', cancel: true }],
    expect: { state: 'CANCELLED', output: 'waiting stopped', warnings: 0 },
  },
  {
    name: "a child's values are not in its caller's output",
    code: [{ emit: 'before' }, { call: 'ask', child: [{ emit: 'inside' }] }, { emit: 'after' }],
    expect: { state: 'SUCCEEDED', output: 'before after', warnings: 0 },
  },
  {
    name: 'a failed try loses only its own values, beside another step',
    code: [
      {
        all: [
          { step: 'body', tries: 2, fails: 1, does: [{ emit: 'x y', later: 'c d' }] },
          { step: 'title', does: [{ emit: 'a b' }] },
        ],
      },
    ],
    expect: { state: 'SUCCEEDED', output: 'a b c d', warnings: 0 },
  },
  {
    name: 'parallel branches repeat no values',
    code: [
      {
        all: [
          [{ sleep: 'long', hours: 2 }, { emit: 'three' }],
          [{ emit: 'one' }, pause, { emit: 'two' }],
        ],
      },
      { sleep: 'last', hours: 1 },
    ],
    expect: { state: 'SUCCEEDED', output: 'one two three', warnings: 0 },
  },
  {
    name: 'a value above 64 KiB fails the run',
    code: [{ emit: 'small' }, { emitBytes: 70_000 }, { step: 'save' }],
    expect: { state: 'DEAD', did: [], output: 'small' },
  },
  ...['yes go ahead now', 'do not wait any longer', 'go', 'do not'].map(
    (later): Story => ({
      name: `an answer outside steps that changes to "${later}" gets one warning`,
      code: [{ emit: 'do not go', later }, pause, { sleep: 'again', hours: 1 }],
      expect: { state: 'SUCCEEDED', warnings: 1 },
    }),
  ),
];
