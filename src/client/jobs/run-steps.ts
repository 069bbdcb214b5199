import { ErrorCode, invalid, isTaskdError, TaskdError } from '../../base/errors.js';
import { shown } from '../../base/options.js';
import type { Deadline } from '../../link/deadline.js';
import { detailsRemedy, entryFromHistory, readPiece } from '../../link/history-search.js';
import type { Schedulers } from '../../link/schedulers.js';
import { type ListedStep, stepList } from '../../model/journal/listed-step.js';
import { withResult } from '../../model/payload.js';
import type { PastAttempt, PastThrottles, RunStep, RunTimeline } from '../../model/steps.js';
import { attached } from '../../model/values/detached.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { readSteps } from '../../net/wire/methods.js';
import { formatOfId, RunLookup, type RunSources } from './run-lookup.js';

/** A step whose value is not decoded. @internal */
export interface StoredStep extends Omit<RunStep, 'value'> {
  /** Empty if the step has no value, or if that is in an artifact. */
  readonly bytes: Uint8Array;
  readonly artifact: string | undefined;
  /** As in its record. */
  readonly isBytes: boolean;
  readonly isEncoded: boolean;
  /** Resolves with the value wherever it is, as `LargePayloads.load` does. */
  load(): Promise<{ bytes: Uint8Array; fullBytes?: number } | undefined>;
}

/** @internal */
export interface StoredTimeline extends Omit<RunTimeline, 'steps'> {
  readonly steps: readonly StoredStep[];
}

interface Journal extends Pick<taskd.ReadStepsResponse, 'app' | 'inbox' | 'attempts' | 'isOver' | 'isIdle'> {
  readonly entries: readonly taskd.StepEntry[];
}

/** The journal of an unfinished run, as its next worker would get it. @internal */
export interface OpenJournal {
  readonly head: taskd.JournalHead.$Properties;
  readonly entries: readonly taskd.StepEntry[];
}

const noBytes = new Uint8Array(0);
const namesShownMax = 20;

/** Reads the steps of runs. @internal */
export class RunSteps {
  readonly #sources: RunSources;
  readonly #schedulers: Schedulers;

  constructor(sources: RunSources) {
    this.#sources = sources;
    this.#schedulers = sources.schedulers;
  }

