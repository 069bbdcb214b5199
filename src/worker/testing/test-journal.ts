/**
 * Connects one execution of a unit test to its journal and its output in the shard.
 *
 * The scheduler's own entries are *news*: a signal, a timer's end, or a child's outcome. The execution doesn't get them
 * until `tell` is called, unless one of its own entries follows them. So each wait suspends the run, as it may in production.
 */
import type { ErrorCode } from '../../base/errors.js';
import { isJson, resultValue } from '../../model/payload.js';
import type { OutputValue } from '../../model/run-output.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { DispatchEffect } from '../../roles/scheduler/core/owner/decisions/effects.js';
import type { OutputLink } from '../output/output-link.js';
import type { JournalPage, LoadedValue, Refusal, Step, StoreAnswer, ValuePlace } from '../steps/journal-link.js';
import { plainEntry } from '../steps/session-steps.js';
import { childShardOf } from './memory-relay.js';
import { type MemoryShard, testAppId } from './memory-shard.js';
import type { TestRuns } from './test-runs.js';
import { TestedRun } from './tested-run.js';

/** What the attempts of a test share. */
export interface TestParts {
  readonly shard: MemoryShard;
  readonly runs: TestRuns;
  /** Call this after each change of the shard or of an attempt. */
  decide(): void;
}

export class TestJournal {
  readonly #parts: TestParts;
  readonly #lease: Pick<DispatchEffect, 'run' | 'token'>;
  readonly #tested: TestedRun;
  #sequence = 1;
  /** The number of entries that the execution may know. */
  #told: number;
  #read: { readonly from: number; resolve(page: JournalPage): void } | undefined;
  /** The offsets of the records that have closed waits, by the ids of the waits. */
  readonly #closers = new Map<number, number>();

  constructor(parts: TestParts, { run, token, journal }: DispatchEffect) {
    this.#parts = parts;
    this.#lease = { run, token };
    this.#tested = parts.runs.of(run);
    this.#told = journal?.length ?? 0;
  }

  /** True while the execution waits for news. */
  get isWatched(): boolean {
    return this.#read !== undefined;
  }

  get hasNews(): boolean {
    return this.#length > this.#told;
  }

  get #length(): number {
    return this.#parts.shard.core.views.journal(this.#lease.run, 0, 0)!.length;
  }

  /** The offset of the signal that has closed this wait. The execution must have read that. */
  signalOf(wait: number): number {
    return this.#closers.get(wait)!;
  }

  tell(): void {
    this.#told = this.#length;
    this.#answerRead();
  }

  /** Throws INVALID if the test lacks the processor of a child. */
  store(given: readonly Step[]): StoreAnswer {
    const { shard, runs } = this.#parts;
    const children = given.map(
      (step) => step.child && TestedRun.childOf(this.#tested, step, runs.timeoutOf(step.child)),
    );
    const request = { ...this.#lease, sequence: this.#sequence, steps: given.map((step) => this.#packed(step)) };
    const lease = taskd.LeaseSteps.decode(taskd.LeaseSteps.encode(request).finish());
    const checked = shard.core.checkSteps(testAppId, lease);
    shard.write(checked.records);
    const { indexes, ids, length, code, message } = new taskd.StoredSteps(
      shard.core.storedSteps(testAppId, lease, checked.refusal),
    );
    for (const [i, id] of ids.entries()) {
      const [step, child] = [given[i]!, children[i]];
      if (child) runs.add(id, child);
      this.#tested.work.options.remote?.stored(this.#tested, step);
      if (step.repliesTo != null) this.#tested.replies.push({ signal: this.signalOf(step.repliesTo), reply: step });
    }
    this.#sequence += indexes.length;
    this.#told = Math.max(this.#told, (indexes.at(-1) ?? -1) + 1);
    if (given.some(({ beforeEntry }) => beforeEntry != null)) this.#told = length;
    // A pending read has nothing new for the execution, unless the steps have left a gap.
    if (this.#read !== undefined && this.#read.from < (indexes[0] ?? 0)) this.#answerRead();
    this.#parts.decide();
    return { indexes, ids, length: this.#told, ...(code !== 0 && { refusal: { code: code as ErrorCode, message } }) };
  }

  storeDefaults(defaults: Uint8Array): Refusal | undefined {
    const { shard } = this.#parts;
    const lease = new taskd.LeaseSteps({ ...this.#lease, ...shard.packDefaults(defaults) });
    const { records, refusal } = shard.core.checkSteps(testAppId, lease);
    shard.write(records);
    return refusal;
  }

  #packed(step: Step): Step {
    const { shard, runs } = this.#parts;
    if (step.child) {
      const { run } = this.#lease;
      return { ...step, app: null, child: runs.childSubmit(run, step), childShard: childShardOf(shard, run, step) };
    }
    const [value, valueArtifact] = shard.pack(step.value);
    return { ...step, value, valueArtifact };
  }

  read(from: number): Promise<JournalPage> {
    return new Promise((resolve) => {
      this.#read = { from, resolve };
      this.#answerRead();
      this.#parts.decide();
    });
  }

  #answerRead(): void {
    const { shard, runs } = this.#parts;
    if (this.#read === undefined || this.#read.from >= this.#told) return;
    const { from, resolve } = this.#read;
    this.#read = undefined;
    const entries = shard.core.views.journal(this.#lease.run, from, this.#told - from)!.entries.map((entry) => {
      this.#closers.set(entry.closes, entry.at);
      const read = plainEntry(shard.read(entry));
      return { ...read, childRun: runs.shownId(read.childRun!) };
    });
    resolve({ entries, length: this.#told });
  }

  load({ index }: ValuePlace): LoadedValue {
    const { shard } = this.#parts;
    return { value: shard.read(shard.core.views.journal(this.#lease.run, index, 1)!.entries[0]!).step!.value! };
  }

  /** `isOpen` is false once the attempt may store nothing more. */
  outputLink(isOpen: () => boolean): OutputLink {
    const { shard, runs } = this.#parts;
    const { outputs } = shard.core;
    const lease = new taskd.LeaseOutput({ ...this.#lease, hasCodec: !isJson(runs.format) });
    const { onOutput, remote } = this.#tested.work.options;
    let refusal: Refusal | undefined;
    const add = (value: OutputValue): void => {
      if (refusal !== undefined || !isOpen()) return;
      const plan = outputs.plan(new taskd.LeaseOutput({ ...lease, values: [value] }));
      refusal = plan.refusal as Refusal | undefined;
      if (plan.record === undefined) return;
      lease.from++;
      shard.write([{ type: taskd.RecordType.RUN_OUTPUT, value: taskd.RunOutput.encode(plan.record).finish() }]);
      this.#parts.decide();
      for (const { value: bytes, step, passage } of plan.part?.output?.values ?? [])
        onOutput?.(remote ? bytes : resultValue(bytes!, this.#tested.format), {
          ...(step && { step }),
          passage: passage!,
        });
    };
    const flush = async () => ({ roomBytes: outputs.answer(lease, {}).roomBytes!, ...(refusal && { refusal }) });
    const storeAt: OutputLink['storeAt'] = (from, values) => {
      [lease.from, refusal] = [from, undefined];
      for (const value of values) add(value);
      return flush();
    };
    return { add, flush, storeAt };
  }
}
