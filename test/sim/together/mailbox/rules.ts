/** The checkers of the mailbox. Each yields the broken rules. `flows.ts` checks that no signal is read twice. */
import { worldEpochMs } from '../../../../src/runtime/sim/sim-clock.js';
import { offsetOf, roundingMs } from '../../budgets/notes.js';
import type { Ledger } from '../ledger.js';
import { type Flow, type Letter, type Place, type Room, replyTo } from './mail.js';

/** What has happened in one room. */
interface Story {
  readonly room: Room;
  readonly letters: readonly Letter[];
  /** The letters that a flow has got, in that order. */
  readonly read: readonly Letter[];
  /** The accepted letters that no flow has got. */
  readonly unread: readonly Letter[];
  readonly flows: readonly (Flow & { readonly id: string })[];
  /** The number of runs that have not succeeded, or are no longer kept. */
  readonly cutShort: number;
}

export function* checkMail(ledger: Ledger): Generator<string> {
  for (const room of ledger.mail.rooms) {
    const story = storyOf(ledger, room);
    for (const check of [checkEnds, checkOrder, checkCounted, checkPassedOn, checkReplies, checkDeadline])
      yield* check(story, ledger);
  }
}

const compare = (a: Place, b: Place): number =>
  offsetOf(a.run) - offsetOf(b.run) || a.restarts - b.restarts || a.turn - b.turn;

function storyOf({ mail }: Ledger, room: Room): Story {
  const letters = [...mail.letters.values()].filter((letter) => letter.room === room);
  const flows = [...mail.flows].flatMap(([id, flow]) => (flow.room === room ? [{ ...flow, id }] : []));
  return {
    ...{ room, letters, flows },
    read: letters.filter(({ place }) => place !== undefined).sort((a, b) => compare(a.place!, b.place!)),
    unread: letters.filter(({ place, fate }) => place === undefined && fate === 'accepted'),
    cutShort: flows.filter(({ view }) => view?.state !== 'SUCCEEDED').length,
  };
}

/** True if the senders know that `a` has arrived before `b`. */
const precedes = (a: Letter, b: Letter): boolean =>
  a.fate === 'accepted' && (a.toMs < b.fromMs || b.follows.includes(a));

/** A run succeeds unless it is cancelled. It shows its restarts, and the status from its last signal. */
function* checkEnds({ flows, read }: Story, ledger: Ledger): Generator<string> {
  for (const { id, view, restarts } of flows) {
    if (view === undefined) {
      if (!ledger.has('full disk') && !ledger.has('wrong clocks')) yield `mail ends: run ${id} is not found`;
    } else if (view.state === 'SUCCEEDED') {
      const last = read.findLast(({ place }) => place!.run === id)?.id;
      if (view.status !== last) yield `mail status: run ${id} has ${view.status}, not ${last}`;
      if ((view.restarts ?? 0) !== restarts) yield `restarts: run ${id} shows ${view.restarts}, not ${restarts}`;
      if (restarts > 0) ledger.count('flows with restarts');
    } else if (view.state === 'CANCELLED' ? !ledger.has('cancel') : ledger.isCalm())
      yield `mail ends: run ${id} is ${view.state}: ${view.error}`;
  }
}

/** Signals are read in the order of their arrival, and no wait passes over an older one that its run could have had. */
function* checkOrder({ room, letters, read, unread }: Story, ledger: Ledger): Generator<string> {
  // A clock that jumps can end the time of a key, and the next signal then starts another run.
  const hasOneRun = room.keepsKey && !ledger.has('wrong clocks');
  for (const [i, letter] of read.entries()) {
    ledger.count('signals read');
    const overtaken = [...read.slice(i + 1), ...(hasOneRun ? unread : [])].find((each) => precedes(each, letter));
    if (overtaken !== undefined) yield `mail order: ${letter.id} has overtaken ${overtaken.id}`;
  }
  const refused = letters.find(({ fate, place }) => fate === 'refused' && place !== undefined);
  if (refused !== undefined) yield `mail once: ${refused.id} was refused, but is read`;
}

