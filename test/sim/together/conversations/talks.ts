/** The flows of the feature `conversations`, and what their code and their senders have seen. */
import type { Run } from '../../../../src/model/run.js';
import type { Dice } from '../features.js';

/** No other feature has runs in these apps. The second has only children. */
export const talkApps = ['forum', 'annex'] as const;
export const windowRecords = 7;
/** A step that `fails` is tried again and again. One that `breaks` fails for good, until its run is replayed. */
const stepWays = ['obeys', 'deaf', 'hangs', 'fails', 'breaks', 'pays'];

/**
 * - `stop` races a part against a signal and a sleep, and cancels all three.
 * - `auction` takes signals in a loop, until one timer is due.
 * - `approvals` races waits with different `about` in a loop, and cancels the losers.
 * - `window` has a few children at a time, and restarts while they are at work.
 * - `doomed` takes a signal, and fails until it is replayed.
 */
export type Kind = 'stop' | 'auction' | 'approvals' | 'window' | 'doomed';

export interface TalkArguments {
  readonly talk: string;
  /** Of a window, or of its child. */
  readonly record?: number;
  readonly isChild?: true;
}

/** The value of a signal. Only worker-2 accepts a `rare` one, and no worker a `bad` one. The flow rejects a `rude` one. */
export interface Remark {
  readonly id: string;
  readonly tone: 'good' | 'rude' | 'rare' | 'bad';
}

export interface Sent extends Remark {
  readonly about: string | undefined;
  /** It has arrived after `fromMs`. If `toMs` is finite, it has certainly arrived, and before then. */
  readonly fromMs: number;
  toMs: number;
  /** Where the code has got it. */
  place?: string;
  answer?: 'reply' | 'rejected' | 'set aside';
}

/** One flow, with its replays. */
export class Talk {
  readonly name: string;
  readonly kind: Kind;
  readonly dice: Dice;
  readonly sent: Map<string, Sent> = new Map();
  /** What the code has got at each place. */
  readonly got: Map<string, unknown> = new Map();
  /** What the functions of its steps, and those of its children, have done. */
  readonly did: Set<string> = new Set();
  /** When the timer of an auction is due. */
  dueMs = 0;
  /** True once a client has tried to cancel it, or to replay it. */
  isCancelled = false;
  isReplayed = false;
  /** Its last run, after the end. */
  view: Run | undefined;

  constructor(name: string, kind: Kind, dice: Dice) {
    this.name = name;
    this.kind = kind;
    this.dice = dice;
  }

  /** The record of a window whose child fails, or -1. */
  get failingRecord(): number {
    return this.dice.for('failing').pick(-1, -1, 1, 2);
  }

  /** What a `stop` cancels: a step, a sleep, a wait, or a child in that app. */
  get way(): string {
    return this.dice.for('part').pick(...stepWays, 'sleep', 'wait', ...talkApps, ...talkApps);
  }

  get isStep(): boolean {
    return this.kind === 'stop' && stepWays.includes(this.way);
  }

  get hasUndo(): boolean {
    return this.isStep && this.dice.unit('undo') < 0.4;
  }

  /** True if steps follow its signals. */
  get takesNotes(): boolean {
    return this.dice.unit('notes') < 0.6;
  }
}

export function talksOf(dice: Dice): Map<string, Talk> {
  const kinds: Kind[] = ['stop', 'stop', 'stop', 'stop', 'auction', 'approvals', 'window', 'doomed'];
  return new Map(kinds.map((kind, i) => [`${kind}-${i}`, new Talk(`${kind}-${i}`, kind, dice.for('talk', i))]));
}
