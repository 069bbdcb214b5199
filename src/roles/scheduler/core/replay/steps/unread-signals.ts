/**
 * Handles the signals that a run has not read when it ends or restarts. Each stays in the inbox of a restart, starts the next
 * run, or is counted and named in the run's log.
 *
 * The id of that next run is the offset of the report.
 */

import { replayRulesMailbox } from '../../../../../model/replay-rules.js';
import { inboxSignalsMax, stepBytesMax } from '../../../../../model/steps.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Journal, ReadonlyJournal, Signal } from '../../tables/journals/journal.js';
import { deadConversationRefusal } from '../../tables/relations/dead-conversations.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Submit } from './signals.js';

const namesShownMax = 10;

/** A journal's signals. Each list is in the order of arrival. */
interface Sorted {
  readonly read: Signal[];
  /** Those that have closed a wait that had lost its race. */
  readonly lost: Signal[];
  /** Those in the inbox, and those that have closed a wait after the code had last read the journal. */
  readonly waiting: Signal[];
}

type State = Tables<'runs' | 'queues' | 'journals' | 'receipts' | 'bad' | 'rules' | 'observer'>;

export class UnreadSignals {
  readonly #state: State;
  readonly #submit: Submit;

  constructor(state: State, submit: Submit) {
    this.#state = state;
    this.#submit = submit;
  }

  /** Call this when a run has got its final state. If a success has ended it, `report` is that record. */
  runEnded(
    row: number,
    appendMs: number,
    report?: { readonly offset: number; readonly read: taskd.SignalsRead | undefined },
  ): void {
    const { runs, journals, receipts, rules, observer } = this.#state;
    const journal = rules < replayRulesMailbox ? undefined : journals.edit(row);
    if (journal === undefined || (journal.inbox ?? journal.taken) === undefined) return;
    const { read, lost, waiting } = sorted(journal, report?.read);
    // Otherwise a signal that the code never reads would start one run after the other.
    const mayPass = !journal.beganWithSignal || journal.hasReadSignal || read.length > 0;
    const starting = report !== undefined && mayPass ? waiting.filter(({ start }) => start !== undefined) : [];
    const passed = new Set(starting.length > 0 && this.#startNext(starting, report!.offset, appendMs) ? starting : []);
    if (passed.size > 0) journals.ensure(row).filterInbox((signal) => !passed.has(signal));
    const unread = [...lost, ...waiting.filter((signal) => !passed.has(signal))];
    journals.facts.countUnread(row, unread.length);
    if (unread.length > 0) observer?.warned(row, warningOf(unread, runs.isDeadLetter(row)));
    if (receipts.size > 0) for (const { at } of [...read, ...unread]) receipts.update(at, {});
  }

  /** Moves the inbox of a run that has not begun to the unfinished run in `heir`, unless that would exceed its limits. */
  handOver(row: number, heir: number): void {
    const { journals, receipts } = this.#state;
    const { inbox, bytes, signalKeys } = journals.of(row) ?? {};
    if (inbox === undefined) return;
    const journal = journals.ensure(heir);
    if ((journal.inbox?.length ?? 0) + inbox.length > inboxSignalsMax || journal.bytes + bytes! > stepBytesMax) return;
    fill(journal, inbox);
    journal.inbox!.sort(byArrival);
    for (const key of signalKeys ?? []) (journal.signalKeys ??= new Set()).add(key);
    if (receipts.size > 0) for (const { at } of inbox) receipts.update(at, { run: journals.firstId(heir) });
    journals.ensure(row).filterInbox(() => false);
  }

  /** Gives the run an empty journal, whose inbox has all signals that it has not read. */
  restart(row: number, told: taskd.SignalsRead | undefined, offset: number, appendMs: number): void {
    const { journals, receipts } = this.#state;
    const before = journals.ensure(row);
    const { read, lost, waiting } = sorted(before, told);
    const journal = journals.empty(row, offset, appendMs);
    journal.hasReadSignal = before.hasReadSignal || read.length > 0;
    fill(journal, lost.length === 0 ? waiting : [...lost, ...waiting].sort(byArrival));
    if (receipts.size > 0) for (const { at } of read) receipts.update(at, { isClosed: true });
  }

  /** Returns false if no run was created, because the key is still held or has a dead conversation, or the settings are refused. */
  #startNext(signals: readonly Signal[], id: number, appendMs: number): boolean {
    const { runs, queues, journals, receipts, bad } = this.#state;
    const { at, start } = signals[0]!;
    const { appId, idempotencyKey } = taskd.RunSubmit.decode(start!);
    if (queues.app(appId).idempotencyKeys?.find(idempotencyKey, appendMs) !== undefined) return false;
    if (deadConversationRefusal(this.#state, appId, idempotencyKey) !== undefined) return false;
    this.#submit(id, start!, appendMs);
    const row = runs.find(id);
    if (row === 0) return false;
    runs.setArgumentsAt(row, at);
    if (bad.has(id)) return false;
    const journal = journals.ensure(row);
    journal.beganWithSignal = true;
    fill(journal, signals);
    if (receipts.size > 0) for (const each of signals) receipts.update(each.at, { run: id });
    return true;
  }
}

/** Says which signals the run's code has read. `told` is from the report of a success or a restart. */
export function sorted(journal: ReadonlyJournal, told: taskd.SignalsRead | undefined): Sorted {
  const lists: Sorted = { read: [], lost: [], waiting: [...(journal.inbox ?? [])] };
  if (journal.taken === undefined) return lists;
  const known = told?.knownEntries ?? journal.leasedEntries ?? journal.length;
  const lostWaits = new Set(told?.lostWaits);
  const taken = new Map(journal.taken.map((signal) => [signal.at, signal]));
  for (let index = 0; index < journal.length; index++) {
    const { at, closes } = journal.at(index);
    const signal = closes < 0 ? undefined : taken.get(at);
    if (signal !== undefined)
      (index >= known ? lists.waiting : lostWaits.has(closes) ? lists.lost : lists.read).push(signal);
  }
  lists.waiting.sort(byArrival);
  return lists;
}

const byArrival = (a: Signal, b: Signal): number => a.at - b.at;

function fill(journal: Journal, signals: readonly Signal[]): void {
  journal.receive(signals);
  for (const { bytes = 0 } of signals) journal.bytes += bytes;
}

function warningOf(signals: readonly Signal[], isDeadLetter: boolean): string {
  const counts = new Map<string, number>();
  for (const { name, about } of signals) {
    const shown = JSON.stringify(name) + (about ? ` about ${JSON.stringify(about)}` : '');
    counts.set(shown, (counts.get(shown) ?? 0) + 1);
  }
  const names = [...counts]
    .slice(0, namesShownMax)
    .map(([shown, count]) => shown + (count > 1 ? ` (${count} times)` : ''));
  const what = signals.length === 1 ? '1 signal' : `${signals.length} signals`;
  const list = names.join(', ') + (counts.size > namesShownMax ? ', …' : '');
  const remedy = isDeadLetter
    ? 'Its replay gets them'
    : signals.some(({ about }) => about)
      ? 'Only a waitFor with the same about takes a signal that has one'
      : 'To read signals with several names in their order, give waitFor a list of the names';
  return `the run has ended without reading ${what}: ${list}. ${remedy}`;
}
