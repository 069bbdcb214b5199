import type { Edit, MutantList } from './mutant.js';

const leasing = 'roles/scheduler/core/replay/runs/run-leases.js';
const replayer = 'roles/scheduler/core/replay/replayer.js';
const leases = 'roles/scheduler/core/owner/dispatch/leases.js';
const times = 'roles/scheduler/core/tables/runs/lease-times.js';
const dispatcher = 'roles/scheduler/core/owner/dispatch/dispatcher.js';
const ends = 'roles/scheduler/core/owner/dispatch/lease-ends.js';
const worker = 'worker/lease-core.js';
const table = 'roles/scheduler/core/owner/sessions/session-table.js';
const starts = 'roles/scheduler/core/owner/leases/starts.js';

const leasedWaits: Edit = [
  leasing,
  `row === 0 ||
            !runs.isWaiting(row) ||`,
  `row === 0 ||
            runs.id.get(row) < 0 ||`,
];
const leasedAttempt: Edit = [leasing, 'runs.attempts.get(row) + 1 !== fields.attempt', 'false'];
const leasedLost: Edit = [leasing, 'runs.lost.get(row) !== fields.lost', 'false'];
const leaseToken: Edit = [leasing, 'runs.isLeased(row) && runs.lease.get(row) === token', 'runs.isLeased(row)'];
const leasedEpoch: Edit = [
  'roles/scheduler/core/replay/records/lease-records.js',
  'fields.epoch !== state.ownership.epoch',
  'false',
];
const otherEpoch: Edit = [
  replayer,
  "row.writer === 'owner' &&",
  "row.writer === 'owner' && !('token' in message && row.rules === 1) &&",
];
const freshPing: Edit = [leases, 'ping.arrivedMs > beganMs', 'false'];
const freshClaim: Edit = [leases, 'arrivedMs > beganMs || isBehind', 'isBehind'];
const barrier: Edit = [leases, 'arrivedMs > beganMs || isBehind', 'arrivedMs > beganMs'];
const basis: Edit = [leases, 'session.renewedMs = Math.max(session.renewedMs, previous.renewedMs);', ''];
const armedFromNow: Edit = [ends, 'session.renewedMs, this.#owner.monoMs) + leaseMs', 'session.renewedMs) + leaseMs'];
const acquiredArms: Edit = [ends, 'set(0, this.#owner.monoMs + leaseMs)', 'set(0, this.#owner.monoMs)'];
const acquiredCounts: Edit = [
  ends,
  'this.#expireList(unclaimed, owner.activeSinceMs)',
  'this.#expireList(unclaimed, -1e9)',
];

const deadUnanswered: Edit = [
  leases,
  'session.isSuperseded || session.isFenced)\n            return;\n        session.lastPongMs',
  'session.isSuperseded)\n            return;\n        session.lastPongMs',
];
const silence: Edit = [worker, '> sessionSilentMs', '> 15_000'];

/**
 * The rules of the scheduler's core and of the worker's session. Each mutant is named after the rule that it removes.
 * If another rule does the same work, removing both must be detected.
 */
