import type { Edit, MutantList } from './mutant.js';

const edit = (file: string, find: string, replace: string): Edit[] => [
  [`roles/scheduler/core/${file}.js`, find, replace],
];

/** Each mutant is named after the rule that it removes. */
const rules: Record<string, Edit[]> = {
  'the concurrency of a key or job': edit('runs/gate-checks', 'if (concurrency === 0 ||', 'if (true ||'),
  'the rate of a key or job': edit('runs/gates', 'gate.countStart(rate, appendMs);', ';'),
  'pending leases count for the rate of a key': edit('runs/gate-checks', ' + gate.starting', ''),
  'limits are checked again before each lease': edit(
    'runs/gates',
    'this.checks.allows(gate, row, limitsOf(this.#state, row))',
    'true',
  ),
  'a replayed lease takes a permit': edit(
    'runs/gates',
    'gate.permits++;\n        runs.setPlace(row, Place.PERMIT);',
    ';\nruns.setPlace(row, Place.PERMIT);',
  ),
  'an ended run frees its permit': edit(
    'runs/run-ends',
    'this.#state.gates.release(row);\n        if (runs.policy',
    'if (runs.policy',
  ),
  'a gate opens when its rate has room': edit('ownership', ' + this.#state.gates.wake(name)', ''),
  'the concurrency of an app': edit('dispatch/app-limits', 'this.leasesOf(app) >= concurrency', 'false'),
  'pending leases count for the concurrency of an app': edit(
    'dispatch/app-limits',
    '] + this.#sessions.leasing(id)',
    ']',
  ),
  'the rate of an app': edit('runs/gates', 'window.add(limits.rate, appendMs);', ';'),
  'pending leases count for the rate of an app': edit(
    'dispatch/app-limits',
    'nowMs) <= this.#sessions.leasing(app.id)',
    'nowMs) <= 0',
  ),
  'a former owner queues the runs of its pending leases again': edit('ownership', 'this.decisions.settled(run)', '{}'),

  'an unfinished run holds its idempotency key': edit('runs/idempotency-keys', 'this.#runs.isLive(row);', 'false;'),
  'an ended run frees its idempotency key': edit('runs/idempotency-keys', 'this.#runs.isLive(row);', 'true;'),
  'a key is held for its period': edit('runs/idempotency-keys', 'atMs < untilMs', 'false'),
  "a duplicate's caller gets the earlier run": edit('runs/run-creator', 'add(offset, earlier)', 'add(offset, offset)'),

  "overlap 'skip'": edit('jobs/overlap', 'return 1;', 'return 2;'),
  "overlap 'queue-one'": edit('jobs/overlap', 'return 2;', 'return 3;'),
  "overlap 'queue-all' has room for queueMax": edit(
    'jobs/overlap',
    'OVERLAP_QUEUE_ALL ? 1 : 0',
    'OVERLAP_QUEUE_ALL ? 0 : 0',
  ),
  'queueMax limits a job': edit('jobs/overlap', 'queueMax || queueMaxDefault', 'queueMaxDefault'),
  "overlap 'cancel-previous'": edit('runs/run-creator', 'overlap === Overlap.OVERLAP_CANCEL_PREVIOUS', 'false'),
  "'cancel-previous' spares replays": edit('jobs/cancel-previous', 'runs.hasFlag(row, Flag.IS_REPLAY)', 'false'),
  "'cancel-previous' spares delayed runs": edit('jobs/cancel-previous', '!keptRows.has(row)', 'true'),
  "only overlap 'allow' lets runs execute together": edit(
    'jobs/job-turns',
    'job.policy.overlap === taskd.Overlap.OVERLAP_ALLOW',
    'true',
  ),
  "parts don't wait for their job's turn": edit(
    'jobs/job-turns',
    'runs.hasTrait(row, Trait.PART))\n            return 0;',
    'false)\nreturn 0;',
  ),
  'skipped fires are counted': edit('jobs/job-machine', 'fireMs, 1 + merged)', 'fireMs, 1)'),
  'merged fires are counted': edit('jobs/job-machine', 'message.fireMs, message.merged);', 'message.fireMs, 0);'),
  "missed 'all' merges nothing": edit('jobs/job-planner', 'policy.missed === Missed.MISSED_ALL', 'false'),
  'fires beyond missedWithinMs are skipped': edit('jobs/job-planner', 'fireMs < nowMs - windowMs', 'false'),
  'all overdue fires but the newest are missed': edit(
    'jobs/job-planner',
    'const isOvertaken = !wantsEach',
    'const isOvertaken = false',
  ),
  'a schedule stops at endMs': edit('jobs/job-schedule', 'policy.endMs || ', ''),
  'afterEndMs plans again when a run has ended': edit('jobs/job-turns', 'job.policy.afterEndMs > 0', 'false'),
  'afterEndMs keeps its distance': edit(
    'jobs/job-planner',
    'wallMs + Math.max(0, afterEndMs - idleMs) - 1',
    'wallMs - 1',
  ),

  "a queue's last place is for a run that has started": edit('jobs/overlap', 'room > 1 ||', 'true ||'),
  'an outage is not blamed on overlap': edit('jobs/fire-room', 'return isOutage ?', 'return false ?'),

  'waiting runs follow new limits': edit('jobs/job-changes', 'this.#followLimits(job, rows);', ''),
  'leased runs count for new limits': edit('jobs/job-changes', 'gates.leased(row);', ';'),
  'waiting runs follow a new overlap': edit('jobs/job-changes', 'this.#followOverlap(job, rows);', ''),
  'the turn passes through stragglers': edit('jobs/job-turns', 'job.stragglers?.values().next().value ?? -1', '-1'),
  "a replay follows its job's changes": edit('runs/run-creator', 'this.#machine.changes.replayed(row, dead);', ''),
  'a stranded run is revised': edit('jobs/job-decider', 'this.#stranded.decide(monoMs);', ''),

  'a backfill stays behind the schedule': edit('jobs/job-machine', 'if (isAhead &&', 'if (false &&'),
  'a backfill leaves a due fire to the schedule': edit(
    'jobs/backfills',
    '(nextFireMs ?? Number',
    '(undefined ?? Number',
  ),
  'a backfill repeats no regular run': edit(
    'jobs/backfills',
    '(job.regularRuns ??= regularRunsOf(state, job))',
    'new Map()',
  ),
  'a replay repeats no backfill': edit('runs/run-creator', 'isFireTaken(this.#state, dead)', 'false'),
  "a backfill doesn't count for overlap": edit('jobs/job-turns', '|| rules < replayRulesJobChanges', '|| true'),
  'a backfill costs no fire': edit('jobs/fire-room', '? delayedRunsMax : 0', '? 0 : 0'),

  'a success is used once': edit('jobs/job-machine', 'job.inputs = [...others, ...inputs];', ''),
  'a fire after one job forgets no other': edit('jobs/job-machine', '[...others, ...inputs]', 'inputs'),
  'only successes count': edit('runs/related-runs', 'if (state !== RunState.SUCCEEDED)\n                return;', ''),
  'a newer run makes a success stale': edit('jobs/dependencies', 'hasRunAfter(upstream.job, success.cause);', 'false;'),
  "successes during a pause don't count": edit('jobs/dependencies', ' && !isFromPause', ''),
  'a later job learns the fire': edit('jobs/successes', 'fireMs: relations.fireMs.get(row) ?? null', 'fireMs: null'),
  "a late retry doesn't replace a newer result": edit('jobs/successes', '!isReplay && run > newest.run', '!isReplay'),
  "a late replay doesn't replace a newer result": edit(
    'jobs/successes',
    '!isReplay && run > newest.run',
    'run > newest.run',
  ),
  'a newer result outlasts several late successes': edit('jobs/successes', 'previous.newer ?? previous', 'previous'),
  'a backfill fires the jobs after it': edit('jobs/dependencies', 'success?.isBackfill ? success', 'false ? success'),
  'merged successes are counted': edit('jobs/dependencies', '{ inputs, merged, skip', '{ inputs, merged: 0, skip'),
  'late successes are counted without a fire': edit('jobs/dependencies', 'late <= 0 ||', 'true ||'),
  'a job after a missing job has a problem': edit('jobs/dependencies', 'after.length === 0 || job.paused', 'true'),
  'a job that keeps losing rounds has a problem': edit('jobs/dependencies', 'lostRounds < lostRoundsMax', 'true'),
  'a paused job ignores successes': edit('jobs/job-decider', 'job.paused ? undefined', 'false ? undefined'),
  'a success wakes the jobs after it': edit('runs/related-runs', 'jobs.succeeded.add(job);', ';'),
  'a job stays woken while an upstream shard is read': edit(
    'jobs/job-decider',
    "if (trigger === 'unknown')\n                continue;\n            woken.delete(job);",
    "woken.delete(job); if (trigger === 'unknown') continue;",
  ),

  'an item is stored once': edit('runs/run-creator', 'group.parts[fields.part] !== undefined', 'false'),
  'RunJoined needs all parts to have ended': edit('runs/run-creator', '!group?.isComplete', 'group === undefined'),
  "a parent's last part wakes it": edit('runs/related-runs', 'if (!isJoined || ', 'if ('),
  'a parent fails if a part has failed': edit('runs/run-creator', 'group.failed === 0', 'true'),
  'a summary has its own processor': edit('runs/run-creator', 'this.#route(row, summary);', ''),
  'a replay leaves out parts that have succeeded': edit(
    'runs/run-creator',
    ' || part.state === RunState.SUCCEEDED',
    '',
  ),
  'a replay runs the failed parts': edit('runs/run-creator', '\n            group.reopen(part);', ''),
  "a parent's replay takes its dead parts off the list": edit(
    'runs/run-creator',
    'dead !== 0 && runs.isDeadLetter(dead)',
    'false',
  ),
  'cancelling a parent cancels its parts': edit(
    'stops/stop-machine',
    'this.#apply(runs.find(part), event, offset, appendMs);',
    ';',
  ),
  'each part of a broadcast has its worker': edit('runs/run-creator', ', group.workers[index])', ')'),
  'a part of a broadcast ends if its worker is gone': edit('runs/splitter', 'this.#orphans.decide(monoMs);', ';'),
  'an orphan is a dead letter': edit(
    'runs/run-creator',
    'this.#machine.ends.end(row, RunState.DEAD, offset, appendMs);\n        else',
    'this.#machine.ends.end(row, RunState.REFUSED, offset, appendMs);\n        else',
  ),
  'an orphan goes to its replacement': edit('runs/run-creator', '.processor, replacement);', '.processor);'),
  'a replacement has no other part': [
    ...edit('runs/orphans', '!busy.has(id)', 'true'),
    ...edit('runs/run-creator', 'group.workers.includes(replacement)', 'false'),
  ],

  'a cancelled part stays cancelled': edit('runs/run-creator', 'part.state === RunState.CANCELLED', 'false'),
  'a purged part stays purged': edit('runs/run-ends', 'part.isPurged = true;', ';'),
  'a replay respects an unfinished run with its key': edit('runs/run-creator', 'this.#takenKey(dead)', 'undefined'),
  "a parent's replay after a repair respects its key": edit('runs/run-creator', 'this.#takenKey(row)', 'undefined'),
  "a part's replay respects its parent's key": edit('runs/run-creator', 'group?.idempotencyKey ?? ', ''),
  'a replay takes over its key': edit(
    'runs/run-creator',
    'app.idempotencyKeys?.handOver(key, id, appendMs, this.#state.idempotencyKeysMax, this.#processorForKey(dead));',
    '',
  ),
  'a repair replays the parent': edit('runs/related-runs', 'group.repairedAt = cause;', ''),
  'only the last dead part repairs its parent': edit('runs/related-runs', ' && group.isSettled', ''),
  'no repair of a parent that would die again': edit('runs/related-runs', ' && canSucceed', ''),
  'a summary that starts after the repair is not repeated': edit('runs/part-group', '<= runs.lease.get(row)', '< 0'),
  'a summary that runs during the repair is repeated': edit(
    'runs/related-runs',
    'relations.awaitsReplay(runs, row)',
    'false',
  ),
  'a parent that may be repaired stays in memory': edit('runs/ended-runs', 'parents.push(oldest);', 'return oldest;'),

  'a worker needs all tags': edit(
    'dispatch/session',
    'route.tags.every(',
    'route.tags.length === 0 || route.tags.some(',
  ),
  'a run goes to its named worker': edit('dispatch/session', 'route.worker === workerId', 'true'),
};

/** The rules of limits, idempotency keys, overlap, missed fires, jobs after jobs, parts and routes. */
export const policiesMutants: MutantList = {
  subject: 'policies',
  simulation: 'policies',
  seeds: 150,
  mutants: Object.entries(rules).map(([name, edits]) => ({ name, edits })),
};
