/** A journal as the bytes of a `SavedJournal`. What is needed of all journals at once is read without decoding them. */

import { Marks } from '../../../../../model/marks.js';
import { FieldReader, type Range, range } from '../../../../../net/wire/fields.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Writer } from '../../../../../net/wire/protobuf.js';
import { SmallMap } from '../../containers/small-map.js';
import { packNumbers, unpackNumbersInto } from '../../formats/packed-numbers.js';
import {
  Journal,
  type LateFailures,
  type ReadonlyJournal,
  type Signal,
  type Undoing,
  type Wait,
  type WaitTimes,
} from './journal.js';
import type { WantedSignal } from './wanted-signal.js';

export const Summary = {
  ENTRIES: 1,
  SUSPENDED: 2,
  RESUMED: 4,
  CHILDREN_STOP: 8,
  MARKS: 16,
  /** It has a late delay or a mismatch. */
  SET_BACK: 32,
  LIBRARY: 64,
} as const;

// biome-ignore format: a table
const Tag = {
  RUN: 1 * 8, ENTRIES: 4 * 8 + 2, WAITS: 5 * 8 + 2, INBOX: 6 * 8 + 2, IS_SUSPENDED: 7 * 8, IS_RESUMED: 8 * 8,
  STARTED_MS: 15 * 8, DUE_MS: 16 * 8, STOPPING_CHILDREN: 18 * 8, FORMER_RUNS: 22 * 8 + 2, MARKS: 46 * 8 + 2,
  LIBRARY_RULES: 51 * 8, MISMATCH: 57 * 8 + 2, LATE_ERROR_AT: 202 * 8, LATE_DELAY: 203 * 8 + 2, DEFAULTS_AT: 282 * 8,
  WAIT_ID: 1 * 8, WAIT_DUE_MS: 4 * 8, WAIT_SINCE_MS: 5 * 8,
  WAIT_KIND: 2 * 8, WAIT_NAME: 3 * 8 + 2, WAIT_NAMES: 7 * 8 + 2, WAIT_ABOUT: 9 * 8 + 2,
  SIGNAL_AT: 1 * 8,
} as const;

const reader = new FieldReader();
const inner = new FieldReader();
const field = range();
const noText = range();
const times = { id: 0, dueMs: 0, sinceMs: 0 };

/** Reused arrays by their length, because making a typed array takes longer than reading a short journal. */
const arrays: Float64Array[] = [];
const arrayOf = (length: number): Float64Array =>
  length > 192 ? new Float64Array(length) : (arrays[length] ??= new Float64Array(length));

export function summaryOf({
  length,
  isSuspended,
  isResumed,
  stoppingChildren,
  marks,
  late,
  mismatch,
  libraryRules,
}: Journal): number {
  return (
    (length > 0 ? Summary.ENTRIES : 0) |
    (isSuspended ? Summary.SUSPENDED : 0) |
    (isResumed ? Summary.RESUMED : 0) |
    (stoppingChildren > 0 ? Summary.CHILDREN_STOP : 0) |
    (marks === undefined ? 0 : Summary.MARKS) |
    ((late?.delay ?? mismatch) === undefined ? 0 : Summary.SET_BACK) |
    (libraryRules === 0 ? 0 : Summary.LIBRARY)
  );
}

export interface Outline extends Pick<taskd.SavedJournal, 'run' | 'startedMs' | 'dueMs'> {
  summary: number;
  hasFormerRuns: boolean;
}

/** Throws a RangeError if the message is malformed. */
export function outlineOf(bytes: Uint8Array): Outline {
  const outline: Outline = { run: 0, startedMs: 0, dueMs: 0, summary: 0, hasFormerRuns: false };
  for (reader.begin(bytes, 0, bytes.length); reader.hasMore;) {
    const tag = reader.number();
    if (tag === Tag.RUN) outline.run = reader.number();
    else if (tag === Tag.STARTED_MS) outline.startedMs = reader.number();
    else if (tag === Tag.DUE_MS) outline.dueMs = reader.number();
    else if (tag === Tag.IS_SUSPENDED) outline.summary |= reader.number() && Summary.SUSPENDED;
    else if (tag === Tag.IS_RESUMED) outline.summary |= reader.number() && Summary.RESUMED;
    else if (tag === Tag.STOPPING_CHILDREN) outline.summary |= reader.number() && Summary.CHILDREN_STOP;
    else if (tag === Tag.ENTRIES) {
      reader.range(field);
      // An empty list has only its length.
      if (field.end - field.start > 1) outline.summary |= Summary.ENTRIES;
    } else {
      if (tag === Tag.FORMER_RUNS) outline.hasFormerRuns = true;
      else if (tag === Tag.MARKS) outline.summary |= Summary.MARKS;
      else if (tag === Tag.LIBRARY_RULES) outline.summary |= Summary.LIBRARY;
      else if (tag === Tag.LATE_DELAY || tag === Tag.MISMATCH) outline.summary |= Summary.SET_BACK;
      reader.skip(tag);
    }
  }
  if (!reader.isWhole) throw new RangeError('a journal is cut off');
  return outline;
}

