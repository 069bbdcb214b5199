/** The part of [Standard Schema](https://standardschema.dev), version 1, that taskd uses. */

/** A schema of zod, valibot, ArkType or another library that implements Standard Schema. */
export interface StandardSchema<Input = unknown, Output = Input> {
  /** The property through which taskd validates. The schema's library provides it. */
  readonly '~standard': {
    readonly version: 1;
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

export type SchemaResult<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly SchemaIssue[] };

export interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/**
 * The entry of a task map for a processor with the schema `S` and the result `R`. Clients submit the schema's input, and
 * the processor's `run` gets its output.
 */
export interface TaskOf<S extends StandardSchema<unknown>, R = void> {
  /** What clients submit, before the schema has checked it. */
  readonly args: NonNullable<S['~standard']['types']>['input'];
  /** What the processor's `run` gets, after the schema's defaults and transformations. */
  readonly parsed: NonNullable<S['~standard']['types']>['output'];
  /** What the processor returns, and clients get as the run's `value`. */
  readonly result: R;
}
