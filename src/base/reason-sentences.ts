/**
 * The codes of all reasons, and their English. `sentenceOf` explains the placeholders. Codes and the names of fields
 * are part of the protocol.
 */
import { type Reason, sentenceOf } from './reason.js';

/** The reasons that the console shows. text/chinese-reasons.ts has the same codes. */
const ofRunsAndJobs = {
  // What a run waits for. Each sentence completes "waits for …".
  time: 'its time',
  retry: 'its next try after attempt {attempt}',
  refusal: 'the scheduler to refuse it: {error}',
  jobTurn: 'run {run} of the same job to end',
  orderTurn: 'the earlier runs of its ordered key {"key"} to end; the first is run [{shard}:]{run}',
  overlapTurn: 'run [{shard}:]{run} with the same processor and key {"key"} to end',
  debounceQuiet: 'its debounce key {"key"} to be quiet',
  debounceTurn: 'run [{shard}:]{run} with the same debounce key {"key"} to end',
  runDeadlock:
    'the end of a deadlock: the runs {runs|, }[ and {more} more] wait for each other, so cancel one of them[. This run waits for {first}]',
  descendantEnd:
    'run [{shard}:]{run} to end, a cancelled descendant of the run before it; to stop waiting, cancel that descendant with force',
  descendantCancel:
    'shard {shard} to cancel a descendant of the run before it; if this lasts, check the scheduler of that shard',
  deadLetterChildren:
    'the children of the dead letter [{shard}:]{run} before it, for at most an hour; to cancel them, purge the dead letter',
  appPaused: 'its paused app to be resumed',
  processorPaused: 'its paused processor {processor} to be resumed',
  budgetThrottled: 'the throttle of its budget {"budget"}[ for {"value"}] to end at {time}',
  keyThrottled: 'the throttle of its key {"key"} to end at {time}',
  processorThrottled: 'the throttle of its processor {processor} to end at {time}',
  alsoPaused: '{first}, and {pause}',
  leaseStored: 'its lease to be stored; if this lasts, check the broker and its disk',
  callback: 'the callback that reports the end of its work',
  attemptStop: 'its worker to stop the attempt',
  compensation: 'its processor to compensate[, which needs {first}]; a cancel with force ends it without that',
  undoing: 'its steps to be undone[, which needs {first}]; only a cancel with force skips that',
  childrenStop: 'its cancelled children to stop',
  mismatch:
    'a worker whose code fits its steps. [The code has caught a stored error whose class {lackedClass} this worker lacks. If it tests for that class, add it to "classes" in the task, or in Python, define it at the top of a module that the worker imports. ][The code has not come to the stored step {"remove"}, but to {"step"}. If that stored step is gone for good, add {"remove"} to "removed" in the task. If it was renamed, put the change behind patched, or for a signal, wait for both names. If the other is new, put it behind patched, or give it catchUp. After a rollback, "taskctl runs catch-up" lets the older code go on, which repeats the work of a renamed step. Code that depends on something outside steps looks the same: move that into a step][The code uses {"changed"} for another kind of step than the run has stored, or without the time limit that has ended it. Go back to the code that has stored it, and put the change behind patched, with a new name]',
  steps: '{waits|, }[, and {more} more]',
  signal: 'the signal {"name"}[ about {"about"}][ until {time}]',
  child: 'the child of its call {"name"}',
  sleep: 'the end of its sleep {"name"}[ at {time}]',
  stepRetry: 'the next try of its step {"name"}[ at {time}]',
  preparation: 'a worker with the current declaration of its task {processor} to compute its key, labels or budgets',
  rivalKey: 'a worker to compute the keys of other runs of {processor}, which may repeat or replace this run',
  earlierKey: 'a worker to compute the key of an earlier run of {processor}, which may be the same ordered key',
  partsCreated: 'its parts to be created',
  parts: 'its {total} parts: {succeeded} have succeeded and {failed} have failed[; {missing} are not submitted yet]',
  partsStop: 'its {count} cancelled parts to stop',
  concurrency: 'the concurrency of {of}, {limit} at a time ({counts})',
  rate: 'the rate of {of}, {limit} ({counts})',
  appConcurrency: "its app's concurrency limit, {limit} at a time",
  appRate: 'the rate limit of its app, {limit}',
  appShards: "its turn under its app's limits, which the shards of the split app share",
  budgetRate: 'the rate of the budget {"budget"}[ for {"value"}], {limit} (spent: {spent}, its cost: {cost})',
  budgetConcurrency:
    'the concurrency of the budget {"budget"}[ for {"value"}], {limit} at a time (in use: {inUse}, its cost: {cost})',
  tenantTurn: 'the start of run [{shard}:]{run} with the same key and tenant, which waits for {first}',
  budgetTurn: 'its turn at the budget {"budget"}[ for {"value"}]: an earlier run comes first',
  budgetTooSmall:
    'the budget {"budget"}[ for {"value"}] to be raised: it allows {limit}, but the cost is {cost}; raise it, or cancel the run',
  budgetMissing: 'the budget {"budget"}, which doesn\'t exist: create it, or cancel the run',
  budgetLabel: 'the label {"label"}, which the budget {"budget"} needs: cancel the run, and submit it with that label',
  stepPayment: '{first}, for its step {"name"}',
  batchPayment: '{first}, for its batch',
  stepPaymentRetry: 'its next try to pay for its step {"name"}',
  memory: 'memory: it is nearly full, and the runs of {processor} that have started take much of it',
  stepMemory:
    'memory for its next steps: it goes on when other runs have ended or are cancelled, or the limit is raised',
  noWorker: 'a worker with a processor {processor}; none is connected',
  noRoutedWorker: 'a worker with {needs}; none is connected',
  noStepsWorker: 'a worker with {needs} that can go on after stored steps; none is connected',
  noLibraryWorker: 'a worker with {needs} that has the library of taskd {release} or later; none is connected',
  noBroadcastWorker: 'at least one worker with {needs}',
  workerPaused: 'its paused worker {worker} to be resumed',
  workersPaused: 'a worker with {needs}; all that are connected are paused: {workers|, }[ and {more} more]',
  reconnect: 'the workers to reconnect after a change of scheduler',
  workerLacks: 'a worker with {needs}; {worker} lacks it, and is asked again within {seconds} s: {error}',
  workersLack:
    'a worker with {needs}; all {count} workers that take any processor lack it, and are asked again within {seconds} s: {error}',
  workersBlocked: 'a worker whose event loop is not blocked by a processor',
  workersReserved: 'a free worker; all matching workers are reserved for runs suspected of crashing workers',
  suspect: 'an idle worker: this run has lost its worker {lost} times and may be the cause, so it must run alone',
  strategy: "a worker, but its strategy can't choose one: {error}",
  slot: 'a slot at worker {worker}[; {deadlock}]',
  batch: 'its batch at worker {worker}, which needs a slot, and waits up to {waitMs} ms for {size} runs[; {deadlock}]',
  freeSlot:
    'a free slot at [worker {worker}][one of {workers} workers]; {ready} runs are ready for {processor}[; worker {serialWorker} takes one run of a processor at a time][; {deadlock}]',
  droppedField:
    'a worker whose schema keeps the field {"field"}[ of the signal {"signal"}]; those that could take it would drop that field. Start or resume a worker of the newer release. After a rollback, the run goes on without the field once the newer workers have been gone for 30 s',
  otherSlot: 'a free slot at a worker other than {avoided|, and }[, and {more} more]',

  // Phrases in the sentences above.
  needs: 'a processor {processor}[ and the tag {tags| and the tag }][ and the id {worker}]',
  ownJob: 'its job',
  key: 'the key {"key"}',
  perSeconds: '{count} per {seconds} s',
  perMs: '{count} per {ms} ms',
  atATime: '{count} at a time',
  limitCounts:
    'running: {running}[, waiting between steps: {resting}][, earlier runs that wait for a worker: {ahead}], waiting for the limit: {waiting}',
  deadlock:
    'the slots of worker {worker} are held by processors that wait for other runs: use context.call there, which holds no slot',
  workerMismatch: "{worker}, whose code doesn't fit this run's steps",
  workerUnfit: '{worker}, which lacks something that this run needs',
  workerRefused: '{worker}, which has refused its arguments',
  workerDrops: '{worker}, whose schema would drop one of its fields',
  workerFailed: '{worker}, where it has failed',
  workerFailing: '{worker}, which has failed {failures} attempts in a row',
  workerHeldBack: '{worker}, which is held back because it has failed {failures} attempts in a row',

  // What the next fire of a job with `after` waits for.
  allUpstreams: '{waits|; }',
  anyUpstream: '{waits|; or }',
  upstreamSuccess: '{job} to succeed[: its run {failedRun} did not]',
  upstreamRound: '{job} to succeed in the latest round',
  upstreamUnread: 'the shard of {job} to be read',
  upstreamMissing: "{job}, which doesn't exist",

  // What is wrong with a job.
  unplannable: '{error}',
  allExcluded: 'its calendars exclude every scheduled time: change the calendars or the schedule',
  neverFires: 'it has never fired, and its schedule has no time left: change the schedule, or run the job by hand',
  formerSettings: "an earlier run with the job's former settings waits for {wait}: start a worker with {needs}",
  trialWaits: 'a run that was started for one worker waits for {wait}: start that worker, or cancel the run',
  afterMissing: 'it runs after {job}, which doesn\'t exist: create that job, or remove it from "after"',
  notShared: 'the job {job} is not shared with this app: add "{app}" to its sharedWith',
  roundsCancelled:
    "its rounds overlap; each fire of {job} cancels the run before it: change that job's overlap, or fire it less often",
  roundsOverlap:
    'its rounds overlap; each job in "after" has succeeded {rounds} times or more since the last fire, but the next round always began first: start the rounds less often, or speed up the slowest branch',
  roundsApart:
    'each job in "after" has succeeded {rounds} times or more since the last fire, but their latest results were never for the same period: move their schedules closer together, or speed up the slowest one, or set afterWithinMs to less than their interval',
  roundsTooLong:
    'each job in "after" has succeeded {rounds} times or more since the last fire, but never in one round within afterWithinMs: raise that limit, or start the rounds less often, or speed up the slowest branch',
  mixedFires:
    'its latest fire has combined the result of {newer} for {newerTime} with that of {older} for {olderTime}, which is over half a period older: set its afterWithinMs to {withinMs}',

  // The entries of the list of problems. "It" is what the entry is about.
  lastRunDead: 'its last run is dead',
  calendarEnded:
    'its last date was {date}, so its jobs fire on the next holidays: add the coming dates, or take it out of its jobs',
  scheduleRefused: "its task's schedule can't be stored: {error}",
  storedByHand:
    "it was stored with another schedule than its task declares: remove the job, and the task's schedule takes its place",
  storedBySet:
    'the set {set} has stored it with another schedule than its task declares: to follow the task, take the job out of the set with "taskctl jobs put APP JOB --set none"',
  leftInSet:
    'its task declares no schedule, but it still fires for the set {set}, which has no worker: remove the job, or start a worker with that jobSet',
  unservedJob:
    'no connected worker can take the runs of the job {job}: start one. If the task is gone, remove the job with "taskctl jobs rm {app} {job}"',
  mismatches: 'stopped runs: {count}. One waits for {wait}',
  mixedReleases:
    'for over an hour, its workers have had different declarations of {names|, }[ and {more} more]: stop the workers of the old release, or give each program its own jobSet and task names',
  deadRecords: 'dead records: {count}, the latest at {time}; see "taskctl dlq ls --group {group}"',
  groupStuck: "it has a lag of {lag}, and hasn't moved since {time}: check the handlers of its consumers",
  groupHeld:
    'it has a lag of {lag}, and all keys of a partition have waited for a failed record since {time}: see the log of its consumers',
  groupMissed:
    'records have expired before it read them: to continue without them, run "taskctl groups reset {group} --topic {topic} --partition {partitions} --to earliest", or remove the group',
  groupUnread:
    "it has a lag of {lag} and no consumer, and hasn't moved since {time}: start a consumer, or remove the group",
  attemptsFailed: '{failed} of {total} attempts have failed',
  keepsFailing: 'its latest attempts have all failed',
  undoIncomplete: 'the undoing is incomplete',
  undoKeepsFailing: 'an undo keeps failing; waiting runs: {count}',
  workerPausedSince: 'paused since {time}: resume it with "taskctl apps workers {app} --resume {worker}", or stop it',
  unserved: 'no connected worker can take its runs',
  blocked: 'its runs have waited behind run {run} for {duration}',
  slowerThanBefore: 'it takes {duration}, and took {usual} before',
  slowerThanOthers: 'it takes {duration}, and the others take {usual}',
  budgetExhausted: 'it has no room[ for {values|, }][; waiting: {waiting}]',
  backlog: 'its runs become due faster than they start',
  allPaused: 'all processors are paused',
  somePaused: 'paused: {processors|, }',
  unhealthy: '{error}',
  undelivered: 'its messages are not delivered',
  serviceStopped:
    'it gets no requests, because all its instances ({count}) are drained or disabled. To undo that: {command}',
  servicesUnchecked: 'the services could not be checked',
  shardsUnchecked: 'the shards {shards|, } could not be checked',
  appsUnchecked: 'the apps could not be checked',
  groupsUnchecked: 'the consumer groups could not be checked',
  deadUncounted: 'the broker is still counting dead records',
  alarmsUnchecked: 'the alarms could not be read',

  // What an alarm says, in a message and in that list.
  runDead: "it has failed, and won't be retried",
  runRefused: 'it was refused, and will never start',
  inDeadlock: 'it is in a deadlock',
  cannotFire: "it can't fire",
  failingSince: 'at least {percent}% of its attempts fail, since {time}',
  pausedSince: 'paused since {time}; "taskctl apps resume" ends the pause, with --processor that of a task',
  runningSince: 'running since {time}, limit {limit}',
  fireSkipped: 'no run for {time}',
  readySince: '{runs}, the oldest since {time}',
  heldBackSince: 'held back since {time}, because it fails where others succeed',
  queueLong: '{runs}, limit {limit}',
  queueOld: 'the oldest ready run has been waiting since {time}, limit {limit}',
  clusterUnhealthy: 'the cluster is not healthy',
  clusterRecovering: 'the cluster is recovering',
  schedulerStalled: "scheduler {server} can't use its logs, so it raises no other alarms: check the broker",
  schedulerUnregistered: "scheduler {server} can't reach any name server, or no broker is registered",
  oneReady: '1 run is ready',
  manyReady: '{count} runs are ready',
  milliseconds: '{count}ms',
  seconds: '{count}s',
  minutes: '{count}m',
  hours: '{count}h',
  days: '{count}d',
} as const;

