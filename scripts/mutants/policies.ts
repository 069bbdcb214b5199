import type { Edit, MutantList } from './mutant.js';

const edit = (file: string, find: string, replace: string): Edit[] => [
  [`roles/scheduler/core/${file}.js`, find, replace],
];

/** Each mutant is named after the rule that it removes. */
const rules: Record<string, Edit[]> = {
  'the concurrency of a key or job': edit('tables/gates/gate-checks', 'if (concurrency === 0 ||', 'if (true ||'),
  'the rate of a key or job': edit('tables/gates/gates', 'gate.countStart(rate, appendMs);', ';'),
  'pending leases count for the rate of a key': edit('tables/gates/gate-checks', ' + gate.starting', ''),
  'limits are checked again before each lease': edit(
    'tables/gates/gates',
    'this.checks.allows(gate, row, limitsOf(this.#state, row))',
    'true',
  ),
  'a replayed lease takes a permit': edit(
    'tables/gates/gates',
    'gate.permits++;\n        runs.setPlace(row, Place.PERMIT);',
    ';\nruns.setPlace(row, Place.PERMIT);',
  ),
  'an ended run frees its permit': edit(
    'replay/runs/run-ends',
    'this.#state.gates.release(row);\n        if (runs.policy',
    'if (runs.policy',
  ),
  'a gate opens when its rate has room': edit('owner/ownership', ' + this.#state.gates.wake(name)', ''),
  'the concurrency of an app': edit('owner/leases/app-limits', 'this.leasesOf(app) >= concurrency', 'false'),
  'pending leases count for the concurrency of an app': edit(
    'owner/leases/app-limits',
    '] + this.#sessions.leasing(id)',
    ']',
  ),
  'the rate of an app': edit('tables/gates/gates', 'window.add(limits.rate, appendMs);', ';'),
  'pending leases count for the rate of an app': edit(
    'owner/leases/app-limits',
    'nowMs) <= this.#sessions.leasing(app.id)',
    'nowMs) <= 0',
  ),
  'a former owner queues the runs of its pending leases again': edit(
    'owner/ownership',
    'this.decisions.settled(run)',
    '{}',
  ),

  'an unfinished run holds its idempotency key': edit(
    'tables/submissions/idempotency-keys',
    'this.#runs.isLive(row);',
    'false;',
  ),
  'an ended run frees its idempotency key': edit(
    'tables/submissions/idempotency-keys',
    'this.#runs.isLive(row);',
    'true;',
  ),
  'a key is held for its period': edit('tables/submissions/idempotency-keys', 'atMs < untilMs', 'false'),
  "a duplicate's caller gets the earlier run": edit(
    'replay/creation/run-creator',
    'add(offset, earlier)',
    'add(offset, offset)',
  ),

  "overlap 'skip'": edit('derived/overlap', 'return 1;', 'return 2;'),
  "overlap 'queue-one'": edit('derived/overlap', 'return 2;', 'return 3;'),
  "overlap 'queue-all' has room for queueMax": edit(
    'derived/overlap',
    'OVERLAP_QUEUE_ALL ? 1 : 0',
    'OVERLAP_QUEUE_ALL ? 0 : 0',
  ),
  'queueMax limits a job': edit('derived/overlap', 'queueMax || queueMaxDefault', 'queueMaxDefault'),
  "overlap 'cancel-previous'": edit(
    'replay/creation/run-creator',
    'overlap === Overlap.OVERLAP_CANCEL_PREVIOUS',
    'false',
  ),
  "'cancel-previous' spares replays": edit(
    'replay/creation/cancel-previous',
    'runs.hasFlag(row, Flag.IS_REPLAY)',
    'false',
  ),
  "'cancel-previous' spares delayed runs": edit('replay/creation/cancel-previous', '!keptRows.has(row)', 'true'),
  "only overlap 'allow' lets runs execute together": edit(
    'replay/waiting/job-turns',
    'job.policy.overlap === taskd.Overlap.OVERLAP_ALLOW',
    'true',
  ),
  "parts don't wait for their job's turn": edit(
    'replay/waiting/job-turns',
    'runs.hasTrait(row, Trait.PART))\n            return 0;',
    'false)\nreturn 0;',
  ),
  'skipped fires are counted': edit('replay/jobs/job-machine', 'fireMs, 1 + merged)', 'fireMs, 1)'),
  'merged fires are counted': edit(
    'replay/jobs/job-machine',
    'message.fireMs, message.merged);',
    'message.fireMs, 0);',
  ),
  "missed 'all' merges nothing": edit('owner/jobs/job-planner', 'policy.missed === Missed.MISSED_ALL', 'false'),
  'fires beyond missedWithinMs are skipped': edit('owner/jobs/job-planner', 'fireMs < nowMs - windowMs', 'false'),
  'all overdue fires but the newest are missed': edit(
    'owner/jobs/job-planner',
    'const isOvertaken = !wantsEach',
    'const isOvertaken = false',
  ),
  'a schedule stops at endMs': edit('tables/jobs/job-schedule', 'policy.endMs || ', ''),
  'afterEndMs plans again when a run has ended': edit('replay/waiting/job-turns', 'job.policy.afterEndMs > 0', 'false'),
  'afterEndMs keeps its distance': edit(
    'owner/jobs/job-planner',
    'wallMs + Math.max(0, afterEndMs - idleMs) - 1',
    'wallMs - 1',
  ),

  "a queue's last place is for a run that has started": edit('derived/overlap', 'room > 1 ||', 'true ||'),
  'an outage is not blamed on overlap': edit('owner/jobs/fire-room', 'return isOutage ?', 'return false ?'),

  'waiting runs follow new limits': edit('replay/runs/job-changes', 'this.#followLimits(job, rows);', ''),
  'leased runs count for new limits': edit('replay/runs/job-changes', 'gates.leased(row);', ';'),
  'waiting runs follow a new overlap': edit('replay/runs/job-changes', 'this.#followOverlap(job, rows);', ''),
  'the turn passes through stragglers': edit(
    'replay/waiting/job-turns',
    'job.stragglers?.values().next().value ?? -1',
    '-1',
  ),
  "a replay follows its job's changes": edit(
    'replay/creation/run-creator',
    'this.#machine.changes.replayed(row, dead);',
    '',
  ),
  'a stranded run is revised': edit('owner/jobs/job-decider', 'this.#stranded.decide(monoMs);', ''),

  'a backfill stays behind the schedule': edit('replay/jobs/job-machine', 'if (isAhead &&', 'if (false &&'),
  'a backfill leaves a due fire to the schedule': edit(
    'derived/backfills',
    '(nextFireMs ?? Number',
    '(undefined ?? Number',
  ),
  'a backfill repeats no regular run': edit(
    'derived/backfills',
    '(job.regularRuns ??= regularRunsOf(state, job))',
    'new Map()',
  ),
  'a replay repeats no backfill': edit('replay/creation/run-creator', 'isFireTaken(this.#state, dead)', 'false'),
  "a backfill doesn't count for overlap": edit(
    'replay/waiting/job-turns',
    '|| rules < replayRulesJobChanges',
    '|| true',
  ),
  'a backfill costs no fire': edit('owner/jobs/fire-room', '? delayedRunsMax : 0', '? 0 : 0'),

  'a success is used once': edit('replay/jobs/job-machine', 'job.inputs = [...others, ...inputs];', ''),
  'a fire after one job forgets no other': edit('replay/jobs/job-machine', '[...others, ...inputs]', 'inputs'),
  'only successes count': edit(
    'replay/runs/related-runs',
    'if (state !== RunState.SUCCEEDED)\n                return;',
    '',
  ),
  'a newer run makes a success stale': edit(
    'owner/jobs/dependencies',
    'hasRunAfter(upstream.job, success.cause);',
    'false;',
  ),
  "successes during a pause don't count": edit('owner/jobs/dependencies', ' && !isFromPause', ''),
  'a later job learns the fire': edit('derived/successes', 'fireMs: relations.fireMs.get(row) ?? null', 'fireMs: null'),
  "a late retry doesn't replace a newer result": edit(
    'derived/successes',
    '!isReplay && run > newest.run',
    '!isReplay',
  ),
  "a late replay doesn't replace a newer result": edit(
    'derived/successes',
    '!isReplay && run > newest.run',
    'run > newest.run',
  ),
  'a newer result outlasts several late successes': edit('derived/successes', 'previous.newer ?? previous', 'previous'),
  'a backfill fires the jobs after it': edit(
    'owner/jobs/dependencies',
    'success?.isBackfill ? success',
    'false ? success',
  ),
  'merged successes are counted': edit(
    'owner/jobs/dependencies',
    '{ inputs, merged, skip',
    '{ inputs, merged: 0, skip',
  ),
  'late successes are counted without a fire': edit('owner/jobs/dependencies', 'late <= 0 ||', 'true ||'),
  'a job after a missing job has a problem': edit(
    'owner/jobs/dependencies',
    'after.length === 0 || job.paused',
    'true',
  ),
  'a job that keeps losing rounds has a problem': edit('owner/jobs/dependencies', 'lostRounds < lostRoundsMax', 'true'),
  'a paused job ignores successes': edit('owner/jobs/job-decider', 'job.paused ? undefined', 'false ? undefined'),
  'a success wakes the jobs after it': edit('replay/runs/related-runs', 'jobs.succeeded.add(job);', ';'),
  'a job stays woken while an upstream shard is read': edit(
    'owner/jobs/job-decider',
    "if (trigger === 'unknown')\n                continue;\n            woken.delete(job);",
    "woken.delete(job); if (trigger === 'unknown') continue;",
  ),

  'an item is stored once': edit('replay/creation/run-creator', 'group.parts[fields.part] !== undefined', 'false'),
  'RunJoined needs all parts to have ended': edit(
    'replay/creation/run-creator',
    '!group?.isComplete',
    'group === undefined',
  ),
  "a parent's last part wakes it": edit('replay/runs/related-runs', 'if (!isJoined || ', 'if ('),
  'a parent fails if a part has failed': edit('replay/creation/run-creator', 'group.failed === 0', 'true'),
  'a summary has its own processor': edit('replay/creation/run-creator', 'this.#route(row, summary);', ''),
  'a replay leaves out parts that have succeeded': edit(
    'replay/creation/run-creator',
    ' || part.state === RunState.SUCCEEDED',
    '',
  ),
  'a replay runs the failed parts': edit('replay/creation/run-creator', '\n            group.reopen(part);', ''),
  "a parent's replay takes its dead parts off the list": edit(
    'replay/creation/run-creator',
    'dead !== 0 && runs.isDeadLetter(dead)',
    'false',
  ),
  'cancelling a parent cancels its parts': edit(
    'replay/runs/stop-machine',
    'this.#apply(runs.find(part), event, offset, appendMs);',
    ';',
  ),
  'each part of a broadcast has its worker': edit('replay/creation/run-creator', ', group.workers[index])', ')'),
  'a part of a broadcast ends if its worker is gone': edit('owner/runs/splitter', 'this.#orphans.decide(monoMs);', ';'),
  'an orphan is a dead letter': edit(
    'replay/creation/run-creator',
    'this.#machine.ends.end(row, RunState.DEAD, offset, appendMs);\n        else',
    'this.#machine.ends.end(row, RunState.REFUSED, offset, appendMs);\n        else',
  ),
  'an orphan goes to its replacement': edit('replay/creation/run-creator', '.processor, replacement);', '.processor);'),
  'a replacement has no other part': [
    ...edit('owner/runs/orphans', '!busy.has(id)', 'true'),
    ...edit('replay/creation/run-creator', 'group.workers.includes(replacement)', 'false'),
  ],

  'a cancelled part stays cancelled': edit('replay/creation/run-creator', 'part.state === RunState.CANCELLED', 'false'),
  'a purged part stays purged': edit('replay/runs/run-ends', 'part.isPurged = true;', ';'),
  'a replay respects an unfinished run with its key': edit(
    'replay/creation/run-creator',
    'this.#takenKey(dead)',
    'undefined',
  ),
  "a parent's replay after a repair respects its key": edit(
    'replay/creation/run-creator',
    'this.#takenKey(row)',
    'undefined',
  ),
  "a part's replay respects its parent's key": edit('replay/creation/run-creator', 'group?.idempotencyKey ?? ', ''),
  'a replay takes over its key': edit(
    'replay/creation/run-creator',
    'app.idempotencyKeys?.handOver(key, id, appendMs, this.#state.idempotencyKeysMax, this.#processorForKey(dead));',
    '',
  ),
  'a repair replays the parent': edit('replay/runs/related-runs', 'group.repairedAt = cause;', ''),
  'only the last dead part repairs its parent': edit('replay/runs/related-runs', ' && group.isSettled', ''),
  'no repair of a parent that would die again': edit('replay/runs/related-runs', ' && canSucceed', ''),
  'a summary that starts after the repair is not repeated': edit(
    'tables/relations/part-group',
    '<= runs.lease.get(row)',
    '< 0',
  ),
  'a summary that runs during the repair is repeated': edit(
    'replay/runs/related-runs',
    'relations.awaitsReplay(runs, row)',
    'false',
  ),
  'a parent that may be repaired stays in memory': edit(
    'tables/ended/ended-runs',
    'parents.push(oldest);',
    'return oldest;',
  ),

  'a worker needs all tags': edit(
    'owner/sessions/session',
    'route.tags.every(',
    'route.tags.length === 0 || route.tags.some(',
  ),
  'a run goes to its named worker': edit('owner/sessions/session', 'route.worker === workerId', 'true'),
};

/** The rules of limits, idempotency keys, overlap, missed fires, jobs after jobs, parts and routes. */
export const policiesMutants: MutantList = {
  subject: 'policies',
  simulation: 'policies',
  seeds: 150,
  mutants: Object.entries(rules).map(([name, edits]) => ({ name, edits })),
};
