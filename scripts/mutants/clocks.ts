import type { MutantList } from './mutant.js';

const runTimers = 'roles/scheduler/core/owner/runs/run-timers.js';

/** The rules that protect data and waits from a wall clock that is wrong for a while. */
export const clockMutants: MutantList = {
  subject: 'clocks',
  simulation: 'clock-steps',
  seeds: 6,
  mutants: [
    {
      name: 'records are kept after a jump ahead',
      edits: [['runtime/age-clock.js', ' && monoMs - this.#sinceMs >= Math.min(ageMs, this.#heldMs)', '']],
    },
    {
      name: 'jobs are planned again when the clock is set back',
      edits: [['roles/scheduler/core/owner/jobs/plan-review.js', ' || isSetBack', '']],
    },
    {
      name: "clients use the broker's clock",
      edits: [['link/broker-clock.js', 'heard(timeMs, askedMs) {', 'heard(timeMs, askedMs) { return;']],
    },
    {
      name: "a delay ignores a broker's clock that is far ahead",
      edits: [['link/broker-clock.js', 'atMs - moment.wallMs > aheadMsMax', 'false']],
    },
    {
      name: 'a job fires again before the time that a wrong clock has shown',
      edits: [
        ['roles/scheduler/core/tables/jobs/handled-times.js', 'nextMs >= fromMs && nextMs <= toMs', 'nextMs <= toMs'],
      ],
    },
    {
      name: "from: 'latest' skips old records whose timestamps are in the future",
      edits: [['storage/log/segment-reader.js', 'slice(lastOlder + 1)', 'slice(0)']],
    },
    {
      name: 'a run waits for a time that only a wrong clock has shown',
      edits: [[runTimers, 'waitsSince.get(row), due.get(row)', '0, due.get(row)']],
    },
    {
      name: 'plans that were made with a wrong clock are corrected',
      edits: [['roles/scheduler/core/owner/jobs/plan-review.js', 'this.#isNew || isSetBack', 'false']],
    },
  ],
};

const ends = 'roles/scheduler/core/owner/dispatch/lease-ends.js';
const driver = 'roles/scheduler/shard/shard-driver.js';

/** The rules for the time in which the host was suspended. */
export const suspensionMutants: MutantList = {
  subject: 'host-suspension',
  simulation: 'host-suspension',
  seeds: 3,
  mutants: [
    { name: 'a suspension counts for waits', edits: [[driver, 'this.#runtime.clock.suspendedMs?.() ?? 0', '0']] },
    {
      name: 'a suspension does not count for a wait that begins after it',
      edits: [[runTimers, 'endOf(Follows.ELAPSED,', 'endOf(Follows.MONO,']],
    },
    {
      name: 'a suspension does not count for an attempt',
      edits: [
        [ends, '#expiries = owner.timers.indexed(Follows.MONO)', '#expiries = owner.timers.indexed(Follows.ELAPSED)'],
        [ends, '#attempts = owner.timers.indexed(Follows.MONO)', '#attempts = owner.timers.indexed(Follows.ELAPSED)'],
      ],
    },
    {
      name: "a suspension counts in a client's estimate of the broker's time",
      edits: [['link/broker-clock.js', 'this.#clock.suspendedMs?.() ?? 0', '0']],
    },
  ],
};
