/** Says why a submit with an idempotency key must neither resolve as a duplicate nor create a run. */
import { ErrorCode } from '../../../../base/errors.js';
import { replayRulesCancels } from '../../../../model/replay-rules.js';
import { Bit } from '../../../../model/setting-origins.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { runMention } from '../formats/run-mentions.js';
import { deadConversationProblem, deadConversationRefusal } from '../tables/relations/dead-conversations.js';
import { Trait } from '../tables/runs/run-table.js';
import type { Tables } from '../tables/shard-state.js';
import { keyConflict } from '../tables/submissions/key-conflict.js';
import { type FixedState, openSubmitBits, taskOf } from './fixed-settings.js';
import { stopOf } from './stored-stop.js';

export type KeyState = Tables<'runs' | 'queues' | 'journals' | 'relations' | 'stopFacts' | 'rules'>;

interface KeyRefusal {
  readonly code: ErrorCode;
  /** May have a `runMention`. */
  readonly message: string;
  readonly quote?: string;
}

/** True if the new run in `row` will get an idempotency key from its task, and so needs its fingerprint then. */
export function awaitsIdempotencyKey(state: FixedState, row: number): boolean {
  const task = taskOf(state, row);
  if (task === undefined || (task.bits & Bit.idempotencyKey) === 0 || state.rules < replayRulesCancels) return false;
  return state.runs.hasTrait(row, Trait.FOLLOWS_TASK) && (openSubmitBits(state, row, task) & Bit.idempotencyKey) !== 0;
}

/** For a key that a run holds. A submit whose fingerprint is unknown, or that of the run, counts as a repeat. */
export function heldKeyRefusal(
  state: KeyState,
  appId: number,
  key: string,
  processor: string,
  fingerprint: number,
): KeyRefusal | undefined {
  const keys = state.queues.app(appId).idempotencyKeys!;
  const conflict = keyConflict(keys, key, processor);
  const first = keys.fingerprintOf(key);
  if (conflict !== undefined || first === fingerprint || first === 0 || fingerprint === 0) return conflict;
  const holder = keys.lastRun(key)!;
  const row = state.runs.find(holder);
  const isLive = row !== 0 && state.runs.isLive(row);
  const ended = isLive ? 0 : keys.finalState(key);
  const detail = ', and was submitted with other arguments, delay or time';
  if (isLive ? stopOf(state, row).cause === 'cancel' : ended === taskd.RunState.CANCELLED)
    return cancelledRefusal(holder, detail);
  // The client compares the items of a map that lacks some.
  if (ended === 0 || state.relations.groups.get(row)?.missing) return undefined;
  const cause = `no run was started, because the failed run ${runMention(holder)} still has the idempotency key${detail}`;
  return { code: ErrorCode.CONFLICT, message: `${cause}: use another key, or replay that run with the new arguments` };
}

export function cancelledRefusal(holder: number, detail = ''): KeyRefusal {
  const id = runMention(holder);
  const remedy = `free the key by cancelling that run with freeKey ("taskctl runs cancel ${id} --free-key"), or use another key`;
  const message = `no run was started, because the cancelled run ${id} still has the idempotency key${detail}: ${remedy}`;
  return { code: ErrorCode.CONFLICT, message };
}

/** For a key that no run holds. */
export function freeKeyRefusal(state: KeyState, appId: number, key: string): KeyRefusal | undefined {
  const dead = state.rules < replayRulesCancels ? undefined : deadConversationRefusal(state, appId, key)?.deadLetter;
  return dead === undefined
    ? undefined
    : { code: ErrorCode.CONFLICT, message: deadConversationProblem(runMention(dead)) };
}
