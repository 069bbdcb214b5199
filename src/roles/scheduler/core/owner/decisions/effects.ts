import { replayRulesLibraries } from '../../../../../model/replay-rules.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { journalHeadOf } from '../../derived/journal-view.js';
import type { DefaultsFields } from '../../derived/stored-defaults.js';
import { noBytes } from '../../formats/hot-records.js';
import { isSuspect } from '../../tables/apps/ready-queue.js';
import type { UntypedInput } from '../../tables/journals/journal.js';
import type { LeaseNote } from '../../tables/runs/lease-notes.js';
import { Flag } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import { externalIdOf } from '../routing/external-ids.js';
import type { Session } from '../sessions/session.js';

/**
 * Side effects that the core requests. The driver performs them in the order in which they were requested. If an effect
 * depends on a record, the core waits until the record has been read back from the log. So a record that was never
 * stored causes no effect.
 */
export type Effect =
  | DispatchEffect
  | PrepareEffect
  /** Ask the worker to stop the attempt with this token. For `isFinal`, see `SessionPush.final_cancels`. */
  | { readonly kind: 'cancel'; readonly sessionId: number; readonly token: number; readonly isFinal?: true }
  /** Permission to start a single-attempt run. Its LeaseBegun is on disk, so the worker may call the processor. */
  | { readonly kind: 'begun'; readonly sessionId: number; readonly token: number }
  /**
   * Tell the worker that it can forget its report for the lease with this token. There are two cases: the report is on
   * disk, at or before `offset`; or the report is no longer needed, because it can't change the run any more.
   */
  | { readonly kind: 'acknowledged'; readonly sessionId: number; readonly token: number; readonly offset: number }
  /** Answer to a session ping. */
  | { readonly kind: 'pong'; readonly sessionId: number; readonly sentMs: number; readonly epoch: number }
  /** Answer to a claim. See `ClaimResponse`. */
  | {
      readonly kind: 'claimed';
      readonly sessionId: number;
      readonly epoch: number;
      readonly kept: readonly number[];
      readonly held: readonly number[];
    }
  /** The core has ended the session, because this process no longer owns the shard, or is acquiring it again. */
  | { readonly kind: 'notOwner'; readonly sessionId: number }
  /** Ask the worker to open a new session, because it has outdated leases. See recalls.ts. */
  | { readonly kind: 'recall'; readonly sessionId: number }
  /** A throttle covers the lease with this token. See `SessionPush.held`. */
  | { readonly kind: 'hold'; readonly sessionId: number; readonly token: number }
  /** Other runs wait for a limit that this lease holds. See `SessionPush.awaited`. */
  | { readonly kind: 'awaited'; readonly sessionId: number; readonly token: number }
  | { readonly kind: 'keptSchemas'; readonly sessionId: number; readonly kept: taskd.KeptSchemas.$Properties }
  | { readonly kind: 'payment'; readonly sessionId: number; readonly answer: taskd.PaymentAnswer.$Properties }
  /** Our Acquire record was read back from the log and is valid, so this process owns the shard. */
  | { readonly kind: 'active'; readonly epoch: number }
  /** We lost the race for the shard. Another process wrote its Acquire record first, so ours had no effect. */
  | { readonly kind: 'notAcquired' }
  /** Another process acquired the shard. Our sessions and pending decisions have been dropped. */
  | { readonly kind: 'deposed'; readonly owner: string; readonly host: string; readonly port: number }
  /** A run for which `watchRun` was called has ended, or doesn't exist. */
  | { readonly kind: 'ended'; readonly run: number }
  /** A run for which `watchJournal` was called has got an entry, has ended, or doesn't exist. */
  | { readonly kind: 'stepped'; readonly run: number }
  /** A run for which `watchJournal` was called may be in another state. */
  | { readonly kind: 'changed'; readonly run: number }
  /**
   * An event to log for the operator:
   * - `lost`: a run's lease ended because its worker is gone.
   * - `dead`: a run became a dead letter.
   */
  | NoticeEffect
  | WarningEffect
  /** A fire of a job created no run. */
  | { readonly kind: 'skipped'; readonly appId: number; readonly job: string; readonly reason: taskd.SkipReason }
  /** A job stopped firing, because this process can't parse the job's cron expression or time zone. */
  | { readonly kind: 'unplannable'; readonly appId: number; readonly name: string; readonly problem: string }
  /** The job set of connected workers can't become current. */
  | { readonly kind: 'setRefused'; readonly appId: number; readonly name: string; readonly problem: string }
  /**
   * A proposal (a client's change of a job) has been accepted or refused. Requested only if `watchProposal` was called
   * for it. `Views.verdict` has the outcome.
   */
  | { readonly kind: 'decided'; readonly offset: number }
  /** A worker fails a processor where others succeed. See worker-health.ts. */
  | { readonly kind: 'heldBack'; readonly appId: number; readonly worker: string; readonly processor: string }
  /** A blocked worker now counts as hung. See stall.ts. */
  | { readonly kind: 'hung'; readonly appId: number; readonly worker: string };

