/** Turns a task's code into the `Processor` that an attempt calls in the current thread. */
import { partsOf } from '../../model/declared-task.js';
import { argumentBytes, checkCodecKeeps, decodePayload, type PayloadCodec } from '../../model/payload.js';
import { type Classes, noClasses } from '../../model/values/classes.js';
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
  readonly classes?: Classes | undefined;
  readonly middleware?: readonly Middleware[] | undefined;
}

/** `code` must have its `run`. A function without any options is returned as it is. */
export function inlineProcessor(name: string, code: TaskCode, shared: SharedOptions = {}): Processor {
  const { codec, middleware = [] } = shared;
  const single = code.batch ? batched(name, code.run!) : code.run!;
  const run = withSchemas(code, single);
  const defaults = code.batch ? {} : stepDefaultsOf(shared, code);
  const processor = withStepDefaults(defaults, around(middleware, code.bytes ? { bytes: true, run } : run));
  return decodingWith(codec, classesOf(name, code, shared), processor);
}

/** Those of the task and of its worker. Throws INVALID if the codec loses one. */
export function classesOf(name: string, { task }: TaskCode, { codec, classes }: SharedOptions): Classes | undefined {
  const own = task && partsOf(task).classes;
  if (own === undefined) return classes;
  if (codec) checkCodecKeeps(codec, own, `task "${name}"`);
  return noClasses.with(own).with(classes);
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

/** Makes a processor take its arguments as a payload. A function that needs only JSON is returned as it is. */
function decodingWith(codec: PayloadCodec | undefined, classes: Classes | undefined, processor: Processor): Processor {
  const format = codec ?? classes;
  if (format === undefined && typeof processor === 'function') return processor;
  return {
    bytes: true,
    run: (payload, context) => {
      if (classes !== undefined) AttemptContext.listClasses(context, classes);
      if (typeof processor !== 'function') return processor.run(argumentBytes(payload, format), context);
      return processor(decodePayload(payload, 'the arguments', format), context);
    },
  };
}