export const schedulerCoreMutants: MutantList = {
  subject: 'scheduler-core',
  simulation: 'scheduler-core',
  seeds: 300,
  mutants: [
    { name: 'RunLeased needs a waiting run', edits: [leasedWaits] },
    { name: 'RunLeased names the attempt', edits: [leasedAttempt] },
    { name: 'RunLeased names the losses', edits: [leasedLost] },
    { name: 'LeaseLost and LeaseReturned name the token', edits: [leaseToken] },
    { name: 'RunLeased names the epoch', edits: [leasedEpoch] },
    { name: 'other decisions name the epoch', edits: [otherEpoch] },
    { name: 'RunLeased names epoch, attempt and losses', edits: [leasedEpoch, leasedAttempt, leasedLost] },
    { name: 'all decisions name epoch and token', edits: [otherEpoch, leaseToken] },
    {
      name: 'reports match by token',
      edits: [['roles/scheduler/core/replay/runs/run-machine.js', 'runs.lease.get(row) !== report.token', 'false']],
    },
    {
      name: 'an Acquire has a higher generation',
      edits: [
        [
          'roles/scheduler/core/replay/records/shard-records.js',
          'message.generation !== ownership.generation + 1',
          'false',
        ],
      ],
    },
    {
      name: 'a ping is answered after a check of the log that began later',
      coveredBy:
        'a worker drops its session 4 s after it sent the last answered ping, so an answer that comes later has no effect',
      edits: [freshPing],
    },
    {
      name: 'a ping is answered after a check of the log',
      edits: [
        [
          leases,
          'this.#pings.push({ session, sentMs, arrivedMs });',
          'this.#answer({ session, sentMs, arrivedMs }, arrivedMs);',
        ],
      ],
    },
    {
      name: 'a claim is answered after a check of the log that began later',
      coveredBy: 'nothing starts without an answered ping, and the answer of a stale owner moves no leases',
      edits: [freshClaim],
    },
    { name: 'a claim is answered after the owner has read the acknowledged offset', seeds: 3_000, edits: [barrier] },
    {
      name: 'a claim is answered after a later check of the log and after the acknowledged offset',
      seeds: 600,
      edits: [[leases, 'arrivedMs > beganMs || isBehind', 'false']],
    },
    {
      name: 'pings of an expired session are not answered',
      coveredBy: 'a worker drops a session after 4 s without answers, before the lease expires; see the next rule',
      edits: [deadUnanswered],
    },
    { name: 'both: no answers to expired sessions, and the limit of 4 s', edits: [deadUnanswered, silence] },
    { name: 'leases live 10 s', edits: [[times, 'leaseMs = 10_000', 'leaseMs = 3_000']] },
    {
      name: 'expiry counts from the Acquire: the timer starts then',
      coveredBy: 'the elapsed time is checked again when the timer fires',
      edits: [acquiredArms],
    },
    {
      name: 'expiry counts from the Acquire: the elapsed time is checked',
      coveredBy: 'the timer is armed 10 s after the Acquire',
      edits: [acquiredCounts],
    },
    { name: 'expiry counts from the Acquire', edits: [acquiredArms, acquiredCounts] },
    {
      name: 'expiry counts from any session that held the lease',
      coveredBy:
        'the claim that moves leases to a session arms its timer for 10 s later, after any answer to the former session',
      edits: [basis],
    },
    {
      name: 'the expiry timer starts at the current time',
      coveredBy: 'the elapsed time is checked again when the timer fires',
      edits: [armedFromNow],
    },
    {
      name: 'overlay: leasing',
      coveredBy: 'a leased run is no longer queued, and a second RunLeased would be void',
      edits: [[dispatcher, 'decisions.isPending(row)', 'false']],
    },
    {
      name: 'overlay: expiry',
      edits: [[ends, 'else if (this.#isUnsettled(row)) {', 'else if (owner.reports.has(row)) {']],
    },
    {
      name: 'overlay: a returned lease',
      seeds: 800,
      edits: [
        [
          ends,
          'if (row !== 0 && this.#owner.decisions.isPending(row))\n                continue;\n            this.#toReturn',
          'this.#toReturn',
        ],
      ],
    },
    {
      name: 'overlay: timeouts',
      edits: [[ends, 'if (this.#owner.decisions.isPending(row)) {', 'if (false) {']],
    },
    {
      name: 'a claim does not touch leases that are ending',
      edits: [[leases, 'this.#owner.decisions.isEnding(row) || ', '']],
    },
    {
      name: 'a return counts from the current session',
      seeds: 800,
      edits: [[leases, 'row === 0 || session.isSuperseded || session.isFenced || !runs', 'row === 0 || !runs']],
    },
    {
      name: 'a bound lease is not returned',
      edits: [[leases, 'this.#ends.keep(row);', '']],
    },
    {
      name: 'a cancelled lease that is not claimed is not sent again',
      edits: [[leases, 'else if (isCancelling ||', 'else if (']],
    },
    {
      name: 'a claimed lease is not sent again',
      edits: [[leases, 'if (running.has(token) || unreported.has(token)) {', 'if (false) {']],
    },
    {
      name: 'a session is the latest of its worker',
      seeds: 800,
      edits: [[table, 'previous.isSuperseded = true;', '']],
    },
    {
      name: 'worker: a session is valid for 6 s',
      seeds: 1000,
      edits: [[worker, 'nowMs <= this.#answeredPingMs + sessionValidMs', 'true']],
    },
    {
      name: 'worker: repeated leases are recognised by their token',
      coveredBy:
        'an owner repeats only what the claim of that session did not list, and pushes of older sessions are dropped',
      edits: [[worker, "if (this.#currentFolder.byToken.has(lease.token))\n            return 'repeat';", '']],
    },
    {
      name: 'worker: a lower epoch is returned',
      coveredBy: 'a session belongs to one epoch, and pushes of older sessions are dropped',
      edits: [[worker, 'epoch < this.#currentFolder.epochMax || ', '']],
    },
    {
      name: 'worker: nothing starts before the claim is answered',
      coveredBy: 'leases of older sessions are dropped, and the owner sends nothing before it answers the claim',
      edits: [[worker, '!this.#isClaimed ||\n', '\n']],
    },
    {
      name: 'worker: waiting leases are dropped with their session',
      edits: [[worker, 'else if (lease.phase !== LeasePhase.RUNNING) {', 'else if (false) {']],
    },
    {
      name: 'a stalled worker keeps its started leases',
      seeds: 1800,
      edits: [[ends, 'session.startsTotal < starts', 'false']],
    },
    {
      name: 'only a worker that has left has announced all its starts',
      seeds: 1_000,
      edits: [[starts, 'session?.isClosedByWorker === true', 'session !== undefined']],
    },
    {
      name: 'claimed leases have started',
      edits: [
        [leases, 'this.#owner.starts.started(session, row);\n                kept.push(token);', 'kept.push(token);'],
      ],
    },
    { name: 'a guarded lease waits for its LeaseBegun', edits: [[worker, 'if (!lease.isGuarded)', 'if (true)']] },
  ],
};
