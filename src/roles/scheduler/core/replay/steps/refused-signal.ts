/** Drops a signal that no worker accepts, and opens its wait again. See `RefusedSignal` in scheduler-records.proto. */
import { errorLine } from '../../../../../base/error-text.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { tryDecode } from '../../formats/hot-records.js';
import { stepRefusal, usageOf } from '../../tables/journals/step-rules.js';
import type { Tables } from '../../tables/shard-state.js';
import { type StepMachine, waitOf } from './step-machine.js';

/** Call this after the lease has ended. `offset` is that of the report. Does nothing unless a signal has closed the wait. */
export function dropRefusedSignal(
  { journals, receipts, rules, observer }: Tables<'journals' | 'receipts' | 'rules' | 'observer'>,
  steps: StepMachine,
  row: number,
  { wait, opening, error }: taskd.RefusedSignal,
  { offset, appendMs }: { readonly offset: number; readonly appendMs: number },
): void {
  const journal = journals.ensure(row);
  const step = tryDecode(taskd.Step, opening);
  const entries = Array.from({ length: journal.length }, (_, index) => journal.at(index));
  const opened = entries.find(({ at, closes }) => at === wait && closes < 0);
  const index = entries.findIndex(({ closes }) => closes === wait);
  const signal = journal.taken?.find(({ at }) => at === entries[index]?.at);
  if (opened === undefined || signal === undefined || step?.kind !== taskd.StepKind.STEP_KIND_WAIT) return;
  if (stepRefusal(step, usageOf(undefined), rules) !== undefined) return;
  // The next signal may overtake the same timers.
  journal.beforeEntry = journal.places?.get(signal.at) ?? index;
  journal.removeEntries(({ closes }) => closes === wait);
  journal.taken = journal.taken!.length === 1 ? undefined : journal.taken!.filter((each) => each !== signal);
  journal.bytes -= signal.bytes ?? 0;
  journals.facts.countRefused(row, 1);
  receipts.update(signal.at, { run: journal.run, replyAt: offset });
  observer?.warned(row, `the signal ${JSON.stringify(signal.name)} was set aside, because ${errorLine(error)}`);
  steps.open(row, journal, waitOf(step, wait, opened.appendMs, rules), appendMs);
  steps.deliver(row, appendMs);
}