/** The runs count exactly the accepted signals that no flow has got, and name them in their logs. */
function* checkCounted({ room, letters, unread, flows, cutShort }: Story, ledger: Ledger): Generator<string> {
  if (flows.some(({ view }) => view === undefined)) return;
  const counted = flows.reduce((sum, { view }) => sum + (view!.unreadSignals ?? 0), 0);
  const doubtful = letters.filter(({ fate, place }) => fate === 'unknown' && place === undefined);
  // Without the report of a success, the signals that have closed a run's last waits count as read.
  const least = unread.length - cutShort * (room.kind === 'race' || room.kind === 'vote' ? 2 : 1);
  if (counted < least || counted > unread.length + doubtful.length)
    yield `mail counts: ${room.name} counts ${counted}, but has not read [${idsOf(unread)}], and perhaps [${idsOf(doubtful)}]`;
  for (let i = 0; i < counted; i++) ledger.count('signals counted');
  for (const { id, view, log } of flows) {
    if (view!.unreadSignals && ledger.isCalm() && !/without reading .*"[ab]"/.test(log ?? ''))
      yield `mail logs: that of run ${id} names no unread signal`;
  }
}

const idsOf = (letters: readonly Letter[]): string => letters.map(({ id }) => id).join(', ');

/** A run begins with the signal whose arguments it has. A chat leaves no signal unread that could start its next run. */
function* checkPassedOn({ room, read, unread, flows, cutShort }: Story, ledger: Ledger): Generator<string> {
  if (room.keepsKey && flows.length > 1 && cutShort === 0 && !ledger.has('wrong clocks'))
    yield `next runs: ${room.name} keeps its key, but has ${flows.length} runs`;
  if (room.kind !== 'chat' && room.kind !== 'race') return;
  for (const { id, first, view } of flows) {
    const letter = read.find(({ place }) => place!.run === id);
    if ((letter !== undefined || view?.state === 'SUCCEEDED') && letter?.id !== first!.sentWith)
      yield `next runs: run ${id} has the arguments of ${first!.sentWith}, but begins with ${letter?.id}`;
    if (letter !== undefined && letter.toMs < (view?.createdMs ?? 0) - worldEpochMs) ledger.count('next runs');
  }
  const dropped = unread.filter(({ canStart }) => canStart);
  // A signal that has lost a race starts no run. If the timer wins a run's last race, both signals lose.
  if (cutShort === 0 && dropped.length > (room.kind === 'race' ? 2 * flows.length : 0))
    yield `next runs: none has got ${idsOf(dropped)}`;
}

/** An ask gets the reply to its own signal. It is refused only if there is none. */
function* checkReplies({ letters }: Story, ledger: Ledger): Generator<string> {
  for (const { id, answer, isReplied, place } of letters) {
    if (answer === undefined) continue;
    ledger.count(answer === 'no reply' ? 'asks refused' : 'asks answered');
    if (answer === 'no reply' ? isReplied : answer.reply !== replyTo(id) || place === undefined)
      yield `replies: the ask ${id} has ended with ${JSON.stringify(answer)}`;
  }
}

/** A signal that has arrived before the deadline wins against it, and a later one loses, whenever the waits begin. */
function* checkDeadline({ room, read, unread, cutShort }: Story, ledger: Ledger): Generator<string> {
  if ((room.kind !== 'auction' && room.kind !== 'vote') || ledger.has('wrong clocks')) return;
  const { dueMs } = ledger.mail;
  const late = read.find(({ fromMs }) => fromMs > dueMs + roundingMs);
  if (late !== undefined) yield `mail deadlines: ${late.id} was sent after ${dueMs} ms, but has won`;
  const early = unread.find(({ toMs }) => toMs < dueMs - roundingMs);
  if (early !== undefined && cutShort === 0 && (room.kind === 'auction' || read.length === 0))
    yield `mail deadlines: ${early.id} was accepted before ${dueMs} ms, but has lost`;
  if (unread.some(({ fromMs }) => fromMs > dueMs)) ledger.count('deadlines with late signals');
}
