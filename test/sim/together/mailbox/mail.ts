/** The flows with a mailbox, and what their senders and processors have seen. */
import type { Run } from '../../../../src/model/run.js';
import type { Dice } from '../features.js';

/** No other feature has runs in this app. */
export const mailApp = 'post';

/**
 * What a room's flow does. All but a `chat` and a `race` end with signals unread.
 * - `chat` takes messages with a list, restarts or ends after a few, and frees its key.
 * - `race` is a chat that races two waits and a sleep instead. It restarts or ends after each message.
 * - `brief` is a chat that keeps its key.
 * - `deaf` reads nothing, and frees its key.
 * - `auction` takes all messages until its deadline.
 * - `vote` races two waits against its deadline, once.
 */
export type Kind = 'chat' | 'race' | 'brief' | 'deaf' | 'auction' | 'vote';

/** The runs with one idempotency key. */
export interface Room {
  readonly name: string;
  readonly kind: Kind;
  readonly keepsKey: boolean;
  readonly dice: Dice;
}

export function roomsOf(dice: Dice): Room[] {
  const kinds: Kind[] = ['chat', 'race', dice.for('third room').pick('chat', 'brief', 'deaf'), 'auction', 'vote'];
  return kinds.map((kind, i) => ({
    name: `${kind}-${i}`,
    kind,
    keepsKey: kind === 'brief' || kind === 'auction' || kind === 'vote',
    dice: dice.for('room', i),
  }));
}

export interface FlowArguments {
  readonly room: string;
  /** The letter that came with these arguments. */
  readonly sentWith: string;
  /** The deadline of an auction or a vote, in the world's time. */
  readonly dueMs: number;
  readonly restarts: number;
}

/** The value of a signal. */
export interface Contents {
  readonly id: string;
  /** If true, the flow reads it but doesn't reply. */
  readonly isIgnored: boolean;
  readonly padding: string;
}

/** Where in a flow's code a signal was handed out. */
export interface Place {
  readonly run: string;
  readonly restarts: number;
  readonly turn: number;
}

/** One signal. Its repetitions have the same idempotency key. */
export interface Letter {
  readonly id: string;
  readonly room: Room;
  readonly name: 'a' | 'b';
  /** True if it came with a way to start its run. */
  readonly canStart: boolean;
  /** It has arrived after `fromMs`, and if it is accepted, before `toMs`. */
  readonly fromMs: number;
  toMs: number;
  fate: 'accepted' | 'refused' | 'unknown';
  /** The same client has sent these just before, without awaiting them, and no call of them was repeated. */
  follows: readonly Letter[];
  /** What `ask` has ended with. */
  answer?: { readonly reply: unknown } | 'no reply';
  place?: Place;
  /** True once the flow's `reply` has resolved. */
  isReplied?: boolean;
}

/** What is known of one run. */
export interface Flow {
  readonly room: Room;
  /** The arguments with which it began. Undefined if its processor was never called. */
  first?: FlowArguments;
  restarts: number;
  /** The run after its end, unless it is no longer kept. */
  view?: Run | undefined;
  log?: string | undefined;
}

export class Mail {
  readonly rooms: readonly Room[];
  readonly letters: Map<string, Letter> = new Map();
  readonly flows: Map<string, Flow> = new Map();
  /** For each place, as JSON: the id of its letter, or '' if the timer has won. */
  readonly outcomes: Map<string, string> = new Map();
  /** For each idempotency key of a step: the id of the letter that it has handled. */
  readonly stepKeys: Map<string, string> = new Map();
  /** The deadline of auctions and votes. */
  dueMs = 0;

  constructor(rooms: readonly Room[]) {
    this.rooms = rooms;
  }

  room(name: string): Room {
    return this.rooms.find((room) => room.name === name)!;
  }

  flow(id: string, room: Room): Flow {
    if (!this.flows.has(id)) this.flows.set(id, { room, restarts: 0 });
    return this.flows.get(id)!;
  }
}

export const replyTo = (id: string): string => `reply to ${id}`;
