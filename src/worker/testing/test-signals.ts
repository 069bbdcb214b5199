/** Sends the signals of a unit test: those of the option `signals` at their times, and those of `drive` at once. */
import { ErrorCode, isTaskdError } from '../../base/errors.js';
import type { InMs } from '../../base/time-options.js';
import { signalMessage } from '../../client/jobs/signal-message.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Clock } from '../../runtime/clock.js';
import type { TestSignal } from './attempt-options.js';
import { type MemoryShard, testAppId } from './memory-shard.js';
import type { TestRuns } from './test-runs.js';

interface Numbered {
  /** As in `MailboxOutcome.replies`. */
  readonly index: number;
  readonly fields: taskd.RunSignal.$Properties;
}

export class TestSignals {
  /** By the offsets of their records. */
  readonly sent: Map<number, Numbered> = new Map();
  readonly #shard: MemoryShard;
  readonly #runs: TestRuns;
  readonly #clock: Clock;
  /** The next one is the last. */
  readonly #planned: (Numbered & { readonly atMs: number })[];
  /** The index of the next signal. */
  count = 0;

  constructor(shard: MemoryShard, runs: TestRuns, clock: Clock, planned: readonly InMs<TestSignal>[]) {
    this.#shard = shard;
    this.#runs = runs;
    this.#clock = clock;
    this.#planned = planned.map((signal) => ({ ...this.#numbered(signal), atMs: shard.nowMs + (signal.afterMs ?? 0) }));
    this.#planned.sort((a, b) => b.atMs - a.atMs || b.index - a.index);
  }

  get nextMs(): number {
    return this.#planned.at(-1)?.atMs ?? Number.POSITIVE_INFINITY;
  }

  /** Call this before the shard decides, so that a signal arrives before the timers of the same moment fire. */
  sendDue(): void {
    while (this.nextMs <= this.#shard.nowMs) {
      try {
        this.#send(this.#planned.pop()!, { run: this.#runs.own[0]! });
      } catch (error) {
        // The run has ended.
        if (!isTaskdError(error, ErrorCode.CONFLICT)) throw error;
      }
    }
  }

  /** With `start`, the signal names its run by that submission's key. Throws if the signal is refused. */
  sendNow(run: number, signal: TestSignal, idempotencyKey?: string, start?: taskd.RunSubmit.$Properties): void {
    const byKey = start && { appId: testAppId, runKey: start.idempotencyKey!, start: this.#runs.prepared(start) };
    this.#send(this.#numbered(signal, idempotencyKey), byKey ?? { run });
  }

  #numbered({ name, value, about }: TestSignal, idempotencyKey?: string): Numbered {
    const index = this.count++;
    const sources = { clock: this.#clock, format: this.#runs.format };
    return { index, fields: signalMessage(sources, '', name, value, { about, idempotencyKey }).fields };
  }

  #send(signal: Numbered, target: taskd.RunSignal.$Properties): void {
    const [value, valueArtifact] = this.#shard.pack(signal.fields.value);
    const record = taskd.RunSignal.encode({ ...signal.fields, ...target, value, valueArtifact }).finish();
    this.sent.set(this.#shard.command(taskd.RecordType.RUN_SIGNAL, record), signal);
  }
}
