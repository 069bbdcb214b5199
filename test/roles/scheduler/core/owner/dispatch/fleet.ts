import type { Picker } from '../../../../../../src/discovery/picker.js';
import { pickerNamed } from '../../../../../../src/discovery/pickers/picker-names.js';
import type { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import type { SessionInfo } from '../../../../../../src/roles/scheduler/core/owner/sessions/session.js';
import { SeededRandom } from '../../../../../../src/runtime/seeded-random.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import { appId, encode, Harness, Outcome } from '../../harness.js';

/** Says how an attempt ends, and after how many milliseconds. */
export type Conduct = (dispatch: DispatchEffect) => taskd.IRunReport & { ranMs: number };

export const works =
  (ranMs: number): Conduct =>
  () => ({ outcome: Outcome.OUTCOME_SUCCEEDED, ranMs });
export const fails =
  (ranMs = 1, more: taskd.IRunReport = {}): Conduct =>
  () => ({ outcome: Outcome.OUTCOME_FAILED, error: 'wrong password\n    at login', ...more, ranMs });

interface Member {
  conduct: Conduct;
  readonly fields: Partial<SessionInfo> & { slots: number };
  sessionId: number;
  /** The leases that wait for a slot. */
  waiting: DispatchEffect[];
  running: { readonly endMs: number; readonly report: taskd.IRunReport }[];
}

/** A core with workers that have slots and prefetch, on simulated time. */
export class Fleet {
  readonly h: Harness;
  readonly members: Map<string, Member> = new Map();
  /** Each attempt that has started. */
  readonly starts: { readonly worker: string; readonly run: number; readonly atMs: number }[] = [];
  /** Sent with the pings of all workers. */
  isSerial = false;
  #pingedMs = 0;

  constructor() {
    const runtime = { random: new SeededRandom(1) } as unknown as Parameters<typeof pickerNamed>[1];
    const first: Picker = { pick: (_key, candidates) => candidates.find(({ isDisabled }) => !isDisabled) };
    this.h = new Harness({ pickers: (name) => (name === 'first' ? first : pickerNamed(name, runtime)) });
    this.h.acquire();
    // Sticky strategies choose no worker in the first 3 s.
    this.h.pass(3_000);
  }

  add(workerId: string, conduct: Conduct, slots = 1, more: Partial<SessionInfo> = {}): void {
    const fields = { slots, capacity: 8 * slots, ...more };
    const sessionId = this.h.worker(workerId, fields);
    this.members.set(workerId, { conduct, fields, sessionId, waiting: [], running: [] });
  }

  remove(workerId: string): void {
    this.h.core.detach(this.members.get(workerId)!.sessionId);
    this.members.delete(workerId);
  }

  /** Submits runs with three attempts, and returns their ids. */
  submit(count: number, fields: (index: number) => taskd.IRunSubmit = () => ({})): number[] {
    const retry = { attemptsMax: 3 };
    const records = Array.from({ length: count }, (_, i) => encode.submit({ retry, ...fields(i) }));
    const first = this.h.append(records, BatchClass.CLIENT);
    this.h.settle();
    return records.map((_, i) => first + i);
  }

  /** A new owner takes the shard, and the workers reconnect. */
  takeOver(): void {
    this.h.acquire('next');
    for (const [workerId, member] of this.members) {
      const tokens = member.running.map(({ report }) => report.token!);
      member.waiting = [];
      member.sessionId = this.h.worker(workerId, member.fields, tokens);
    }
  }

  pass(ms: number): void {
    const { h } = this;
    const endMs = h.nowMs + ms;
    while (h.nowMs < endMs) {
      const nextMs = Math.min(
        endMs,
        this.#start(),
        h.nowMs + Math.min(250, h.core.nextWakeMs(h.wallMs, h.nowMs) ?? 250),
      );
      h.nowMs = Math.max(h.nowMs + 1, nextMs);
      if (h.nowMs - this.#pingedMs >= 1_000) {
        this.#pingedMs = h.nowMs;
        for (const { sessionId } of this.members.values())
          h.core.ping(sessionId, h.nowMs, h.nowMs, false, false, this.isSerial);
      }
      h.look();
      for (const member of this.members.values()) {
        const reports = member.running.filter((each) => each.endMs <= h.nowMs).map(({ report }) => report);
        member.running = member.running.filter((each) => each.endMs > h.nowMs);
        h.append(h.core.report(member.sessionId, reports), BatchClass.OWNER);
        h.settle();
      }
    }
  }

  workersOf(run: number): string[] {
    return this.starts.filter((each) => each.run === run).map(({ worker }) => worker);
  }

  startsOn(workerId: string): number {
    return this.starts.filter(({ worker }) => worker === workerId).length;
  }

  get stats(): ReturnType<Harness['core']['views']['stats']> {
    return this.h.core.views.stats(appId);
  }

  get heldBack(): string[] {
    return this.stats.workers.filter(({ heldBack }) => heldBack.length > 0).map(({ workerId }) => workerId);
  }

  /** Fills the free slots, and returns when the next attempt ends. */
  #start(): number {
    const { h } = this;
    const dispatches = h.effects.filter((effect) => effect.kind === 'dispatch');
    const kept = h.effects.filter(({ kind }) => kind === 'heldBack' || kind === 'keptSchemas');
    h.effects.splice(0, h.effects.length, ...kept);
    let nextMs = Number.POSITIVE_INFINITY;
    for (const [worker, { conduct, fields, sessionId, waiting, running }] of this.members) {
      waiting.push(...dispatches.filter((each) => each.sessionId === sessionId));
      for (const dispatch of waiting.splice(0, fields.slots - running.length)) {
        const { run, token } = dispatch;
        const report = { run, token, ...conduct(dispatch) };
        running.push({ endMs: h.nowMs + report.ranMs, report });
        this.starts.push({ worker, run, atMs: h.nowMs });
      }
      for (const { endMs } of running) nextMs = Math.min(nextMs, endMs);
    }
    return nextMs;
  }
}
