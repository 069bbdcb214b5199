/** The checkers of the talks that have ended. flows.ts has those that need no end. */
import { roundingMs } from '../../budgets/notes.js';
import type { Ledger } from '../ledger.js';
import { type Talk, windowRecords } from './talks.js';

export function* checkTalks(ledger: Ledger): Generator<string> {
  for (const talk of ledger.talks.values()) {
    if (talk.view === undefined || (talk.isCancelled && talk.view.state !== 'SUCCEEDED')) continue;
    for (const check of [checkEnd, checkAnswers, checkCounts, checkDeadline]) yield* check(talk, ledger);
  }
}

/** No signal ends a flow. A window writes each record, or dies of its child's failure before it restarts. */
function* checkEnd({ name, kind, view, did, failingRecord }: Talk, ledger: Ledger): Generator<string> {
  const { state, error, restarts } = view!;
  if (kind === 'window' && failingRecord >= 0) {
    if (state === 'SUCCEEDED' || restarts) yield `windows: ${name} has gone on after a failure`;
  } else if (state !== 'SUCCEEDED') {
    if (ledger.isCalm() || /wrong tone/.test(error)) yield `talk ends: ${name} is ${state}: ${error}`;
  } else if (kind === 'window' && did.size !== windowRecords) yield `windows: ${name} has written only ${[...did]}`;
}

function* checkAnswers({ sent }: Talk, ledger: Ledger): Generator<string> {
  for (const { id, tone, answer } of sent.values()) {
    if (answer === undefined) continue;
    ledger.count(`asks: ${answer}`);
    const expected = ({ good: 'reply', rare: 'reply', rude: 'rejected', bad: 'set aside' } as const)[tone];
    if (answer !== expected && (tone !== 'rare' || ledger.isCalm()))
      yield `remarks: the ${tone} ${id} ends with: ${answer}`;
  }
}

/** Each signal is read, or counted as unread or as refused. */
function* checkCounts({ name, view, sent, isReplayed }: Talk, ledger: Ledger): Generator<string> {
  if (view!.state !== 'SUCCEEDED' || isReplayed) return;
  const { unreadSignals = 0, refusedSignals = 0 } = view!;
  const left = [...sent.values()].filter(({ place }) => place === undefined);
  const least = left.filter(({ toMs }) => Number.isFinite(toMs)).length;
  const refusable = left.filter(({ tone }) => tone === 'bad' || (tone === 'rare' && !ledger.isCalm()));
  const refused = left.filter(({ answer }) => answer === 'set aside');
  const counted = unreadSignals + refusedSignals;
  if (counted < least || counted > left.length || refusedSignals > refusable.length || refusedSignals < refused.length)
    yield `talk counts: ${name} has ${unreadSignals} unread and ${refusedSignals} refused of ${JSON.stringify(left)}`;
}

/** An auction gets exactly the signals that have arrived before its timer was due. */
function* checkDeadline({ kind, view, sent, dueMs }: Talk, ledger: Ledger): Generator<string> {
  if (kind !== 'auction' || view!.state !== 'SUCCEEDED' || ledger.has('wrong clocks')) return;
  for (const { id, tone, place, fromMs, toMs } of sent.values()) {
    if (tone === 'bad' || (tone === 'rare' && !ledger.isCalm())) continue;
    if (place === undefined ? toMs < dueMs - roundingMs : fromMs > dueMs + roundingMs)
      yield `talk deadlines: ${id}, sent at ${fromMs} ms, is read at ${place}, and the timer was due at ${dueMs} ms`;
    if (place !== undefined) ledger.count('timely signals');
  }
}