const others = {
  // Why a broker should not lead.
  notJoined: 'it has not joined yet',
  stopping: 'it is stopping',
  drained: 'it is drained',
  diskHangs: 'its disk completes no writes',
  diskFull: 'its disk is almost full[: {replicas}]',
  clockBehind: 'its clock is more than {seconds} s behind the others',
  clockAhead: 'its clock is more than {seconds} s ahead of the others',
  clockDiffers: 'its clock and that of broker {broker} differ by more than {seconds} s',
  loadFailed:
    'it could not load a partition as the leader: see its log and remove the cause; then restart it, or wait {minutes} minutes after its handover',
  servicesStuck: 'the services of its previous time as the leader have not stopped',
  replicaMissing: 'partition {partition} of topic {topic} is missing ({error})[, and {more} more have problems]',
  replicaFailed: 'partition {partition} of topic {topic} has failed[, and {more} more have problems]',
  replicaDamaged: 'partition {partition} of topic {topic} is damaged[, and {more} more have problems]',
  replicaBehind: 'partition {partition} of topic {topic} is catching up[, and {more} more have problems]',
  replicaDiskFull: 'partition {partition} of topic {topic} is on a full disk[, and {more} more have problems]',

  // The error of an alarm.
  deadlockAlarm: 'deadlock: the runs {runs}[ and {more} more] wait for each other, so cancel one of them',

  // Why a replay is refused. These errors have the `hint` 'superseded'.
  superseded:
    'this dead letter is superseded by a newer run with the debounce key {"key"}: purge it, or submit its arguments again if they are still right',
  supersededAbove:
    'this dead letter is superseded by a newer run with the key of its parent or of a caller: purge it, or submit its arguments again if they are still right',
  callerUndone:
    'this dead letter has worked for a run that was undone: purge it, since a replay of that run starts a new child',
  supersededByRival:
    'this dead letter is superseded by a newer run with the key {"key"}: purge it, or submit its arguments again if they are still right',
} as const;