export type Notice = 'lost' | 'dead';

interface NoticeEffect {
  readonly kind: 'notice';
  readonly notice: Notice;
  readonly run: number;
  readonly appId: number;
  /** These names are empty if the run has none. */
  readonly job: string;
  readonly worker: string;
}

/** Add a line to the run's log. */
export interface WarningEffect {
  readonly kind: 'warning';
  readonly run: number;
  readonly attempt: number;
  readonly text: string;
}

/** Ask the worker for a run's computed settings: see `Preparation`. The arguments are as in a `DispatchEffect`. */
export interface PrepareEffect
  extends Pick<DispatchEffect, 'sessionId' | 'number' | 'run' | 'processor' | 'arguments' | 'argumentsAt'>,
    DefaultsFields {
  readonly kind: 'prepare';
  readonly settings: string[];
}

/** Send this attempt to the worker. Its lease is committed. */
export interface DispatchEffect {
  readonly kind: 'dispatch';
  readonly sessionId: number;
  readonly run: number;
  readonly token: number;
  readonly epoch: number;
  /** The attempt number, starting at 1. */
  readonly attempt: number;
  readonly processor: string;
  /** The job's name, or empty. */
  readonly job: string;
  readonly attemptsMax: number;
  /** See `Dispatch.external_id`. */
  readonly externalId: string | null;
  readonly dueMs: number;
  readonly createdMs: number;
  /** Null if the run has no journal. */
  readonly journal: taskd.JournalHead.$Properties | null;
  /** See `Journal.untypedInput`. Only for a library with types. */
  readonly untyped: UntypedInput;
  /** 0: no limit. */
  readonly timeoutMs: number;
  /**
   * Identifies this dispatch within its session. The worker sends the number back when it announces the start of the
   * attempt (see starts.ts).
   */
  readonly number: number;
  /** True if the worker must ask for permission (BeginLeases) before it calls the processor. */
  readonly guarded: boolean;
  /** See `Dispatch.alone`. */
  readonly alone: boolean | null;
  /** The attempt must not start after this time, on the owner's monotonic clock. */
  readonly startByMs: number | null;
  /** See `Dispatch.budgets`. */
  readonly budgets: string[] | null;
  /** The submitter's trace context, or empty. */
  readonly traceparent: string;
  /**
   * The run's parent, key and inputs. An input is another run whose result this run receives. The driver reads these
   * results from the log and adds them before it sends the dispatch.
   */
  readonly links: taskd.RunLinks.$Properties | null;
  /**
   * The run's arguments, or undefined if they are no longer in memory. The driver then reads the record at the offset
   * `argumentsAt`, and extracts the arguments with `argumentsOf`. During that read, later dispatches to the same
   * session can overtake this one.
   */
  readonly arguments: Uint8Array | undefined;
  readonly argumentsAt: number;
  /** See `Dispatch.adopted`. */
  readonly adopted?: taskd.AdoptedLease.$Properties;
}

