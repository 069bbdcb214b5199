/**
 * The replay rules define the effects of each record. They are numbered, so that old records keep their meaning when
 * the rules change. Each Acquire record specifies which rules apply to the records after it. If you change what replay
 * does, add a number here. Describe the change in the comment on `Acquire.rules` in scheduler-records.proto.
 *
 * Below `replayRulesFloor`, the numbers matter only to the replay of old records. The files that are named here are in
 * roles/scheduler/.
 */

/** The rules of the first release. Also the default if an Acquire record doesn't specify `rules`. */
export const replayRulesFirst = 1;
/**
 * Adds cron dialects and the state TIMED_OUT. A JobPut no longer ends a pause made by JobPause. A run that waits for a
 * retry lets other runs of its job go first.
 */
export const replayRulesDialects = 2;
/** Adds LeaseBegun. */
export const replayRulesBegun = 3;
/**
 * Adds request ids. A client puts the request id in the key of its log record. If several records have the same id,
 * only the first one takes effect.
 */
export const replayRulesRequests = 4;
/** Allows a run's arguments and result to be stored as artifacts. */
export const replayRulesArtifacts = 5;
/** Adds job and run policies, idempotency keys, parts, calendars, app limits and app deletion. */
export const replayRulesPolicies = 6;
/** Adds checkpoints and carries, which allow the old part of a shard's log to be deleted. See shard/cleaner.ts. */
export const replayRulesCheckpoints = 7;
/** Adds reports that detach a lease from its worker. See core/tables/runs/detached-leases.ts. */
export const replayRulesDetached = 8;
/** The replay of a dead backfill is a backfill too. Commands also get hashed keys: see `commandKey`. */
export const replayRulesBackfills = 9;
/** An orderly stop of a worker is no loss. A failure that sets its own delay doesn't climb the ladder of delays. */
export const replayRulesStops = 10;
/** A replay respects cancelled and purged parts, and idempotency keys. Adds ParentReplay and PartOrphaned. */
export const replayRulesDecisions = 11;
/**
 * A change of a job reaches its unfinished runs, and RunRevised exists. Backfills keep clear of the schedule. A job's
 * queue has the same length whether or not a run executes. 'cancel-previous' spares replays and delayed runs.
 */
export const replayRulesJobChanges = 12;
/** A job's successes are counted, and that of an older fire doesn't replace the newest result. See core/derived/successes.ts. */
export const replayRulesSuccesses = 13;
/** Adds the records for a disk that is short of space: FiresHeld, RunsForgotten, and trims in steps. */
export const replayRulesFullDisk = 14;
/** Adds steps, signals and children. See core/tables/journals/journal.ts. */
export const replayRulesSteps = 15;
/** Adds debounced runs, deadlines to start, pauses, outboxes, and RunHurry. */
export const replayRulesTiming = 16;
/** Adds the authors of changes, and the description and owner of a job. */
export const replayRulesTeam = 17;
/** Adds leases that outlive their worker's process, the external id of a job, `afterAny` and 'failover-last'. */
export const replayRulesGateway = 18;
/** A suspended run remembers how far its attempt has come, and its worker can wake it. */
export const replayRulesResumptions = 19;
/** Adds labels, the erasure of runs, and the retention of an app. */
export const replayRulesErasure = 20;
/** Adds ordered keys, the overlap rule of a submission, budgets and throttles. */
export const replayRulesBudgets = 21;
/** Only memory limits the number of an app's idempotency keys. */
export const replayRulesAdmission = 22;
/** Changes what happens where features meet, such as keys with children, or retention with erasure. See `Acquire.rules`. */
export const replayRulesTogether = 23;
/** Adds budgets for each value of a label, and payments: steps and batches that use budgets, and corrections of costs. */
export const replayRulesPayments = 24;
/** A lease may give its run the retry and timeout of the worker's task. A job may belong to a set. */
export const replayRulesTasks = 25;
/** Orders a run's signals and timers, and passes unread signals on. Adds restarts, statuses and replies. */
export const replayRulesMailbox = 26;
/** Adds steps that declare an undo, the cancel with `force`, and deadlines to finish. */
export const replayRulesUndo = 27;
/** Workers declare their tasks and job sets, and runs follow the current declaration. See core/owner/tasks/. */
export const replayRulesDeclarations = 28;
/** At its limit for dead letters or for past attempts, a shard drops those of the app that has most. */
export const replayRulesShares = 29;
/** Adds the pause of a worker, runs for one worker, the dialect `spring`, and the working days of a calendar. */
export const replayRulesCentre = 30;
/** A run may name the oldest library that can execute it. The libraries of these rules restore the types of payloads. */
export const replayRulesLibraries = 31;
/** Only `force` skips undoing, a caller answers for its children, and a summary needs all parts. See core/derived/run-stop.ts. */
export const replayRulesStopping = 32;
/** A run waits for code that fits its steps, and a job that has left its set keeps its next fire. */
export const replayRulesDeploys = 33;
/** Code can cancel a part, a signal can be about one wait or be set aside, and output counts from the last restart. */
export const replayRulesConversations = 34;
/** A key belongs to one task and reaches runs by name, a declaration brings its schedule, and old fires aren't mixed. */
export const replayRulesDefaults = 35;
/** A change of a budget, a calendar or an app's limits may name the version that it replaces. */
export const replayRulesConsole = 36;
/** Mends outcomes that were wrong in rare cases. See `Acquire.rules`. */
export const replayRulesOutcomes = 37;
/** A sleep or wait with `cancellable: false` goes on in a cancelled run, and stops its time limit. See `Acquire.rules`. */
export const replayRulesCancels = 38;

/** No shard is acquired with older rules. So an owner, and a client that has located its app, can rely on these. */
export const replayRulesFloor: number = replayRulesOutcomes;
/** The newest rules that this program knows. */
export const replayRulesNewest: number = replayRulesCancels;
