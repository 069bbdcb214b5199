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

/** The type of the instances of a task's `classes` if these are not known. `Json` takes it for none. */
// biome-ignore lint/suspicious/noExplicitAny: a task with classes must be assignable to a task without them
export type AnyClasses = any;

export type ProcessorName<T> = keyof T & string;

type IsAny<T> = 0 extends 1 & T ? true : false;

/**
 * The type that arrives when a `T` is sent. Plain data, the built-in types that taskd carries, and `Listed`, the instances
 * of the task's `classes`, keep their types. An instance of another class becomes what its `toJSON` returns, or else its
 * fields without its methods. A string or a number from `toJSON` arrives only for a class that is listed with `asJson`.
 *
 * The compiler compares classes by their shape, and can't tell a getter from a field. So the type still has the getters of
 * a class that isn't listed, which throw when they are read, and the methods that a subclass adds to a listed or built-in
 * class.
 */
export type Json<T, Listed = never> = unknown extends T
  ? T
  : T extends Carried | (unknown extends Listed ? never : Listed)
    ? T
    : T extends void
      ? undefined
      : T extends Error
        ? JsonError<T, Listed>
        : T extends { toJSON(...args: never[]): infer J }
          ? Json<J, Listed>
          : T extends Lost
            ? never
            : T extends ReadonlyMap<infer K, infer V>
              ? JsonMap<T, K, V, Listed>
              : T extends ReadonlySet<infer V>
                ? JsonSet<T, V, Listed>
                : T extends readonly (infer V)[]
                  ? JsonArray<T, V, Listed>
                  : JsonObject<T, Listed>;

type Primitive = string | number | boolean | bigint | null | undefined;
type Carried = Primitive | globalThis.Date | URL | RegExp | ArrayBuffer | ArrayBufferView | TemporalValue;
type TemporalValue = { readonly [Symbol.toStringTag]: `Temporal.${string}` };
type Lost = symbol | ((...args: never[]) => unknown);
type JsonError<T, L> = keyof T extends keyof AggregateError ? T : JsonObject<T, L>;
type JsonMap<T, K, V, L> = T extends Map<K, V> ? Map<Json<K, L>, Json<V, L>> : ReadonlyMap<Json<K, L>, Json<V, L>>;
type JsonSet<T, V, L> = T extends Set<V> ? Set<Json<V, L>> : ReadonlySet<Json<V, L>>;
/** Only a tuple is mapped. The compiler would follow a mapped array of a recursive type without end. */
type JsonArray<T, V, L> = V[] extends T
  ? T extends unknown[]
    ? Json<V, L>[]
    : readonly Json<V, L>[]
  : { [I in keyof T]: Json<T[I], L> };
type JsonObject<T, Listed> = ReturnType<TaskdSharedValues<T, Listed>['jsonObject']>;

// TypeScript treats two declarations of a mapped type with `as` as unrelated. A processor with the context of `taskd`
// would then not fit a worker of `taskd-client`. Here their declarations merge as overloads, and both use the same one.
declare global {
  interface TaskdSharedValues<T, Listed> {
    jsonObject(): {
      [K in keyof T as K extends symbol ? never : T[K] extends Lost ? never : K]: Json<T[K], Listed>;
    };
  }
}

/** Wrap the task map `T` in this type if a codec restores the instances of your classes. They then keep their types. */
export type WithCodec<T> = { readonly [P in keyof T]: T[P] & { readonly hasCodec: true } };

/** The type that the receiver gets when a `V` is sent. `K` is an entry of the task map, which says if there is a codec. */
export type Arriving<V, K, Listed = never> = K extends { readonly hasCodec: true } ? V : Json<V, Listed>;

/** The type of a run's `value` on the client, if the processor returns `R`. */
export type ResultValue<R, K = unknown, Listed = never> = IsAny<R> extends true ? unknown : Arriving<R, K, Listed>;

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
