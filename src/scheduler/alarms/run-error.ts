import { wholeRunView } from '../run-view.js';
import type { ShardDriver } from '../shard-driver.js';

const lengthMax = 300;
/** Matches the start of a Node.js stack trace. */
const stack = /\n +at /;

/**
 * Reads the beginning of a run's error from the log, without the stack trace. Resolves with '' if the run has no error
 * or the error can't be read.
 */
export async function errorOf({ shard, core, records }: ShardDriver, run: number): Promise<string> {
  const found = core.run(run);
  if (found === undefined) return '';
  try {
    const { error } = await wholeRunView(shard, '', { ...found, isReplay: false, argumentsAt: -1 }, (offset) =>
      records.at(offset),
    );
    const [text] = (error ?? '').split(stack, 1);
    return text!.slice(0, lengthMax);
  } catch {
    return '';
  }
}
