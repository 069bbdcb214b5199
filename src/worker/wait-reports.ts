/** Tells the schedulers which runs the worker's processors await: see model/result-waits.ts. */
import { endlessWaits, type ResultWait, type ResultWaits, timedWaits } from '../model/result-waits.js';
import type { taskd } from '../net/wire/generated/messages.js';
import { reportWaits } from '../net/wire/methods.js';
import type { Attempt } from './attempts/attempt.js';
import type { OwnerSession } from './owner-session.js';

const reportMs = 1_000;
/** These limit the size of a report. A call that is left out counts as working. */
const endlessMax = 20_000;
const timedMax = 2_000;

export class WaitReports {
  readonly #running: () => Attempt[];
  readonly #sessions: () => OwnerSession[];
  #nextMs = 0;
  #wasEmpty = true;

  constructor(running: () => Attempt[], sessions: () => OwnerSession[]) {
    this.#running = running;
    this.#sessions = sessions;
  }

  tick(nowMs: number): void {
    if (nowMs < this.#nextMs) return;
    this.#nextMs = nowMs + reportMs;
    const lists = [this.#waiting(endlessWaits, endlessMax), this.#waiting(timedWaits, timedMax)];
    const isEmpty = lists.every(({ size }) => size === 0);
    if (isEmpty && this.#wasEmpty) return;
    this.#wasEmpty = isEmpty;
    for (const { connection, location } of this.#sessions()) {
      if (connection === undefined || location === undefined) continue;
      const [calls = [], timedCalls = []] = lists.map((waiting) =>
        [...waiting].flatMap(([waits, leases]) => callOf([...waits], leases, location.jobsTopicId) ?? []),
      );
      // After an error, the next report has the same calls.
      connection.call(reportWaits, { shard: location.shard, calls, timedCalls }).catch(() => {});
    }
  }

  /** The attempts of each call that waits. */
  #waiting(table: ResultWaits, waitsMax: number): Map<ReadonlySet<ResultWait>, Attempt[]> {
    const waiting = new Map<ReadonlySet<ResultWait>, Attempt[]>();
    let room = waitsMax;
    for (const attempt of this.#running()) {
      const waits = table.of(attempt);
      // It is unknown which entry of a returned list waits, and the others may end and make room.
      if (!waits?.size || (attempt.batch?.hasReturned && attempt.batch.leases.size > 1)) continue;
      if (waiting.has(waits)) waiting.get(waits)!.push(attempt);
      else if (waits.size <= room) {
        room -= waits.size;
        waiting.set(waits, [attempt]);
      }
    }
    return waiting;
  }
}

/** Undefined if the call awaits a run of another cluster. */
function callOf(waits: ResultWait[], attempts: Attempt[], topicId: number): taskd.IAwaitingCall | undefined {
  if (waits.some(({ jobsTopicId }) => jobsTopicId !== 0 && jobsTopicId !== topicId)) return undefined;
  const { batch, processorName } = attempts[0]!;
  return {
    leases: attempts.map(({ shard, run, token }) => ({ shard, run, token })),
    runs: waits.map(({ run }) => run),
    payments: batch ? [processorName] : [...new Set(waits.flatMap(({ steps }) => steps))],
  };
}
