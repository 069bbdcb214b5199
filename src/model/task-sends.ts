/** The types of what a task sends while it runs: its output, its status and its replies. Nothing here exists at run time. */
import type { ResultValue, RunId } from './tasks.js';

/** The type argument of a task's `sends` if there is none: any value may be sent. */
// biome-ignore lint/suspicious/noExplicitAny: a task with `sends` must be assignable to a task without it
export type AnySends = any;

/** What `M`, the type argument of `sends`, must fit. `S` has the task's signals. The texts appear in the compiler's errors. */
export type CheckedSends<M, S> = {
  readonly [K in keyof M]: K extends 'output' | 'status'
    ? unknown
    : K extends 'replies'
      ? CheckedReplies<M[K], string extends keyof S ? never : keyof S>
      : 'unknown name: give output, status or replies';
};

type CheckedReplies<P, Names> = object & {
  readonly [N in keyof P]: N extends Names ? unknown : 'unknown signal: add it to the option signals of the task';
};

/** The type that `M` declares under the name `K`, or else any. */
export type Sent<M, K> = unknown extends M ? AnySends : K extends keyof M ? M[K] : AnySends;

/** What a client knows of a run of a task with `sends`. `V` is its result, and `K` and `L` are as in `ResultValue`. */
export interface Received<V = unknown, M = unknown, K = unknown, L = unknown> {
  readonly value: V;
  readonly sends: M;
  readonly entry: K;
  readonly listed: L;
}

type Arrived<D extends Received, Name> = ResultValue<Sent<D['sends'], Name>, D['entry'], D['listed']>;

/** The part of a run's id from which the compiler infers `D`, the run's `Received`. Each string has it. */
export type Receiving<D> = { readonly '~received'?: D };

export type ReceivingId<P extends string, D> = RunId<P> & Receiving<D>;

/** The type of the result in `D`. `Else` if the id is not that of a task with `sends`. */
export type ReceivedValue<D, Else> = D extends Received ? D['value'] : Else;

/** The run `R`, with the type of the status in `D`. */
export type WithStatus<R, D> = D extends Received ? R & { readonly status?: Arrived<D, 'status'> } : R;

/** The type of the values of a watch. `C` is the type of its option `children`: a child may emit anything. */
export type Watched<D, C, Else> = D extends Received ? (true extends C ? unknown : Arrived<D, 'output'>) : Else;
