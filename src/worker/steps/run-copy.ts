/** Copies of unfinished runs, on which new code can be tried before a deploy. Needs only the right to see runs. */
import { digestOf, formatDigest } from '../../base/digest.js';
import { errorLine } from '../../base/error-text.js';
import { ErrorCode, isTaskdError } from '../../base/errors.js';
import { inParallel } from '../../base/in-parallel.js';
import { definedFields } from '../../base/options.js';
import type { TaskdClient } from '../../client/client.js';
import type { RunSearchPageOptions } from '../../client/jobs/run-search.js';
import type { Run } from '../../model/generated/answers/runs.js';
import { parseRunId } from '../../model/run-id.js';
import { attached } from '../../model/values/detached.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { Attempt } from '../attempts/attempt.js';
import { LeasePhase } from '../lease-core.js';
import type { Processor, Related } from '../processors/processor.js';
import type { JournalEntry, JournalLink, JournalPage, Step, StoreAnswer } from './journal-link.js';
import { plainEntry } from './session-steps.js';

/** What this uses of a client. */
export interface Reader {
  readonly runs: Pick<TaskdClient['runs'], 'searchPage' | 'get' | 'openJournal' | 'payloads'>;
}

/** A cancelled run is exempt from the check of its steps. */
const openStates = ['SCHEDULED', 'READY', 'RUNNING', 'RETRY_WAIT'] as const;
const readsMax = 64;

export interface OpenRun {
  readonly id: string;
  /** The same for runs that have stored steps of the same kinds and names in the same order. Null if it has stored none. */
  readonly sequence: string | null;
}

/** One page of a task's unfinished runs, newest first. */
export async function openRunsOf(
  { runs }: Reader,
  app: string,
  processor: string,
  { after, limit = 1_000 }: Pick<RunSearchPageOptions, 'after' | 'limit'>,
): Promise<{ runs: OpenRun[]; next: string | undefined }> {
  const page = await runs.searchPage({ app, processor, states: openStates, after, limit, withValues: false });
  const found: OpenRun[] = [];
  await inParallel(page.runs, readsMax, async ({ id }, index) => {
    const names = (await runs.openJournal(id))?.entries.map(({ step }) => [step!.kind, step!.name]);
    const sequence = names && formatDigest(digestOf(Buffer.from(JSON.stringify(names))));
    found[index] = { id, sequence: sequence ?? null };
  });
  return { runs: found, next: page.next };
}

/** What is stored in a copy stays in memory, and none of its waits ends. */
export class RunCopy implements Pick<JournalLink, 'store' | 'read'> {
  readonly run: Run;
  readonly #head: taskd.JournalHead.$Properties;
  readonly #entries: JournalEntry[];
  readonly #related: Related;
  #lastId: number;

  private constructor(run: Run, head: taskd.JournalHead.$Properties, entries: JournalEntry[], after: Related['after']) {
    const { key, labels, fireMs, part, parts, caller } = run;
    this.run = run;
    this.#head = { ...head, mayWiden: false };
    this.#entries = entries;
    this.#related = definedFields({ key, labels, fireMs, part, parts, caller, after });
    this.#lastId = entries.reduce((last, { id }) => Math.max(last, id), 0);
  }

  /** Undefined if the run has stored nothing, is cancelled, has ended, restarts meanwhile, or has a value that can't be loaded whole. */
  static async of({ runs }: Reader, id: string): Promise<RunCopy | undefined> {
    try {
      const run = await runs.get(id);
      const journal = await runs.openJournal(id);
      if (journal === undefined || journal.head.isCancelled || run.argumentsBytes !== undefined) return undefined;
      if ((await runs.get(id)).restarts !== run.restarts) return undefined;
      const entries = journal.entries.map(plainEntry);
      for (const { step } of entries.filter(({ step }) => step.valueArtifact)) {
        const loaded = await runs.payloads.load(step.app || run.app, step.valueArtifact!);
        if (loaded === undefined || loaded.fullBytes !== undefined) return undefined;
        step.value = attached(loaded.bytes, step.value);
      }
      const { defaultsArtifact } = journal.head;
      const defaults = defaultsArtifact ? await runs.payloads.load(run.app, defaultsArtifact) : undefined;
      if (defaultsArtifact && (defaults === undefined || defaults.fullBytes !== undefined)) return undefined;
      const head = defaults ? { ...journal.head, defaults: defaults.bytes } : journal.head;
      return new RunCopy(run, head, entries, await upstreamOf(runs, run));
    } catch (error) {
      if (isTaskdError(error, ErrorCode.NOT_FOUND)) return undefined;
      throw error;
    }
  }

  /** An attempt without a lease or a time limit, whose log is dropped. */
  attempt(processor?: Processor): Attempt {
    const { id, app, job, attemptsMax, dueMs, createdMs, state } = this.run;
    const { shard, run } = parseRunId(id);
    const dispatch = taskd.Dispatch.create({
      ...{ run, job, attemptsMax, dueMs, createdMs, processor: this.run.processor, journal: this.#head },
      arguments: this.run.arguments,
      attempt: Math.max(1, this.run.attempt + Number(state === 'RETRY_WAIT')),
    });
    return Object.assign(new Attempt(dispatch, shard, processor), {
      app,
      related: this.#related,
      phase: LeasePhase.RUNNING,
    });
  }

  /**
   * True if earlier code has not thrown `error` here. If the run's last execution has failed, the two errors are compared.
   * `isRethrown`: it is a stored failure, and the code has asked for all stored steps. Earlier code has then thrown it too, or
   * would have, unless it was suspended with all these entries.
   */
  isNewError(error: string, isRethrown: boolean): boolean {
    const { isNewAttempt, lateFailures, seenEntries, length } = this.#head;
    if ((isNewAttempt || lateFailures) && this.run.error) return errorLine(error) !== errorLine(this.run.error);
    return !isRethrown || (seenEntries ?? 0) >= length!;
  }

  async store(steps: readonly Step[]): Promise<StoreAnswer> {
    const indexes = steps.map((step) => this.#entries.push({ id: ++this.#lastId, step }) - 1);
    return { indexes, ids: indexes.map((index) => this.#entries[index]!.id), length: this.#entries.length };
  }

  read(from: number): Promise<JournalPage> {
    const { length } = this.#entries;
    return from < length ? Promise.resolve({ entries: this.#entries.slice(from), length }) : new Promise(() => {});
  }
}

async function upstreamOf(runs: Reader['runs'], { after }: Run): Promise<Related['after']> {
  if (after === undefined) return undefined;
  const upstream = Object.entries(after).map(async ([job, runId]) => {
    const { result, fireMs } = await runs.get(runId);
    return [job, { runId, value: result, ...definedFields({ fireMs }) }] as const;
  });
  return Object.fromEntries(await Promise.all(upstream));
}