/** Effects that were requested but not performed yet. `drain` also performs effects that are added while it runs. */
export class EffectQueue {
  #effects: Effect[] = [];

  add(effect: Effect): void {
    this.#effects.push(effect);
  }

  drain(perform: (effect: Effect) => void): void {
    while (this.#effects.length > 0) {
      const effects = this.#effects;
      this.#effects = [];
      for (const effect of effects) perform(effect);
    }
  }
}

/** Returns the effect that sends a leased run to the session. */
export function dispatchOf(
  state: Tables<
    | 'runs'
    | 'queues'
    | 'jobs'
    | 'specs'
    | 'journals'
    | 'traces'
    | 'budgets'
    | 'relations'
    | 'ownership'
    | 'argumentsOf'
    | 'rules'
    | 'stopFacts'
  >,
  row: number,
  session: Session,
  startByMs: number | null,
): DispatchEffect {
  const { runs, queues, specs, jobs, ownership } = state;
  const { attemptsMax, timeoutMs } = specs.at(runs.spec.get(row));
  const links = state.relations.links(runs, row);
  // A part can be replayed while the summary waits for a worker. Its result is still missing, so it counts as failed.
  if (links?.parts?.succeeded != null) links.parts.failed = links.parts.total! - links.parts.succeeded;
  const journal = state.journals.of(row);
  const knowsTypes = (session.info.libraryRules ?? 0) >= replayRulesLibraries;
  return {
    kind: 'dispatch',
    sessionId: session.info.sessionId,
    run: runs.id.get(row),
    token: runs.lease.get(row),
    epoch: ownership.epoch,
    attempt: runs.attempts.get(row) + 1,
    attemptsMax,
    processor: queues.of(row).processor,
    job: jobs.nameAt(runs.job.get(row)),
    externalId: session.info.anyProcessor === true ? externalIdOf(state, row) : null,
    dueMs: runs.due.get(row),
    createdMs: runs.created.get(row),
    journal: journalHeadOf(state, row, journal) ?? null,
    untyped: knowsTypes ? journal?.untypedInput(runs.argumentsAt(row)) : undefined,
    timeoutMs,
    number: session.nextNumber,
    guarded: runs.hasFlag(row, Flag.UNBEGUN),
    alone: session.batchOf(queues.of(row)) === undefined ? null : needsOwnBatch(state, row),
    startByMs,
    traceparent: state.traces.of(runs.id.get(row)),
    links,
    budgets: state.budgets.throttleNames(row) ?? null,
    arguments: state.argumentsOf(row),
    argumentsAt: runs.argumentsAt(row),
  };
}

/** True if the run may be the one that fails its batches or kills their workers, and others must not end with it. */
function needsOwnBatch({ runs, specs }: Tables<'runs' | 'specs'>, row: number): boolean {
  const failed = runs.attempts.get(row);
  return isSuspect(runs, row) || (failed > 0 && failed + 1 >= specs.at(runs.spec.get(row)).attemptsMax);
}

/** Returns the effect that lets a session adopt an attempt. It needs no log read, so no later dispatch overtakes it. */
export function adoptionOf(
  state: Tables<'journals' | 'ageMs'>,
  { row, note, begunMs, logPosition }: Omit<LeaseNote, 'adopter'>,
  dispatch: DispatchEffect,
): Effect {
  const links = dispatch.links && { ...dispatch.links, inputs: [] };
  const storedSteps = state.journals.of(row)?.stored?.length;
  const adopted = { note, ranMs: state.ageMs(begunMs), logPosition, ...(storedSteps && { storedSteps }) };
  return { ...dispatch, arguments: noBytes, links, startByMs: null, adopted };
}
