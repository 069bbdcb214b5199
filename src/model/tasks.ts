/**
 * Types for a program's own processors. A *task map* is a type that maps each processor's name to a `Task`, which
 * declares its arguments and result. `TaskdClient` and `Worker` check names, arguments and results against the task map
 * at compile time. Nothing here exists at run time.
 */

/** The arguments of a processor, the result that it returns, and the values that it emits. */
export interface Task {
  /** The type of the arguments that clients submit. */
  readonly args: unknown;
  /** The type that the processor returns. Write `void` if it returns nothing. */
  readonly result: unknown;
  /** The type of the values that the processor passes to `context.emit`, and that `runs.watch` yields. */
  readonly output?: unknown;
}

/**
 * A *task map* is a type of your own that maps each processor's name to a `Task`. Pass it as `T` to `TaskdClient` and
 * `Worker`, and the compiler checks names, arguments and results. It may be an `interface`. In generic code, write
 * `T extends TaskMap<T>`.
 */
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
type JsonObject<T> = ReturnType<TaskdSharedTypes<T>['jsonObject']>;

// TypeScript treats two declarations of a mapped type with `as` as unrelated. A processor with the context of `taskd`
// would then not fit a worker of `taskd-client`. Here their declarations merge as overloads, and both use the same one.
declare global {
  interface TaskdSharedTypes<T> {
    jsonObject(): {
      [K in keyof T as K extends symbol
        ? never
        : T[K] extends symbol | ((...args: never[]) => unknown)
          ? never
          : K]: Json<T[K]>;
    };
  }
}

/** Wrap the task map `T` in this type when using a codec. Arguments and results then keep their declared types. */
export type WithCodec<T> = { readonly [P in keyof T]: T[P] & { readonly hasCodec: true } };

/**
 * The type that the receiver gets when a `V` is sent. `K` is an entry of the task map. The result is `V` itself if the
 * map is wrapped in `WithCodec`, and otherwise `Json<V>`.
 */
export type Arriving<V, K> = K extends { readonly hasCodec: true } ? V : Json<V>;

/**
 * The type of a run's `value` on the client, if the processor returns `R`. For bytes it is `unknown`, because the
 * client tries to decode them, and returns the bytes only if that fails. Use `Run.result` to get the raw bytes.
 */
export type ResultValue<R, K = unknown> =
  IsAny<R> extends true ? unknown : R extends Uint8Array ? unknown : Arriving<R, K>;

/** The result type for runs of processor `P`; `unknown` if the processor is not known. */
export type ValueOf<T extends TaskMap<T>, P extends ProcessorName<T>> = [P] extends [never]
  ? unknown
  : ResultValue<T[P]['result'], T[P]>;

/** What the processor with the entry `K` of a task map may emit: anything, unless the entry has `output`. */
// biome-ignore lint/suspicious/noExplicitAny: a processor that declares what it emits must fit an entry that doesn't
export type Emitted<K> = K extends { readonly output: infer V } ? V : any;

/** The type of the values that watchers get from processor `P`; `unknown` if it is not declared. */
export type OutputOf<T extends TaskMap<T>, P extends ProcessorName<T>> = [P] extends [never]
  ? unknown
  : ResultValue<T[P]['output'], T[P]>;

/**
 * The id of a run, `shard:offset`. Any string is assignable to this type. For an id from `submit`, `P` is the
 * processor's name, from which `runs.result` infers the type of the result.
 */
export type RunId<P extends string = string> = string & { readonly '~processor'?: P };

/** The option `arguments`. It is optional if the processor accepts undefined, and otherwise required. */
export type ArgumentsOption<A> =
  IsAny<A> extends true
    ? { readonly arguments?: unknown }
    : undefined extends A
      ? { readonly arguments?: A }
      : { readonly arguments: A };
