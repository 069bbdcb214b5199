/** The language of flow stories. A story is plain data, so that each language can read it as JSON. */

export const hourMs = 3_600_000;
/** Each story ends within this time. */
export const hoursMax = 10;

/** Operations that are awaited one after the other. Its value is that of the last one. */
export type Code = readonly Operation[];
/** A single operation gives the promise of taskd itself to `all` or `race`. A list is an async function. */
export type Branch = Operation | Code;

type Costs = Readonly<Record<string, number>>;

export interface Failing {
  /** How many of the first calls throw. */
  readonly fails?: number | 'always';
  /** Default: `Declined`, a class of the user's. `RetryAfter` asks for 3 hours, and `Throttled` for one. */
  readonly error?: 'NonRetryable' | 'RetryAfter' | 'Throttled' | 'TimeoutError' | 'AbortError' | 'TypeError';
}

/** Its function notes `undo NAME`, with its own idempotency key, and the result that it got under the same name. */
export interface Undo extends Failing {
  /** Its `undoRetry`, with 20 minutes between the tries. */
  readonly tries?: number;
}

export interface Step extends Failing {
  readonly step: string;
  readonly undo?: Undo;
  /** The step has a time limit of 1 s. So many of the first calls take 2 s, ignore their signal, and then succeed. */
  readonly timesOut?: number;
  /** With `timesOut`: those calls take so many seconds instead, and then note `NAME ends late`. */
  readonly lateSeconds?: number;
  /** After a cancel `during` its first call, its function looks whether it should stop, and then returns. */
  readonly returnsEarly?: true;
  /** After `does`, its function waits until the code cancels the step. */
  readonly hangs?: true;
  /** What its function does before it returns or throws. */
  readonly does?: Code;
  /** Default: its name. */
  readonly returns?: unknown;
  /** Its `retry`, with 20 minutes between the tries. */
  readonly tries?: number;
  readonly cancellable?: false;
  readonly catchUp?: true;
  /** The budget `ample` always has room. Any other is missing, unless the story has it in `budgets`. */
  readonly uses?: Costs;
  /** What its function passes to `used`. */
  readonly used?: Costs;
}

export type Operation =
  | Step
  | { readonly sleep: string; readonly hours: number; readonly cancellable?: false; readonly catchUp?: true }
  | {
      readonly waitFor: string;
      readonly about?: string;
      readonly hours?: number;
      readonly untilHour?: number;
      readonly cancellable?: false;
      readonly catchUp?: true;
    }
  /** One wait for a list of signals. It gives `NAME: VALUE`. `untilHour` counts from the run's creation. */
  | { readonly oldest: string; readonly among: readonly string[]; readonly hours?: number; readonly untilHour?: number }
  /** Replies with this text to the latest message that a `waitFor` or an `oldest` outside races has given. */
  | { readonly reply: string; readonly isAwaited?: false }
  /** Instead of `reply`: rejects the message with a `Declined`. */
  | { readonly reject: string }
  /** Gives the whole hours since the run's creation. */
  | { readonly now: string }
  /** Sets this text as the status, or with `bytes`, a text of that length. */
  | { readonly status: string; readonly bytes?: number }
  /** Must be the last operation. The new arguments have this code. */
  | { readonly restart: Code }
  | {
      readonly call: string;
      readonly child: Code;
      readonly attempts?: number;
      readonly cancellable?: false;
      readonly undo?: Undo;
      /** The call's `keep`. */
      readonly keepsWork?: true;
      /** Default: the caller's app, `stories`. */
      readonly app?: 'other';
    }
  | { readonly patched: string; readonly new?: Code; readonly old?: Code }
  /** Emits each word. With `later`, it emits those words instead from the second time on. */
  | { readonly emit: string; readonly later?: string }
  | { readonly emitBytes: number }
  | { readonly log: string }
  /** A side effect outside steps. */
  | { readonly effect: string }
  /** A step that notes its name, with the context's stable id in the place of its idempotency key. */
  | { readonly stable: string }
  /** Slow I/O outside steps. The story's clock stands still until the run has ended. */
  | ({ readonly work: string } & Failing)
  | ({ readonly throw: string } & Failing)
  | { readonly try: Code; readonly catch: Code; readonly rethrow?: true }
  /** `queued` begins each branch when the last has ended. `settled` waits for all before it throws. */
  | { readonly all: readonly Branch[]; readonly queued?: true; readonly settled?: true }
  | { readonly race: string; readonly of: readonly Branch[] }
  /** Begins a branch, and keeps its promise for `join`. */
  | { readonly keep: string; readonly promise: Branch }
  | { readonly join: string }
  /** Cancels the promise of a `keep`. */
  | { readonly stop: string; readonly kept: string }
  /** Races the promise of a `keep` against a wait for the signal `collect`, until it wins. Gives the values. `each` is a step's name. */
  | { readonly collect: string; readonly until: string; readonly each?: string }
  /** Races the code against a timer of the language, which is due only after the execution has ended. */
  | { readonly timeLimit: Code };