type Sentences = typeof ofRunsAndJobs & typeof others;
export type ReasonCode = keyof Sentences;
export type ShownReasonCode = keyof typeof ofRunsAndJobs;

export const englishReasons: Readonly<Record<ReasonCode, string>> = { ...ofRunsAndJobs, ...others };

type Field = NonNullable<Reason[string]>;
type NameIn<Placeholder> = Placeholder extends `"${infer Name}"` | `${infer Name}|${string}` ? Name : Placeholder;
/** The fields that a sentence has outside of its optional clauses. */
type FieldsIn<Sentence> = Sentence extends `${infer Before}[${string}]${infer After}`
  ? FieldsIn<Before> | FieldsIn<After>
  : Sentence extends `${string}{${infer Placeholder}}${infer After}`
    ? NameIn<Placeholder> | FieldsIn<After>
    : never;

/** A reason that this release makes. It must have the fields that its sentence needs. */
export type OwnReason = {
  [Code in ReasonCode]: Reason & { readonly code: Code } & Record<FieldsIn<Sentences[Code]>, Field>;
}[ReasonCode];

/** Returns the sentence of a reason, or '' if there is no reason. */
export function inEnglish(reason: OwnReason | undefined): string {
  return reason === undefined ? '' : (sentenceOf(reason, englishReasons) ?? reason.code);
}

export function hasCode(reason: Reason | undefined, ...codes: ReasonCode[]): boolean {
  return codes.includes(reason?.code as ReasonCode);
}
