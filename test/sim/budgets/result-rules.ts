/** Checkers of batches, and of how runs end. Each yields the broken rules. */
import { described, type Notes } from './notes.js';
import { batchSize, errorText } from './tasks.js';

/** A batch isn't too large, and each of its items comes with the context of its own run. */
export function* checkBatches(notes: Notes): Generator<string> {
  for (const { runs } of notes.of('batch'))
    if (runs.length > batchSize || new Set(runs).size < runs.length) yield `a batch has the runs ${runs.join(', ')}`;
  for (const { run, task } of notes.created) {
    const call = notes.calls.find((each) => each.run === run && each.task.number !== task.number);
    if (call !== undefined) yield `task ${task.number} has got other arguments: ${described(call)}`;
  }
}

/** Each run ends with its own result or error. Only its own failures use its attempts, and a throttle uses none. */
export function* checkResults(notes: Notes): Generator<string> {
  const inFailedBatch = new Set(notes.of('batch').flatMap(({ runs, throws }) => (throws ? runs : [])));
  for (const { run, task } of notes.created) {
    const { state, value, error, attempt } = notes.ends.get(run)!;
    const wrong = `wrong end: run ${run} is ${state} in attempt ${attempt} with ${value ?? error}: ${JSON.stringify(task)}`;
    const isDisturbed = notes.isDisturbed(run);
    if (state === 'CANCELLED') {
      if (task.fate !== 'is cancelled' && task.overlap !== 'cancel-previous') yield wrong;
    } else if (state === 'SUCCEEDED') {
      if (value !== task.number || task.fate === 'dies') yield wrong;
      const attempts = task.fate === 'fails' ? 2 : 1;
      if (!isDisturbed && !inFailedBatch.has(run) && attempt !== attempts) yield wrong;
    } else if (!isDisturbed && !(task.fate === 'dies' && error.includes(errorText(task)))) yield wrong;
  }
}