/** `Journal.addRecords`, also for a journal's message. */
export function addRecordsOf(
  journal: Uint8Array | ReadonlyJournal | undefined,
  offsets: { push(offset: number): void },
): void {
  if (journal instanceof Uint8Array) addRecordsIn(journal, offsets);
  else journal?.addRecords(offsets);
}

function addRecordsIn(bytes: Uint8Array, offsets: { push(offset: number): void }): void {
  for (reader.begin(bytes, 0, bytes.length); reader.hasMore;) {
    const tag = reader.number();
    if (tag === Tag.ENTRIES) {
      reader.range(field);
      const numbers = unpackNumbersInto(bytes.subarray(field.start, field.end), arrayOf);
      for (let i = 0; i < numbers.length / 3; i++) offsets.push(numbers[i]!);
    } else if (tag === Tag.INBOX) {
      for (enter(bytes); inner.hasMore;) {
        const innerTag = inner.number();
        if (innerTag === Tag.SIGNAL_AT) offsets.push(inner.number());
        else inner.skip(innerTag);
      }
    } else if (tag === Tag.LATE_ERROR_AT || tag === Tag.DEFAULTS_AT) offsets.push(reader.number());
    else reader.skip(tag);
  }
}

/** Fields are in the order of their numbers, so most of a journal without a late delay is not read. */
export function eachWaitIn(
  bytes: Uint8Array,
  { start, end }: Range,
  summary: number,
  visit: (wait: WaitTimes) => void,
): void {
  for (reader.begin(bytes, start, end); reader.hasMore;) {
    const tag = reader.number();
    if (tag === Tag.WAITS || tag === Tag.LATE_DELAY) visit(readWait(bytes));
    else if (tag > Tag.WAITS && (summary & Summary.SET_BACK) === 0) return;
    else reader.skip(tag);
  }
}

function readWait(bytes: Uint8Array): WaitTimes {
  times.id = times.sinceMs = 0;
  times.dueMs = -1;
  for (enter(bytes); inner.hasMore;) {
    const tag = inner.number();
    if (tag === Tag.WAIT_ID) times.id = inner.number();
    else if (tag === Tag.WAIT_DUE_MS) times.dueMs = inner.number();
    else if (tag === Tag.WAIT_SINCE_MS) times.sinceMs = inner.number();
    else inner.skip(tag);
  }
  return times;
}

/** `WantedSignal.isAwaitedIn` for a journal's message. */
export function isAwaitedInPacked(bytes: Uint8Array, { start, end }: Range, wanted: WantedSignal): boolean {
  for (reader.begin(bytes, start, end); reader.hasMore;) {
    const tag = reader.number();
    if (tag > Tag.WAITS) return false;
    if (tag !== Tag.WAITS) reader.skip(tag);
    else if (isWanted(bytes, wanted)) return true;
  }
  return false;
}

export function hasInboxIn(bytes: Uint8Array, { start, end }: Range): boolean {
  for (reader.begin(bytes, start, end); reader.hasMore;) {
    const tag = reader.number();
    if (tag >= Tag.INBOX) return tag === Tag.INBOX;
    reader.skip(tag);
  }
  return false;
}

