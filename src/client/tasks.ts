/**
 * Types for a program's own processors. One map declares the arguments and result of each processor. `TaskdClient` and
 * `Worker` check names, arguments and results against that map at compile time; nothing here exists at run time.
 */

/** The arguments of a processor, and the result that it returns. */
export interface Task {
  readonly args: unknown;
  readonly result: unknown;
}

/** Requires every entry of a map to be a `Task`. Written as a mapped type, so that an `interface` can be a map too. */
export type TaskMap<T> = { readonly [P in keyof T]: Task };

/** The default if no map is given: any name, any arguments. */
// biome-ignore lint/suspicious/noExplicitAny: a client with a map must be assignable to a client without one
export type AnyTasks = any;

export type ProcessorName<T> = keyof T & string;

type IsAny<T> = 0 extends 1 & T ? true : false;

/**
 * The type that arrives when a `T` is sent as JSON. A `Date` arrives as a string and methods are dropped. A `bigint`
 * can't be sent, so it becomes `never`.
 */
export type Json<T> =
  IsAny<T> extends true
    ? T
    : unknown extends T
      ? unknown
      : T extends string | number | boolean | null
        ? T
        : // biome-ignore lint/suspicious/noConfusingVoidType: a processor without a result is declared as void
          T extends undefined | void
          ? undefined
          : T extends { toJSON(...args: never[]): infer J }
            ? Json<J>
            : T extends NoJson
              ? never
              : T extends ReadonlyMap<unknown, unknown> | ReadonlySet<unknown>
                ? Record<string, never>
                : T extends readonly unknown[]
                  ? JsonArray<T>
                  : JsonObject<T>;

type NoJson = bigint | symbol | ((...args: never[]) => unknown);
type JsonArray<T extends readonly unknown[]> = { [I in keyof T]: T[I] extends NoJson | undefined ? null : Json<T[I]> };
type JsonObject<T> = {
  [K in keyof T as K extends symbol ? never : T[K] extends symbol | ((...args: never[]) => unknown) ? never : K]: Json<
    T[K]
  >;
};

/** Wrap the task map `T` in this type when using a codec. Arguments and results then keep their declared types. */
export type WithCodec<T> = { readonly [P in keyof T]: T[P] & { readonly hasCodec: true } };

/** The type that arrives when a `V` is sent for task `K`: `V` itself if a codec is used, otherwise `Json<V>`. */
export type Arriving<V, K> = K extends { readonly hasCodec: true } ? V : Json<V>;

/**
 * The type of a result's value on the client. It is `unknown` if the processor returns bytes, because the client parses
 * any bytes that are valid JSON. Use `Run.result` to get the raw bytes.
 */
export type ResultValue<R, K = unknown> =
  IsAny<R> extends true ? unknown : R extends Uint8Array ? unknown : Arriving<R, K>;

/** The result type for runs of processor `P`; `unknown` if the processor is not known. */
export type ValueOf<T extends TaskMap<T>, P extends ProcessorName<T>> = [P] extends [never]
  ? unknown
  : ResultValue<T[P]['result'], T[P]>;

declare const processorOfRun: unique symbol;

/**
 * The id of a run, `shard:offset`. Any string is accepted. An id from `submit` also carries the processor's name in its
 * type.
 */
export type RunId<P extends string = string> = string & { readonly [processorOfRun]?: P };

/** The option `arguments`. It is optional if the processor accepts undefined, and otherwise required. */
export type ArgumentsOption<A> =
  IsAny<A> extends true
    ? { readonly arguments?: unknown }
    : undefined extends A
      ? { readonly arguments?: A }
      : { readonly arguments: A };
