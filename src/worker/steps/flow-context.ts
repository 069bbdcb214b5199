/** What a flow's mailbox adds to a processor's context. */
import type { DateLike } from '../../base/option-values.js';
import type { AnySignals } from '../../model/task-signals.js';
import type { WaitOptions } from './step-context.js';

/** A signal, as `waitFor` gives it. After a wait for a single name, only `value` is enumerable. */
// biome-ignore lint/suspicious/noExplicitAny: the value is what the sender sent; the processor says what it expects
export interface SignalMessage<V = any, N extends string = string> {
  /** The signal's name. */
  readonly name: N;
  /** What was sent. If the task has `signals`, it is the output of the signal's schema. */
  readonly value: V;
  /** When the signal arrived, in milliseconds on the broker's clock. It is the same in each execution. */
  readonly sentMs: number;
  /**
   * Gives `client.ask` its answer, and resolves when that is on disk. It counts as a step. It does no harm if the sender
   * awaits no reply. A second reply to a message rejects with INVALID.
   */
  readonly reply: (value?: unknown) => Promise<void>;
}

/** The second argument of `waitFor` in a `FlowContext`. */
export interface SignalWaitOptions extends WaitOptions {
  /**
   * When the wait ends, instead of `timeoutMs`: a `Date`, or milliseconds since 1970. The wait still gets a signal that
   * arrived before then, even if that time has passed.
   */
  readonly until?: number | DateLike | undefined;
}

interface NoTimeLimit {
  readonly timeoutMs?: undefined;
  readonly until?: undefined;
}

/**
 * A `SignalMessage` from a wait for one undeclared name. Code for earlier releases may assign `{ value }` to a variable of
 * this type, so the other members are optional. As `any`, they can still be used without a check.
 */
// biome-ignore lint/suspicious/noExplicitAny: see above
type SingleMessage<V> = { readonly value: V; readonly name?: any; readonly sentMs?: any; readonly reply?: any };

/** `waitFor` without declared signals. */
interface WaitForAny {
  // biome-ignore lint/suspicious/noExplicitAny: as in `SignalMessage`
  <V = any>(name: string, options?: NoTimeLimit): Promise<SingleMessage<V>>;
  // biome-ignore lint/suspicious/noExplicitAny: as in `SignalMessage`
  <V = any>(name: string, options?: SignalWaitOptions): Promise<SingleMessage<V> | undefined>;
  // biome-ignore lint/suspicious/noExplicitAny: as in `SignalMessage`
  <V = any>(names: string | readonly string[], options?: NoTimeLimit): Promise<SignalMessage<V>>;
  // biome-ignore lint/suspicious/noExplicitAny: as in `SignalMessage`
  <V = any>(names: string | readonly string[], options?: SignalWaitOptions): Promise<SignalMessage<V> | undefined>;
}

type MessageOf<S, N> = N extends keyof S & string ? SignalMessage<S[N], N> : never;

interface WaitForDeclared<S> {
  <N extends keyof S & string>(names: N | readonly N[], options?: NoTimeLimit): Promise<MessageOf<S, N>>;
  <N extends keyof S & string>(
    names: N | readonly N[],
    options?: SignalWaitOptions,
  ): Promise<MessageOf<S, N> | undefined>;
}

/** The members of a `FlowContext` that a `TaskContext` lacks, or has with another type. */
export interface Mailbox<A, S = AnySignals> {
  /**
   * As in `Steps`. With a list, it takes the oldest signal that has one of these names, and leaves no wait open. Waits
   * with a list are identified by their order in the run, so later code may add names to a list.
   *
   * Rejects with INVALID if the task's `signals` lack a name, or if the signal can't be decoded or fails its schema.
   */
  readonly waitFor: string extends keyof S ? WaitForAny : WaitForDeclared<S>;
  /**
   * Sets the run's `status`, which clients read without a worker. Resolves when it is on disk. It counts as a step.
   * Rejects with TOO_LARGE above 64 KiB.
   */
  readonly setStatus: (status: unknown) => Promise<void>;
  /**
   * Write `return restart(args)`. The run then begins again with these arguments, an empty journal, no attempts used, and
   * new idempotency keys for its steps. It keeps its id, key, labels, status and unread signals. Open calls are cancelled.
   *
   * Rejects with INVALID if the arguments fail the task's schema. If the processor returns anything else after this call,
   * the run becomes a dead letter.
   */
  readonly restart: (...args: undefined extends A ? [args?: A] : [args: A]) => Promise<never>;
}