function isWanted(bytes: Uint8Array, wanted: WantedSignal): boolean {
  let isForSignal = false;
  let hasName = false;
  /** Undefined if the wait has no list. */
  let listsName: boolean | undefined;
  let isAbout = wanted.isAbout(bytes, noText);
  for (enter(bytes); inner.hasMore;) {
    const tag = inner.number();
    if (tag === Tag.WAIT_KIND) isForSignal = inner.number() === taskd.StepKind.STEP_KIND_WAIT;
    else if (tag === Tag.WAIT_NAME || tag === Tag.WAIT_NAMES || tag === Tag.WAIT_ABOUT) {
      inner.range(field);
      if (tag === Tag.WAIT_NAME) hasName = wanted.isName(bytes, field);
      else if (tag === Tag.WAIT_NAMES) listsName ||= wanted.isName(bytes, field);
      else isAbout = wanted.isAbout(bytes, field);
    } else inner.skip(tag);
  }
  return isForSignal && isAbout && (listsName ?? hasName);
}

/** Makes `inner` read the nested message at which `reader` stands. */
function enter(bytes: Uint8Array): void {
  reader.range(field);
  inner.begin(bytes, field.start, field.end);
}

export function encodeJournal(journal: Journal, writer: Writer): void {
  const { run, length } = journal;
  const numbers = arrayOf(3 * length);
  for (let i = 0; i < length; i++) {
    const { at, closes, appendMs } = journal.at(i);
    numbers[i] = at;
    numbers[length + i] = closes;
    numbers[2 * length + i] = appendMs;
  }
  const waits: taskd.SavedWait.$Properties[] = [];
  for (const {
    id,
    kind,
    name,
    dueMs,
    sinceMs,
    isUncancellable = null,
    keepsWork = null,
    names,
    about = null,
  } of journal.waits?.values() ?? []) {
    waits.push({
      id,
      kind,
      name,
      dueMs: dueMs < 0 ? null : dueMs,
      sinceMs,
      isUncancellable,
      keepsWork,
      about,
      names: names ? [...names] : null,
    });
  }
  const starts = new Map<Uint8Array, number>();
  const saved: taskd.SavedJournal.$Properties = {
    run,
    entries: packNumbers(numbers),
    waits,
    inbox: savedSignals(journal.inbox, starts),
    signalKeys: journal.signalKeys === undefined ? null : [...journal.signalKeys],
    seenEntries: journal.seenEntries,
    dueMs: journal.began?.dueMs ?? null,
    startedMs: journal.began?.startedMs ?? null,
    originRun: journal.originRun,
    originMs: journal.originMs,
    isSuspended: journal.isSuspended,
    isResumed: journal.isResumed,
    idleSuspensions: journal.idleSuspensions,
    steps: journal.steps,
    hasFailedLate: journal.hasFailedLate,
    lateFailures: journal.late?.count ?? null,
    lateToken: journal.late?.token ?? null,
    lateErrorAt: journal.late?.errorAt ?? null,
    lateDelay: journal.late?.delay ?? null,
    bytes: journal.bytes,
    busyMs: journal.busyMs,
    libraryRules: journal.libraryRules || null,
    typedFrom: journal.typedFrom,
    isWoken: journal.isWoken,
    stoppingChildren: journal.stoppingChildren,
    compensatesSinceMs: journal.compensatesSinceMs,
    isLimitStopped: journal.isLimitStopped || null,
    answeredEntries: journal.answeredEntries,
    heldCaller: journal.heldCaller,
    awaitedStep: journal.awaitedStep ?? null,
    stored: journal.stored ?? null,
    redoSteps: journal.redoSteps ?? null,
    redoIfFailed: journal.redoIfFailed ?? null,
    failedCalls: journal.failedCalls ?? null,
    formerRuns: journal.formerRuns ?? null,
    places: journal.places === undefined ? null : [...journal.places].flat(),
    taken: savedSignals(journal.taken, starts),
    starts: starts.size === 0 ? null : [...starts.keys()],
    isGathering: journal.isGathering || null,
    beforeEntry: journal.beforeEntry,
    lateFrom: journal.lateFrom === undefined ? null : [...journal.lateFrom].flat(),
    widenings:
      journal.widenings === undefined
        ? null
        : Array.from(journal.widenings, ([wait, { names, untilMs = null }]) => ({ wait, names: [...names], untilMs })),
    beganWithSignal: journal.beganWithSignal || null,
    hasReadSignal: journal.hasReadSignal || null,
    leasedEntries: journal.leasedEntries,
    failedTries: journal.failedTries?.count ?? null,
    failedTryAt: journal.failedTries?.at ?? null,
    marks: journal.marks === undefined ? null : [...journal.marks.values()],
    undoing: journal.undoing === undefined ? null : { ...journal.undoing, calls: [...journal.undoing.calls] },
    leftCalls: journal.leftCalls ?? null,
    keptCalls: journal.keptCalls ?? null,
    checkedFrom: journal.checkedFrom || null,
    underWay: journal.underWay ?? null,
    mismatch: journal.mismatch ?? null,
    stableRun: journal.stable?.run ?? null,
    stableMs: journal.stable?.ms ?? null,
    acceptedAt: journal.acceptedAt,
    defaults: journal.defaults?.bytes ?? null,
    defaultsFor: journal.defaults?.mark ?? null,
    defaultsArtifact: journal.defaults?.artifact?.digest ?? null,
    defaultsAt: journal.defaults?.artifact?.at ?? null,
    acceptedWaits: journal.acceptedWaits === undefined ? null : [...journal.acceptedWaits],
    renewedCalls:
      journal.renewedCalls === undefined
        ? null
        : Array.from(journal.renewedCalls, ([name, run]) => ({ name, ids: [run] })),
    tries: journal.tries === undefined ? null : Array.from(journal.tries, ([name, ids]) => ({ name, ids })),
  };
  taskd.SavedJournal.encode(saved, writer);
}

