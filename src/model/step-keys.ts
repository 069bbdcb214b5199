/** The idempotency keys of steps, and the names of the entries that users don't name. */

import { uuidV5, uuidV8 } from '../base/uuids.js';
import { stepNameLengthMax } from './steps.js';

/** As in `JournalHead`, with the run's shard. */
export interface RunOrigin {
  readonly shard: number;
  readonly originRun: number;
  readonly originMs: number;
  readonly stableRun?: number | undefined;
  readonly stableMs?: number;
}

/** The namespace of a run's keys. */
export function idempotencyBase({ shard, originRun, originMs }: RunOrigin): string {
  return uuidV8(`${shard}:${originRun}:${originMs}`);
}

/** See `TaskContext.stableId`. */
export function stableId({ shard, originRun, originMs, stableRun, stableMs }: RunOrigin): string {
  return uuidV8(`stable ${shard}:${stableRun ?? originRun}:${stableRun === undefined ? originMs : stableMs}`);
}

/** An HTTP worker gets the base and computes this itself, so it is a function that each UUID library has. */
export function stepKey(start: RunOrigin, name: string): string {
  return uuidV5(idempotencyBase(start), name);
}

/** The name in the journal of a run's wait for `signal` with this number, from 1: `paid`, `paid #2` and so on. */
export function waitName(signal: string, number: number): string {
  return number === 1 ? signal : fitted('', signal, ` #${number}`);
}

/** The name of a run's wait with a list of signals. It doesn't depend on the list, so that later code can add names. */
export function listWaitName(number: number): string {
  return `taskd.signals #${number}`;
}

/** The name of the RESULT with a run's status. `number` counts the statuses from 1. */
export function statusName(number: number): string {
  return `taskd.status #${number}`;
}

const timePrefix = 'taskd.now #';

export const isTimeName = (name: string | null | undefined): boolean => name?.startsWith(timePrefix) === true;

/** The name of the RESULT for a call of `now`, whose append time is the answer. `number` counts these from 1. */
export function timeName(number: number): string {
  return timePrefix + number;
}

/** The name of the RESULT with the reply to the signal of a wait. `wait` is that wait's name in the journal. */
export function replyName(wait: string): string {
  return fitted('taskd.reply ', wait, '');
}

/** The name of the step that undoes the step or the call `name`. */
export function undoName(name: string): string {
  return fitted('taskd.undo ', name, '');
}

export const patchPrefix = 'taskd.patched ';

/** The name of the RESULT that stores the answer of `patched`. Its value is `true` or `false` in JSON, with any codec. */
export function patchName(name: string): string {
  return fitted(patchPrefix, name, '');
}

/** Replaces a name that leaves no room for the additions by its hash. */
function fitted(before: string, name: string, after: string): string {
  const whole = before + name + after;
  return whole.length <= stepNameLengthMax ? whole : before + uuidV8(name) + after;
}

/** The entry with which the HTTP API stores a cancel that has found no open wait. */
export const cancelName = 'taskd.cancel';

/** The entry in which a call of `restart` has got the cancel. `number` counts such calls from 1. */
export function restartName(number: number): string {
  return waitName('taskd.restart', number);
}
