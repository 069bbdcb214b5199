/** Calls a worker's middleware around its processors. Without middleware, processors are not wrapped. */
import { invalid } from '../../base/errors.js';
import { shown } from '../../base/options.js';
import { type PayloadFormat, resultValue } from '../../model/payload.js';
import { asEncoded } from '../../model/values/encoded.js';
import { AttemptContext } from '../attempts/attempt.js';
import { ReportedFailure, resultReport } from '../attempts/report.js';
import { Restart } from '../attempts/restart.js';
import { Suspended } from '../attempts/run-error.js';
import type { Processor, TaskContext } from './processor.js';
import { functionProblem } from './task-code.js';

/**
 * Code around each call of a processor. It runs in the worker's own thread, also if the processor doesn't, and inside
 * the attempt's timeout and tracing span.
 *
 * `args` are the arguments as submitted, before a schema has checked them. Don't change them. They are bytes for a
 * `BytesProcessor`, and for a processor in a file if they can't be decoded.
 *
 * `next` calls the next middleware, or the processor. It resolves with the result, or rejects with the error, which is a
 * copy if it comes from another thread or process. It rejects with `Suspended` if a run with steps leaves the worker to
 * wait or to restart; what the middleware then returns or throws is ignored, and it is called again when the run resumes.
 * A second call of `next` rejects with INVALID. In an execution that undoes steps, `next` rejects with `AttemptStopped` after
 * the last undo, and the middleware's outcome is ignored too.
 *
 * What the middleware returns or throws is the attempt's outcome. If it returns undefined, the outcome of `next` stands,
 * also an error that it has caught. To skip the processor, return another value without calling `next`; undefined then
 * makes the run a dead letter. Once `next` was called, the attempt doesn't end before the processor does.
 */
export type Middleware = (args: unknown, context: TaskContext, next: () => Promise<unknown>) => unknown;

/** Returns a copy of the option `middleware`. Throws INVALID if it is not a list of functions. @internal */
export function checkMiddleware(given: unknown = []): readonly Middleware[] {
  const remedy = 'async (args, context, next) => next()';
  if (!Array.isArray(given)) throw invalid(`middleware is ${shown(given)}: give an array, [${remedy}]`);
  for (const [index, each] of given.entries()) {
    const problem = functionProblem(each, remedy);
    if (problem !== '') throw invalid(`middleware[${index}] ${problem}`);
  }
  return [...given];
}

/** Wraps a processor whose arguments the worker decodes, or which takes bytes. @internal */
export function around(middleware: readonly Middleware[], processor: Processor): Processor {
  if (middleware.length === 0) return processor;
  if (typeof processor === 'function') {
    return (args, context) => callChain(middleware, args, context, () => processor(args, context));
  }
  return {
    bytes: true,
    run: (args, context) => callChain(middleware, args, context, () => processor.run(args, context)),
  };
}

/** Wraps an inline processor from a file, which decodes its own arguments. @internal */
export function aroundFile(
  middleware: readonly Middleware[],
  format: PayloadFormat,
  run: (bytes: Uint8Array, context: TaskContext) => unknown,
): typeof run {
  if (middleware.length === 0) return run;
  return (bytes, context) => callChain(middleware, resultValue(bytes, format), context, () => run(bytes, context));
}

/** Wraps a processor in a thread or process, whose result arrives encoded. @internal */
export function aroundHost(
  middleware: readonly Middleware[],
  run: (bytes: Uint8Array, context: TaskContext) => Promise<Uint8Array | Restart>,
): typeof run {
  if (middleware.length === 0) return run;
  return async (bytes, context) => {
    const { format } = AttemptContext.attemptOf(context);
    const encoded = (value: unknown): Uint8Array => asEncoded(resultReport(value, format).result!);
    let original: Uint8Array | undefined;
    const value = await callChain(middleware, resultValue(bytes, format), context, async () => {
      const ending = await run(bytes, context);
      return ending instanceof Restart ? ending : resultValue((original = ending), format);
    });
    if (value instanceof Restart) return value;
    const result = encoded(value);
    if (original === undefined || Buffer.compare(result, original) === 0) return result;
    // The result may have classes that only its own thread lists. Keep them, unless the middleware changed the value.
    return Buffer.compare(result, encoded(resultValue(original, format))) === 0 ? original : result;
  };
}

