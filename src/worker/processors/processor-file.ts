/** Checks and imports the files of processors, and the file of the codec that those processors use. */

import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { type DeclaredTask, isTask, partsOf } from '../../model/declared-task.js';
import { decodePayload, isCodec, type PayloadCodec } from '../../model/payload.js';
import { isStandardSchema } from '../../model/schema-check.js';
import { programFile } from '../../runtime/node/program-file.js';
import { errorOf } from '../attempts/error-copy.js';
import { LoadFailure } from '../attempts/report.js';
import { inlineProcessor, type SharedOptions } from './inline-processor.js';
import { aroundFile } from './middleware.js';
import type { Processor } from './processor.js';
import { codeOf, isManaged } from './task-code.js';

/** The comments tell bundlers to leave this import to the runtime. They would look for the file in the bundle. */
function importFile(url: string): Promise<unknown> {
  return import(/* webpackIgnore: true */ /* turbopackIgnore: true */ /* @vite-ignore */ url);
}

/** Returns the URL of a processor's file. Throws INVALID if there is no such file. */
export function processorUrl(name: string, file: string | URL): string {
  try {
    return programFile(file);
  } catch (error) {
    throw invalid(`processor "${name}": ${(error as Error).message}`);
  }
}

/**
 * Imports the processor from `url`. Uses an exported task with this `name`, the export called `name`, or else the default
 * export.
 */
export async function loadProcessor(
  url: string,
  name: string,
  shared: Pick<SharedOptions, 'codec' | 'classes'> = {},
): Promise<Processor> {
  const exported = (await importFile(url)) as Record<string, unknown>;
  const byDefault = exported['default'] as Record<string, unknown> | undefined;
  // For a CommonJS file, `default` is the whole `module.exports`. If TypeScript compiled that file, the value of its
  // `export default` is in `module.exports.default`.
  const task = [...Object.values(exported), ...Object.values(byDefault ?? {})].find(
    (each): each is DeclaredTask => isTask(each) && each.name === name && 'run' in partsOf(each).processor,
  );
  const found =
    task ??
    named(exported, name) ??
    (hasOptions(byDefault) ? byDefault : named(byDefault, name)) ??
    byDefault?.['default'] ??
    byDefault;
  if (found === undefined)
    throw new Error(`${url} has no export named "${name}" and no default export: export the processor`);
  const code = codeOf(name, found);
  if (code.run !== undefined && code.batch === undefined && !isManaged(found))
    return inlineProcessor(name, code, shared);
  const problem = `processor "${name}" has batch, process or file, which a processor file can't export`;
  throw invalid(`${problem}: export a function, or pass the object in the worker's 'processors' option`);
}

/** True for a `SchemaProcessor`, whose properties are not processors of their own. */
function hasOptions(holder: Record<string, unknown> | undefined): boolean {
  if (typeof holder?.['run'] !== 'function') return false;
  return isStandardSchema(holder['schema']) || ['stepRetry', 'catchUp', 'removed'].some((name) => name in holder);
}

/**
 * Returns the processor called `name` in `holder`, or undefined. Ignores built-in properties, such as a function's
 * `apply`.
 *
 * `holder` can itself be a `BytesProcessor`, that is, `{ bytes: true, run }`. Its two properties are then not
 * processors of their own: for the name `run`, the result is `holder`, and for the name `bytes`, it is undefined.
 */
function named(holder: Record<string, unknown> | undefined, name: string): unknown {
  if (holder?.[name] === undefined) return undefined;
  if (name === 'run' && holder['bytes'] === true) return holder;
  if (name === 'bytes' && holder['bytes'] === true) return undefined;
  const builtIns = typeof holder === 'function' ? Function.prototype : Object.prototype;
  return name in builtIns && !Object.keys(holder).includes(name) ? undefined : holder[name];
}

/**
 * Returns a processor that runs in the worker's own thread, and imports its file at the first attempt. If the import
 * fails, the next attempt imports the file again.
 */
export function importingProcessor(
  name: string,
  file: string | URL,
  { codec, classes, middleware = [] }: SharedOptions = {},
): Processor {
  const url = processorUrl(name, file);
  let loading: Promise<Processor> | undefined;
  let processor: Processor | undefined;
  let failures = 0;
  return {
    bytes: true,
    run: aroundFile(middleware, codec ?? classes, async (bytes, context) => {
      // Node.js caches a failed import by its URL, so each new try uses another URL.
      loading ??= loadProcessor(failures === 0 ? url : `${url}?try=${failures}`, name, { codec, classes }).catch(
        (error: unknown) => {
          failures++;
          loading = undefined;
          throw error;
        },
      );
      // Don't await once it is loaded. After an `await`, the watchdog can't tell which run blocks the event loop.
      processor ??= await loading.catch(
        (error: unknown): Promise<Processor> => Promise.reject(new LoadFailure(errorOf(error))),
      );
      if (typeof processor !== 'function') return processor.run(bytes, context);
      return processor(decodePayload(bytes, 'the arguments'), context);
    }),
  };
}

/** Returns the URL of the codec's file. Throws INVALID if the codec has no `file`, or if that file doesn't exist. */
export function codecUrl({ file }: PayloadCodec): string {
  if (file === undefined) {
    const problem = `the codec has no "file", so taskd can't load it in a processor's own thread or process`;
    const remedy = 'make the codec the default export of a module, and add "file: import.meta.url" to it';
    throw new TaskdError(ErrorCode.INVALID, `${problem}: ${remedy}`);
  }
  try {
    return programFile(file);
  } catch (error) {
    throw new TaskdError(ErrorCode.INVALID, `the codec's file: ${(error as Error).message}`);
  }
}

/** A codec consists of functions, which can't be sent to another thread or process. So each one imports its file. */
export async function loadCodec(url: string): Promise<PayloadCodec> {
  const exported = (await importFile(url)) as { default?: { default?: unknown } };
  // TypeScript compiles `export default` of a CommonJS file to `module.exports.default`.
  const found = exported.default?.default ?? exported.default;
  if (isCodec(found)) return found;
  throw new Error(`the default export of ${url} is not a codec: export the object with encode and decode`);
}
