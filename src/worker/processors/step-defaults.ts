/** The options `stepRetry`, `catchUp` and `removed` of workers and processors. */
import { checkBoolean } from '../../base/option-values.js';
import { type InMs, inMs } from '../../base/time-options.js';
import { checkRetry } from '../../model/job-definition.js';
import { checkRemoved } from '../../model/removed.js';
import { AttemptContext } from '../attempts/attempt.js';
import type { Processor, StepDefaults, TaskContext } from './processor.js';

/** Returns the options that workers or processors have set. Later ones win. Throws INVALID if one is wrong. */
export function stepDefaultsOf(...holders: unknown[]): InMs<StepDefaults> {
  return holders.reduce((defaults: InMs<StepDefaults>, holder) => {
    const { stepRetry, catchUp, removed } = (holder ?? {}) as StepDefaults;
    checkRetry(stepRetry, 'stepRetry');
    checkBoolean(catchUp, 'catchUp');
    checkRemoved(removed);
    return Object.assign(
      defaults,
      stepRetry && { stepRetry: inMs(stepRetry) },
      catchUp !== undefined && { catchUp },
      removed && { removed },
    );
  }, {});
}

/** Of several such wrappers, the innermost that sets an option counts. */
export function withStepDefaults(defaults: StepDefaults, processor: Processor): Processor {
  if (Object.keys(defaults).length === 0) return processor;
  const prepared = (context: TaskContext): TaskContext => {
    const { flow } = AttemptContext.attemptOf(context);
    flow.defaults = { ...flow.defaults, ...defaults };
    return context;
  };
  if (typeof processor === 'function') return (args, context) => processor(args, prepared(context));
  return { bytes: true, run: (bytes, context) => processor.run(bytes, prepared(context)) };
}