const ignore = (): void => {};

/** Like a processor's own promise, the result never settles if the execution is suspended. */
function callChain(
  middleware: readonly Middleware[],
  args: unknown,
  context: TaskContext,
  processor: () => unknown,
): Promise<unknown> {
  const attempt = AttemptContext.attemptOf(context);
  let suspended: Suspended | undefined;
  let restart: Restart | undefined;
  /** Rejects each call of `next` that has not settled, from the outermost to the innermost. */
  const pending: ((error: unknown) => void)[] = [];
  /** Middleware sees the processor's own error. If it passes that on, the attempt needs the report that came with it. */
  let reported: { readonly failure: ReportedFailure; readonly error: Error } | undefined;

  async function callProcessor(): Promise<unknown> {
    // A slow middleware may have used up the attempt's time, or outlived its lease.
    if (attempt.stopped !== undefined) throw attempt.stopped;
    try {
      const { flow } = attempt;
      const value = await (flow.start.isCancelled ? flow.callCancelled(processor) : processor());
      // For example, a transaction around the processor must not commit half of its work.
      const early = suspended === undefined ? attempt.earlyReturn(value) : undefined;
      if (early !== undefined) throw early;
      if (suspended !== undefined) attempt.flow.execution?.suspension.wentOn();
      else if (value instanceof Restart) [restart, suspended] = [value, new Suspended()];
      return value;
    } catch (failure) {
      if (suspended !== undefined) attempt.flow.execution?.suspension.failed(failure);
      if (!(failure instanceof ReportedFailure)) throw failure;
      reported = { failure, error: failure.original };
      throw reported.error;
    }
  }

  async function callFrom(index: number): Promise<unknown> {
    if (index === middleware.length) return await callProcessor();
    let inner: Promise<unknown> | undefined;
    let hasEnded = false;
    const next = (): Promise<unknown> => {
      if (inner !== undefined) return refused(`middleware[${index}] has called next() twice: call it once`);
      if (hasEnded) return refused(`middleware[${index}] has called next() after it had ended: await next()`);
      inner = new Promise((resolve, reject) => {
        // Mark it as handled only when it fails: a second handler would hide the caller from who-awaits.ts.
        const fail = (error: unknown): void => {
          pending.splice(index);
          inner!.catch(ignore);
          reject(suspended ?? error);
        };
        pending.push(fail);
        const returned = (value: unknown): unknown => {
          if (suspended !== undefined) throw suspended;
          pending.splice(index);
          return value;
        };
        // V8's async stack traces follow `resolve` only if it is the handler itself.
        callFrom(index + 1)
          .then(returned)
          .then(resolve, fail);
      });
      return inner;
    };
    try {
      const value = await middleware[index]!(args, context, next);
      if (value !== undefined) return value;
      if (inner !== undefined) return await inner;
      const remedy = 'return next(), or return a result such as null to skip the processor';
      throw invalid(`middleware[${index}] has returned nothing, and has not called next(): ${remedy}`);
    } finally {
      hasEnded = true;
      await inner?.catch(ignore);
    }
  }

  attempt.flow.onSuspended.push(() => {
    suspended = new Suspended();
    pending.at(-1)?.(suspended);
  });
  return callFrom(0).then(
    (value) => (suspended === undefined ? value : (restart ?? new Promise(ignore))),
    (error: unknown) => {
      if (suspended !== undefined) return restart ?? new Promise(ignore);
      throw reported !== undefined && error === reported.error ? reported.failure : error;
    },
  );
}

/** A rejection that doesn't end the process if the middleware ignores it. */
function refused(message: string): Promise<never> {
  const rejected = Promise.reject(invalid(message));
  rejected.catch(ignore);
  return rejected;
}