export function decodeJournal(bytes: Uint8Array): Journal {
  const saved = taskd.SavedJournal.decode(bytes);
  const numbers = unpackNumbersInto(saved.entries, arrayOf);
  const length = numbers.length / 3;
  const entries: number[] = [];
  for (let i = 0; i < length; i++) entries.push(numbers[i]!, numbers[length + i]!, numbers[2 * length + i]!);
  const journal = new Journal(saved.run, saved.originMs, entries);
  for (const {
    id,
    kind,
    name,
    dueMs,
    sinceMs,
    isUncancellable,
    keepsWork,
    names,
    about,
  } of saved.waits as taskd.SavedWait[]) {
    const wait: Wait = { id, kind, name, dueMs: dueMs ?? -1, sinceMs };
    if (isUncancellable) wait.isUncancellable = true;
    if (keepsWork) wait.keepsWork = true;
    if (names.length > 0) wait.names = names;
    if (about !== '') wait.about = about;
    (journal.waits ??= new SmallMap()).set(id, wait);
  }
  // The decoded arrays are views into bytes that are reused.
  const starts = saved.starts.map((start) => new Uint8Array(start));
  journal.inbox = restoredSignals(saved.inbox, starts);
  journal.taken = restoredSignals(saved.taken, starts);
  journal.isGathering = saved.isGathering;
  journal.beforeEntry = saved.beforeEntry ?? null;
  journal.beganWithSignal = saved.beganWithSignal;
  journal.hasReadSignal = saved.hasReadSignal;
  journal.leasedEntries = saved.leasedEntries ?? null;
  for (const { name, ids } of saved.tries as taskd.SavedTries[]) (journal.tries ??= new Map()).set(name, ids);
  if (saved.marks.length > 0) journal.marks = new Marks(saved.marks as taskd.SavedMark[]);
  if (saved.leftCalls.length > 0) journal.leftCalls = saved.leftCalls as taskd.SavedLeftCall[];
  if (saved.keptCalls.length > 0) journal.keptCalls = saved.keptCalls;
  journal.checkedFrom = saved.checkedFrom;
  if (saved.failedTries > 0) journal.failedTries = { count: saved.failedTries, at: saved.failedTryAt };
  if (saved.underWay.length > 0) journal.underWay = saved.underWay;
  journal.mismatch = (saved.mismatch as taskd.SavedMismatch | null) ?? undefined;
  if (saved.undoing != null) journal.undoing = restoredUndoing(saved.undoing as taskd.SavedUndoing);
  if (saved.stableRun != null) journal.stable = { run: saved.stableRun, ms: saved.stableMs };
  for (const { name, ids } of saved.renewedCalls as taskd.SavedTries[])
    (journal.renewedCalls ??= new Map()).set(name, ids[0]!);
  for (const { wait, names, untilMs } of saved.widenings as taskd.SavedWidening[])
    (journal.widenings ??= new Map()).set(wait, { names, untilMs: untilMs ?? undefined });
  journal.places = mapOf(saved.places);
  journal.lateFrom = mapOf(saved.lateFrom);
  if (saved.formerRuns.length > 0) journal.formerRuns = saved.formerRuns;
  if (saved.redoSteps.length > 0) journal.redoSteps = saved.redoSteps;
  if (saved.redoIfFailed.length > 0) journal.redoIfFailed = saved.redoIfFailed;
  if (saved.failedCalls.length > 0) journal.failedCalls = saved.failedCalls;
  if (saved.signalKeys.length > 0) journal.signalKeys = new Set(saved.signalKeys);
  if (saved.stored.length > 0) journal.stored = saved.stored;
  if (saved.acceptedWaits.length > 0) journal.acceptedWaits = new Set(saved.acceptedWaits);
  journal.acceptedAt = saved.acceptedAt ?? null;
  const artifact = saved.defaultsAt == null ? undefined : { digest: saved.defaultsArtifact, at: saved.defaultsAt };
  if (saved.defaults.length > 0 || artifact !== undefined)
    journal.defaults = { bytes: new Uint8Array(saved.defaults), artifact, mark: saved.defaultsFor };
  journal.originRun = saved.originRun;
  journal.isSuspended = saved.isSuspended;
  journal.isResumed = saved.isResumed;
  journal.idleSuspensions = saved.idleSuspensions;
  journal.steps = saved.steps;
  journal.hasFailedLate = saved.hasFailedLate;
  journal.late = restoredLateFailures(saved);
  journal.bytes = saved.bytes;
  journal.busyMs = saved.busyMs;
  journal.libraryRules = saved.libraryRules;
  journal.typedFrom = saved.typedFrom ?? null;
  journal.isWoken = saved.isWoken;
  journal.stoppingChildren = saved.stoppingChildren;
  journal.compensatesSinceMs = saved.compensatesSinceMs;
  journal.isLimitStopped = saved.isLimitStopped;
  journal.answeredEntries = saved.answeredEntries;
  journal.seenEntries = saved.seenEntries ?? null;
  if (saved.startedMs !== 0) journal.began = { dueMs: saved.dueMs, startedMs: saved.startedMs };
  journal.heldCaller = saved.heldCaller ?? null;
  journal.awaitedStep = saved.awaitedStep ?? undefined;
  return journal;
}

