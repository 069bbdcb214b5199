/** Turns a task's code into the `Processor` that an attempt calls in the current thread. */
import { decodePayload, type PayloadCodec } from '../../model/payload.js';
import { AttemptContext } from '../attempts/attempt.js';
import { batched } from './batch-call.js';
import { around, type Middleware } from './middleware.js';
import { withParsedArguments } from './parsed-arguments.js';
import type { JsonProcessor, Processor, StepDefaults } from './processor.js';
import { stepDefaultsOf, withStepDefaults } from './step-defaults.js';
import type { TaskCode } from './task-code.js';

/** The worker's options that apply to each of its processors. */
export interface SharedOptions extends StepDefaults {
  readonly codec?: PayloadCodec | undefined;
  readonly middleware?: readonly Middleware[] | undefined;
}

/** `code` must have its `run`. A function without any options is returned as it is. */
export function inlineProcessor(name: string, code: TaskCode, shared: SharedOptions = {}): Processor {
  const { codec, middleware = [] } = shared;
  const single = code.batch ? batched(name, code.run!) : code.run!;
  const run = withSchemas(code, single);
  const defaults = code.batch ? {} : stepDefaultsOf(shared, code);
  return decodingWith(codec, withStepDefaults(defaults, around(middleware, code.bytes ? { bytes: true, run } : run)));
}

function withSchemas({ schema, signals, task }: TaskCode, run: JsonProcessor): JsonProcessor {
  if ((schema ?? signals) === undefined) return run;
  return (args, context) => {
    const attempt = AttemptContext.attemptOf(context);
    // `restart` and `waitFor` need the task's schemas.
    if (task !== undefined) attempt.task = task;
    if (schema === undefined) return run(args, context);
    return withParsedArguments(attempt, schema, args, (parsed) => run(parsed, context));
  };
}

/** Makes a processor decode its arguments with `codec`. Without a codec, returns the processor itself. */
function decodingWith(codec: PayloadCodec | undefined, processor: Processor): Processor {
  if (codec === undefined || typeof processor !== 'function') return processor;
  return { bytes: true, run: (bytes, context) => processor(decodePayload(bytes, 'the arguments', codec), context) };
}
