/** Checks a user's `BatchProcessor`, and turns it into the processor of a single run. */
import { invalid } from '../../base/errors.js';
import { shown } from '../../base/options.js';
import { type BatchSettings, checkBatch } from '../../model/batches.js';
import { batched } from './batch-call.js';
import { type BatchProcessor, callable, functionProblem, type Processor, type ProcessorContext } from './processor.js';

const noFile = 'import the function, and give { batch, run }';
const remedies: Readonly<Record<string, string>> = {
  file: noFile,
  runIn: noFile,
  process: 'name it run',
  stepRetry: 'it has no steps',
  strictCancel: 'it has no steps',
};

/** Throws INVALID if `given` is wrong. */
export function batchOf(name: string, given: BatchProcessor): { settings: BatchSettings; single: Processor } {
  const what = `processor "${name}"`;
  const settings = checkBatch(given.batch, what);
  for (const [option, remedy] of Object.entries(remedies)) {
    if (option in given) throw invalid(`${what}: a batch processor can't have ${option}: ${remedy}`);
  }
  const { run, schema, bytes } = given as unknown as Record<string, unknown>;
  if (typeof run !== 'function') {
    throw invalid(`${what} has batch, but its run is ${shown(run)}: give (items, contexts) => results`);
  }
  if (functionProblem(run) !== '') throw invalid(`${what} ${functionProblem(run)}`);
  const join = batched<unknown>(name, (items, contexts) => given.run(items, contexts as ProcessorContext[]));
  return {
    settings,
    single: callable(name, schema === undefined && bytes !== true ? join : { schema, bytes, run: join }),
  };
}
