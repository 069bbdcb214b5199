/** A step's function awaits a helper of the flow, whose next step may not begin: docs/reference/rules/flows.md. */
import type { Code, Step, Story } from '../story.js';

function report(helper: Code, render: Partial<Step> = {}): Code {
  return [
    { keep: 'data', promise: helper },
    { step: 'render', does: [{ join: 'data' }], ...render },
  ];
}

const [logIn, load] = [{ step: 'log in' }, { step: 'load' }] as const;
const cancel = { during: 'log in', cancel: true } as const;

export const stalls: readonly Story[] = [
  {
    name: 'a step may await a helper that does steps',
    code: report([logIn, load]),
    expect: { state: 'SUCCEEDED', did: [['log in', 'render'], 'load'] },
  },
  {
    name: 'a cancel ends a step that awaits a helper',
    code: report([logIn, load]),
    events: [cancel],
    expect: { state: 'CANCELLED', did: [['log in', 'render']] },
  },
  {
    name: 'a step that awaits a helper stores nothing that it makes of the cancel',
    code: report([logIn, load], { does: [{ try: [{ join: 'data' }], catch: [] }] }),
    events: [cancel],
    expect: { state: 'CANCELLED', did: [['log in', 'render']] },
  },
  {
    name: 'a step that is not cancellable fails if it awaits a helper that gets the cancel',
    attempts: 5,
    code: report([logIn, load], { cancellable: false }),
    events: [cancel],
    expect: { state: 'DEAD', isUndoIncomplete: true },
  },
  {
    name: 'a run is held although a step awaits the helper that does not fit it',
    code: [{ step: 'price' }, { waitFor: 'go' }],
    events: [
      { waitingAt: 'go', deploy: report([load], { catchUp: true }) },
      // Each try of the held run takes 10 s, so the old code returns within the hour.
      { hour: 1, signal: 'go' },
      { hour: 1, deploy: [{ step: 'price' }, { waitFor: 'go' }], isHeld: true },
    ],
    expect: { state: 'SUCCEEDED', attempt: 1 },
  },
];