type Moment =
  /** Whole hours after the submission. */
  | { readonly hour: number }
  /** The function of this step, or with `undo NAME` of its undo, is executing for the first time. */
  | { readonly during: string }
  /** The code has reached this operation, or with `undo NAME` that undo, and the run has left its worker. */
  | { readonly waitingAt: string };

export interface Signal {
  readonly signal: string;
  readonly value?: unknown;
  readonly about?: string;
  readonly idempotencyKey?: string;
  /** The sender waits for a reply. */
  readonly asks?: true;
  /** The signal can start a next run, which has this code. */
  readonly starts?: Code;
}

type Action =
  | Signal
  /** `isHeld`: until then, the run has waited for code that fits it. */
  | { readonly cancel: true; readonly force?: boolean; readonly isHeld?: true }
  | { readonly deploy: Code; readonly isHeld?: true }
  /** With `code`, the replay gets new arguments, which have this code. */
  | { readonly replay: true; readonly fromStep?: string; readonly code?: Code }
  /** Replays, purges or cancels the child of this call. */
  | { readonly child: string; readonly is: 'replayed' | 'purged' | 'cancelled' }
  | { readonly killWorker: true };

/** `loseAnswer`: the server stores this operation, but the connection breaks before the worker learns of that. */
export type Event = (Moment & Action) | { readonly loseAnswer: string };

/** Only the fields that a story gives are compared. After a replay, those about the run describe the new run. */
export interface Effects {
  readonly state: 'SUCCEEDED' | 'DEAD' | 'CANCELLED' | 'TIMED_OUT';
  readonly isUndoIncomplete?: boolean;
  /** The operations that the run's error names as not undone. */
  readonly left?: readonly string[];
  /** Each call of a step's function and each `effect`, also in children. An inner list may happen in any order. */
  readonly did?: readonly (string | readonly string[])[];
  /**
   * What the operations with these names gave the code, in every execution. A list says that this changed. A sleep and
   * a wait that has timed out give null. Errors are written as `throws Declined`.
   */
  readonly got?: Readonly<Record<string, unknown>>;
  readonly result?: unknown;
  readonly attempt?: number;
  readonly status?: unknown;
  readonly unreadSignals?: number;
  readonly restarts?: number;
  /** What each signal with `asks` has got, in their order. null: it was told that no reply comes. A rejection is 'rejected'. */
  readonly replies?: readonly unknown[];
  /** How many different idempotency keys each of these steps had. */
  readonly keys?: Readonly<Record<string, number>>;
  /** The words that a watcher has left after the discards. */
  readonly output?: string;
  /** The lines of the run's log that `log` has written. */
  readonly log?: readonly string[];
  /** The number of taskd's own lines in the run's log. A failed attempt has one too. */
  readonly warnings?: number;
  /** The operations that these lines name. */
  readonly warnsOf?: readonly string[];
  /** The final states of the children, by the names of their calls. */
  readonly children?: Readonly<Record<string, string>>;
  /** The codes of the errors with which the server has refused events. Default: none. */
  readonly refused?: readonly string[];
}

export interface Story {
  readonly name: string;
  /** An option of the processor. `stepRetry` gives 3 tries, with 20 minutes between them. `removed` lists `survey`, `item *`, `tax`, `grace` and `fax`. */
  readonly option?: 'stepRetry' | 'removed' | 'catchUp';
  /** The run's `attemptsMax`. Default: 1. */
  readonly attempts?: number;
  /** The run's `finishWithinMs`. */
  readonly finishHours?: number;
  /** Each takes a cost of 1 in so many hours. Stories share their app, so use names that no other has. */
  readonly budgets?: Readonly<Record<string, { readonly hours: number }>>;
  readonly code: Code;
  readonly events?: readonly Event[];
  readonly expect: Effects;
}

/** The arguments of a run. */
export interface Script {
  /** The file of the story's `Notes`. */
  readonly notes: string;
  readonly code: Code;
  readonly events: readonly Event[];
  /** A deploy doesn't change the code of a child. */
  readonly isChild?: true;
  /** The caller's cancel doesn't reach this child. */
  readonly isUncancellable?: boolean;
}

/** The values of all fields with this name, at any depth. */
export function fieldsIn(data: unknown, name: string): unknown[] {
  if (typeof data !== 'object' || data === null) return [];
  return Object.entries(data).flatMap(([key, value]) => [...(key === name ? [value] : []), ...fieldsIn(value, name)]);
}

export function uses(data: unknown, ...names: string[]): boolean {
  return names.some((name) => fieldsIn(data, name).length > 0);
}
