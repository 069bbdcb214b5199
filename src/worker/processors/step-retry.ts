/** The option `stepRetry` of workers and processors. */
import { checkRetry, type Retry } from '../../model/job-definition.js';
import { AttemptContext } from '../attempts/attempt.js';
import type { Processor, ProcessorContext } from './processor.js';

/** Returns the option of a worker or a processor. Throws INVALID if it is wrong. */
export function stepRetryOf(holder: unknown): Retry | undefined {
  const { stepRetry } = (holder ?? {}) as { readonly stepRetry?: Retry };
  checkRetry(stepRetry, 'stepRetry');
  return stepRetry;
}

/** Makes `retry` the default of the processor's steps. Of several such wrappers, the innermost counts. */
export function withStepRetry(retry: Retry | undefined, processor: Processor): Processor {
  if (retry === undefined) return processor;
  const prepared = (context: ProcessorContext): ProcessorContext => {
    AttemptContext.attemptOf(context).stepRetry = retry;
    return context;
  };
  if (typeof processor === 'function') return (args, context) => processor(args, prepared(context));
  return { bytes: true, run: (bytes, context) => processor.run(bytes, prepared(context)) };
}
