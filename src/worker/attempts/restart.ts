/** Implements `restart`. Nothing is stored until the processor returns its value: see `Attempt.reportOf`. */
import { invalid } from '../../base/errors.js';
import { withCompleted } from '../../model/completed-payload.js';
import { type DeclaredTask, partsOf } from '../../model/declared-task.js';
import { encodePayload, forSchema, jsonNote, type PayloadFormat } from '../../model/payload.js';
import type { StandardSchema } from '../../model/standard-schema.js';

/** What a processor returns to restart its run. */
export class Restart {
  /** The new arguments. */
  readonly bytes: Uint8Array;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }
}

export const returnRestart = 'write return restart(args) in the processor';

/** Fails with INVALID if the arguments fail the task's schema. The result is a promise only if that is asynchronous. */
export function restartWith(
  args: unknown,
  task: DeclaredTask | undefined,
  own: PayloadFormat,
): Restart | Promise<Restart> {
  const what = 'the arguments of restart';
  const schema = task && (partsOf(task).processor['schema'] as StandardSchema | undefined);
  const format = schema === undefined ? own : forSchema(own);
  const bytes = encodePayload(args, what, format);
  if (schema === undefined) return new Restart(bytes);
  const refusal = (problem: string): Error => invalid(problem + jsonNote(args, own));
  return withCompleted({ schema, bytes, format, what }, (_, stored) => new Restart(stored), refusal);
}