  async timeline(id: string): Promise<RunTimeline> {
    const { steps: stored, ...rest } = await this.storedTimeline(id);
    const format = await formatOfId(this.#sources, id);
    const steps: RunStep[] = [];
    for (const { bytes: _, isBytes, isEncoded: _isEncoded, artifact, load, ...step } of stored) {
      const loaded = await load();
      if (loaded === undefined) steps.push({ ...step, error: `the result ${artifact} is no longer stored` });
      else if (isBytes) steps.push({ ...step, value: Buffer.from(loaded.bytes) });
      else if (loaded.bytes.length === 0) steps.push(step);
      else steps.push(withResult(step, 'value', loaded.bytes, format, `the results of step "${step.name}"`));
    }
    return { ...rest, steps };
  }

  async storedTimeline(id: string): Promise<StoredTimeline> {
    const { app, entries, inbox, attempts, isOver, isIdle } = await this.#journal(id);
    const past = attempts as taskd.PastAttempt[];
    const throttled = past.find(({ throttles }) => throttles > 0);
    return {
      steps: stepList(entries, isOver, isIdle).map((listed) => this.#stored(app, listed)),
      inbox: inbox.map(({ step, appendMs }) => ({
        name: step!.name!,
        ...(step!.about && { about: step!.about }),
        sentMs: appendMs!,
      })),
      attempts: past.filter((each) => each !== throttled).map(pastAttemptOf),
      ...(throttled && { throttles: pastThrottlesOf(throttled) }),
    };
  }

  /** Returns the `StepEntry.id` of the first entry of a step. */
  async idOf(id: string, name: string, deadline?: Deadline): Promise<number> {
    if (typeof name !== 'string' || name === '') throw invalid(`fromStep is ${shown(name)}: give the name of a step`);
    return firstEntryId(id, (await this.#journal(id, deadline)).entries, name);
  }

  /** Undefined if the run has ended, or has stored nothing. Loads no artifact. */
  async openJournal(id: string): Promise<OpenJournal | undefined> {
    const deadline = this.#schedulers.queryDeadline();
    const entries: taskd.StepEntry[] = [];
    for (let first: taskd.JournalHead.$Properties | undefined; ; deadline.renew()) {
      const page = await this.#page(id, { from: entries.length, withHead: true }, deadline).catch(notFound);
      if (page instanceof Error || !page.head?.length) return undefined;
      first ??= page.head;
      // A restart begins a new journal.
      if (page.head.originRun !== first.originRun || page.head.originMs !== first.originMs) return undefined;
      for (const entry of page.entries) entries.push(entry as taskd.StepEntry);
      if (entries.length >= page.length) return { head: page.head, entries };
    }
  }

  /** Reads a run's journal from its shard. If the shard has forgotten the run or the journal, reads the history. */
  async #journal(id: string, deadline: Deadline = this.#schedulers.queryDeadline()): Promise<Journal> {
    const entries: taskd.StepEntry[] = [];
    for (let first: taskd.ReadStepsResponse | undefined; ; deadline.renew()) {
      const page = await this.#page(id, { from: entries.length, withTimeline: entries.length === 0 }, deadline).catch(
        notFound,
      );
      if (page instanceof Error) return this.#pastJournal(id, page, deadline);
      if (page.isForgotten) {
        const problem = `run ${id} has ended, and its steps have made room for those of later runs`;
        const remedy = 'the history has them a moment after the end, unless it is turned off';
        return this.#pastJournal(id, new TaskdError(ErrorCode.NOT_FOUND, `${problem}: ${remedy}`), deadline);
      }
      first ??= page;
      for (const entry of page.entries) entries.push(entry as taskd.StepEntry);
      const { app, inbox, attempts } = first;
      if (entries.length >= page.length)
        return { app, entries, inbox, attempts, isOver: page.isOver, isIdle: page.isIdle };
    }
  }

  /** Rejects with `missing` if the history doesn't have the run. */
  async #pastJournal(id: string, missing: Error, deadline: Deadline): Promise<Journal> {
    const { brokers } = this.#sources;
    const ended = await entryFromHistory(brokers, id, deadline);
    if (ended === undefined) throw missing;
    const run = ended.run as taskd.RunView;
    const count = run.isErased ? 0 : ended.detailPieces;
    if (count == null) {
      const problem = `run ${id} is only in the history, and an older release has written it without its steps`;
      throw new TaskdError(ErrorCode.NOT_FOUND, `${problem}: runs.get has its result`);
    }
    const pieces: taskd.RunDetail[] = [];
    for (; pieces.length < count; deadline.renew()) {
      const piece = await readPiece(brokers, run, pieces.length, deadline);
      if (piece === undefined) {
        throw new TaskdError(ErrorCode.NOT_FOUND, `the steps of run ${id} are no longer stored: ${detailsRemedy}`);
      }
      pieces.push(piece);
    }
    return {
      app: run.app,
      entries: pieces.flatMap(({ entries }) => entries as taskd.StepEntry[]),
      inbox: pieces.flatMap(({ inbox }) => inbox),
      attempts: pieces.flatMap(({ attempts }) => attempts),
      isOver: true,
      isIdle: true,
    };
  }

  #page(id: string, part: taskd.ReadStepsRequest.$Properties, deadline: Deadline): Promise<taskd.ReadStepsResponse> {
    const { shard, fields } = new RunLookup(this.#sources, id);
    return this.#schedulers.ask(shard, readSteps, { ...fields, ...part }, deadline);
  }

  #stored(app: string, { step, outcome }: ListedStep): StoredStep {
    const artifact = outcome?.valueArtifact || undefined;
    const bytes = artifact === undefined ? attached(outcome?.value ?? noBytes, outcome?.trailer) : noBytes;
    const load = async () => {
      if (artifact === undefined) return { bytes };
      const loaded = await this.#sources.payloads.load(outcome!.app || app, artifact);
      return loaded && { ...loaded, bytes: attached(loaded.bytes, outcome!.trailer) };
    };
    return {
      ...step,
      bytes,
      artifact,
      load,
      isBytes: outcome?.isBytes ?? false,
      isEncoded: outcome?.isEncoded ?? false,
    };
  }
}

/** Returns a NOT_FOUND, and throws any other error. */
function notFound(error: unknown): TaskdError {
  if (isTaskdError(error, ErrorCode.NOT_FOUND)) return error;
  throw error;
}

function pastThrottlesOf({ throttles, startedMs, endedMs, error }: taskd.PastAttempt): PastThrottles {
  return { count: throttles, firstMs: startedMs, lastMs: endedMs, error };
}

function pastAttemptOf(past: taskd.PastAttempt): PastAttempt {
  const { attempt, startedMs, endedMs, retryMs, isLost, error, errorClass, step } = past;
  const extras = { ...(retryMs != null && { retryMs }), ...(errorClass && { errorClass }), ...(step && { step }) };
  return { attempt, startedMs, endedMs, isLost, error, ...extras };
}

/** Returns the id of the first entry of a step of the run `id`. Throws NOT_FOUND. @internal */
export function firstEntryId(id: string, entries: readonly taskd.StepEntry[], name: string): number {
  const own = entries.filter(({ step }) => step!.closes == null);
  const entry = own.find(({ step }) => step!.name === name);
  if (entry !== undefined) return entry.id;
  const names = [...new Set(own.map(({ step }) => shown(step!.name)))];
  const list = names.slice(0, namesShownMax).join(', ') + (names.length > namesShownMax ? ', …' : '');
  const remedy = names.length === 0 ? 'it has stored no steps, so replay it from its start' : `give one of ${list}`;
  throw new TaskdError(ErrorCode.NOT_FOUND, `run ${id} has no step ${shown(name)}: ${remedy}`);
}
