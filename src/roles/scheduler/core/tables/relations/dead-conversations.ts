/** A *dead conversation* is a dead letter that has taken signals. No signal or submit starts a blank run in its place. */
import { ErrorCode } from '../../../../../base/errors.js';
import { replayRulesConversations } from '../../../../../model/replay-rules.js';
import type { ReadyQueues } from '../apps/ready-queue.js';
import type { Journals } from '../journals/journals.js';
import type { Refusal } from '../journals/step-rules.js';
import type { RunTable } from '../runs/run-table.js';

interface State {
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly journals: Journals;
  readonly rules: number;
}

export interface SignalRefusal extends Refusal {
  /** See `Verdict.deadLetter`. */
  readonly deadLetter?: number;
  readonly hint?: 'otherTask';
  /** See `Verdict.quote`. */
  readonly quote?: string;
}

/** True if the run's idempotency key must stay listed after its period. Decodes no journal. `row` may be 0. */
export function mayBeDeadConversation({ runs, journals, rules }: State, row: number): boolean {
  return row !== 0 && rules >= replayRulesConversations && runs.isDeadLetter(row) && journals.has(row);
}

export function deadConversationProblem(id: string): string {
  const problem = `the key's last run is the dead letter ${id}, which has taken signals, and a new run would begin without them`;
  return `${problem}: replay it to go on ("taskctl dlq replay ${id}"), or purge it to begin anew ("taskctl dlq purge ${id}")`;
}

/** Returns why a signal must not start a run with this free key, or undefined. */
export function deadConversationRefusal(state: State, appId: number, key: string): SignalRefusal | undefined {
  const run = state.queues.apps.get(appId)?.idempotencyKeys?.lastRun(key);
  const row = run === undefined ? 0 : state.runs.find(run);
  if (!mayBeDeadConversation(state, row)) return undefined;
  const { taken, hasReadSignal } = state.journals.of(row)!;
  if (taken?.[0] === undefined && !hasReadSignal) return undefined;
  const message =
    "the key's last run is a dead letter that has taken signals, and a new run would begin without them: replay or purge it";
  return { code: ErrorCode.CONFLICT, message, deadLetter: run! };
}