function mapOf(pairs: readonly number[]): Map<number, number> | undefined {
  let map: Map<number, number> | undefined;
  for (let i = 0; i < pairs.length; i += 2) (map ??= new Map()).set(pairs[i]!, pairs[i + 1]!);
  return map;
}

function restoredLateFailures(saved: taskd.SavedJournal): LateFailures | undefined {
  if (saved.lateFailures === 0) return undefined;
  const wait = saved.lateDelay as taskd.SavedWait | null;
  const delay = wait == null ? undefined : { id: wait.id, sinceMs: wait.sinceMs, dueMs: wait.dueMs! };
  return { count: saved.lateFailures, token: saved.lateToken, errorAt: saved.lateErrorAt ?? undefined, delay };
}

function restoredUndoing(saved: taskd.SavedUndoing): Undoing {
  const { state, error, errorCopy, since, calls, endsAttempt, cancelled, hasWorked, undoError, failures } = saved;
  return {
    state,
    error,
    errorCopy,
    since,
    calls: [...calls],
    endsAttempt,
    cancelled: [...cancelled],
    hasWorked,
    undoError,
    failures,
  };
}

/** Adds the signals' starts to `starts`, each with its number. */
function savedSignals(
  signals: readonly Signal[] | undefined,
  starts: Map<Uint8Array, number>,
): taskd.SavedSignal.$Properties[] | null {
  if (signals === undefined) return null;
  return signals.map(({ at, name, about = null, appendMs, bytes, start }) => {
    if (start !== undefined && !starts.has(start)) starts.set(start, starts.size + 1);
    return { at, name, about, appendMs, bytes: bytes || null, start: start === undefined ? null : starts.get(start)! };
  });
}

function restoredSignals(
  saved: readonly taskd.SavedSignal.$Properties[],
  starts: readonly Uint8Array[],
): Signal[] | undefined {
  if (saved.length === 0) return undefined;
  return (saved as taskd.SavedSignal[]).map(({ at, name, about, appendMs, bytes, start }) => ({
    at,
    name,
    about: about || undefined,
    appendMs,
    bytes,
    start: starts[start - 1],
  }));
}
