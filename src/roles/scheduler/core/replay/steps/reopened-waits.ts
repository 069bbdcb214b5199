/** Opens a wait for signals again whose outcome no code has got: see `RefusedSignal` and `WidenedWait` in scheduler-records.proto. */
import { errorLine } from '../../../../../base/error-text.js';
import { lateFromMs, takesSignal } from '../../../../../model/event-order.js';
import { replayRulesCancels } from '../../../../../model/replay-rules.js';
import { stepNameLengthMax, waitNamesMax } from '../../../../../model/steps.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { tryDecode } from '../../formats/hot-records.js';
import type { Entry, Journal, Signal, Wait, Widening } from '../../tables/journals/journal.js';
import { stepRefusal, usageOf } from '../../tables/journals/step-rules.js';
import type { Tables } from '../../tables/shard-state.js';
import { type StepMachine, waitOf } from './step-machine.js';

type State = Tables<'journals' | 'receipts' | 'rules' | 'observer'>;

interface Found {
  /** As it is if it is open, or else as it would be. */
  readonly wait: Wait;
  /** The entry that has closed it, and that entry's index and signal. */
  readonly closer: Entry | undefined;
  readonly index: number;
  readonly signal: Signal | undefined;
}

/** Undefined unless the journal has such an entry, and `opening` is a valid WAIT. */
function find(journal: Journal, id: number, opening: Uint8Array, rules: number): Found | undefined {
  const step = tryDecode(taskd.Step, opening);
  const entries = Array.from({ length: journal.length }, (_, index) => journal.at(index));
  const opened = entries.find(({ at, closes }) => at === id && closes < 0);
  if (opened === undefined || step?.kind !== taskd.StepKind.STEP_KIND_WAIT) return undefined;
  if (stepRefusal(step, usageOf(undefined), rules) !== undefined) return undefined;
  const index = entries.findIndex(({ closes }) => closes === id);
  const closer = entries[index];
  const wait = journal.waits?.get(id) ?? widened(waitOf(step, id, opened.appendMs, rules), journal.widenings?.get(id));
  return { wait, closer, index, signal: journal.taken?.find(({ at }) => at === closer?.at) };
}

function widened(wait: Wait, widening: Widening | undefined): Wait {
  if (widening === undefined) return wait;
  const names = [...new Set([...(wait.names ?? [wait.name]), ...widening.names])];
  const dueMs = wait.dueMs < 0 ? (widening.untilMs ?? -1) : wait.dueMs;
  return { ...wait, names, name: names.join(', ').slice(0, stepNameLengthMax), dueMs };
}

function removeCloser(journal: Journal, { wait, signal }: Found): void {
  journal.removeEntries(({ closes }) => closes === wait.id);
  const taken = journal.taken?.filter((each) => each !== signal);
  journal.taken = taken?.length ? taken : undefined;
}

/** Call this after the lease has ended. `offset` is that of the report. Does nothing unless a signal has closed the wait. */
export function dropRefusedSignal(
  { journals, receipts, rules, observer }: State,
  steps: StepMachine,
  row: number,
  { wait, opening, error }: taskd.RefusedSignal,
  { offset, appendMs }: { readonly offset: number; readonly appendMs: number },
): void {
  const journal = journals.ensure(row);
  const found = find(journal, wait, opening, rules);
  if (found?.signal === undefined) return;
  const { signal } = found;
  // The next signal may overtake the same timers.
  journal.beforeEntry = journal.places?.get(signal.at) ?? found.index;
  removeCloser(journal, found);
  journal.bytes -= signal.bytes ?? 0;
  journals.facts.countRefused(row, 1);
  receipts.update(signal.at, { run: journal.run, replyAt: offset });
  observer?.warned(row, `the signal ${JSON.stringify(signal.name)} was set aside, because ${errorLine(error)}`);
  steps.open(row, journal, found.wait, appendMs);
  steps.deliver(row, appendMs);
}

/** Call this after the lease has ended. A closed wait opens again only if an added signal has come before its outcome. */
export function widenWaits(
  { journals, rules, observer }: State,
  steps: StepMachine,
  row: number,
  waits: readonly taskd.WidenedWait[],
  appendMs: number,
): void {
  const journal = journals.ensure(row);
  const seen = Math.max(journal.seenEntries ?? 0, journal.storedEntries);
  for (const { wait: id, opening, names, untilMs, delayMs } of waits) {
    const found = find(journal, id, opening, rules);
    if (found?.wait.kind !== taskd.StepKind.STEP_KIND_WAIT) continue;
    const before = journal.widenings?.get(id);
    const widening = {
      names: [...new Set([...(before?.names ?? []), ...names])].slice(0, waitNamesMax),
      untilMs: before?.untilMs ?? untilMs ?? (delayMs == null ? undefined : appendMs + delayMs),
    };
    (journal.widenings ??= new Map()).set(id, widening);
    journal.requireLibrary(replayRulesCancels);
    const wait = widened(found.wait, widening);
    const { closer, signal } = found;
    if (closer === undefined) observer?.waitTimers.disarm(row, found.wait);
    else {
      const isEarlier = ({ at, appendMs }: Signal): boolean => (signal ? at < signal.at : appendMs < lateFromMs(wait));
      if (found.index < seen || !journal.inbox?.some((each) => takesSignal(wait, each) && isEarlier(each))) continue;
      removeCloser(journal, found);
      if (signal !== undefined) journal.inbox = [signal, ...journal.inbox].sort((a, b) => a.at - b.at);
    }
    steps.open(row, journal, wait, appendMs);
  }
  journal.beforeEntry = seen;
  steps.deliver(row, appendMs);
}
