import type { Reason } from '../../base/reason.js';
import type { Deadline } from '../../link/deadline.js';
import { anyShard, type Schedulers } from '../../link/schedulers.js';
import { formatRunId } from '../../model/run-id.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { listAlarms, testReceiver } from '../../net/wire/methods.js';
import { reasonIn } from '../../net/wire/reason-codec.js';

const testDeadlineMs = 30_000;

/** An active alarm. */
export interface Alarm {
  /**
   * The type of alarm. About an app: `dead`, `refused`, `undoFailing`, `undoIncomplete`, `deadlock`, `failing`, `paused`,
   * `slow`, `skipped`, `noWorker`, `badWorker`, `queueLength`, `queueAge`, `lastRunDead`, `mixedFires` or `calendarEnded`. About a
   * consumer group: `deadRecords` or `groupStuck`. About the cluster: `unhealthy`. About a scheduler: `stalled` or
   * `unregistered`.
   */
  readonly kind: string;
  /** The scheduler's node id. Set only in an alarm about a scheduler or the cluster. */
  readonly server?: string;
  /** The worker's id. Set only for `badWorker`, and for a `paused` worker. */
  readonly worker?: string;
  /** The calendar's name. Set only in a `calendarEnded` alarm. */
  readonly calendar?: string;
  /** The group's name. Set only in an alarm about a consumer group. */
  readonly group?: string;
  /** The topic that `group` consumes. */
  readonly topic?: string;
  /** What was wrong when it was announced. Set for `lastRunDead`, `mixedFires`, `calendarEnded`, `undoFailing`, failing jobs, paused workers and groups. */
  readonly text?: string;
  /** `text` as data. */
  readonly reason?: Reason;
  /** The app's name. Empty in an alarm about a consumer group, a scheduler or the cluster. */
  readonly app: string;
  /** The job's name, or empty. */
  readonly job: string;
  /** The processor that the alarm is about. Empty if it concerns no single processor. */
  readonly processor: string;
  /** The run's id, or empty. */
  readonly run: string;
  /**
   * The meaning depends on `kind`:
   * - `dead`: when the run failed.
   * - `refused`: when the run was refused.
   * - `undoIncomplete`: when the run ended.
   * - `deadlock` and `failing`: when it was found.
   * - `paused`: when the pause began.
   * - `slow`: when the run started.
   * - `skipped`: when the job should have fired, or when it was found unable to fire.
   * - `badWorker`: when the worker was held back.
   * - `stalled` and `unregistered`: when the alarm began.
   * - `unhealthy`: when its latest message was due.
   * - The kinds that have `text`: the `sinceMs` of their problem, or else when it was found.
   * - Other kinds: when the oldest ready run was due.
   */
  readonly sinceMs: number;
  /**
   * Why the run failed, cut to 300 characters; the runs of a deadlock; the `problem` of a job that can't fire; or the
   * problems of the cluster, one in each line. For `failing`, the latest error when the alarm began. Otherwise empty.
   */
  readonly error: string;
  /** The limit that was exceeded: milliseconds, a number of runs, or percent for `failing`. 0 if the alarm has none. */
  readonly limit: number;
  /** Number of ready runs when the alarm began. */
  readonly ready: number;
  /** The names of the receivers that are notified of this alarm. */
  readonly receivers: readonly string[];
}

/** A destination of alarm messages, such as a webhook or an email address, and the state of its deliveries. */
export interface AlarmReceiver {
  /** The receiver's name in the configuration of the alarms. `alarms.test` takes it. */
  readonly name: string;
  /** Why the last message could not be delivered. Empty if delivery succeeded. */
  readonly error: string;
  /** When deliveries to this receiver began to fail. 0 if `error` is empty. */
  readonly failingSinceMs: number;
  /** Number of unsent notifications. Each one announces the start or end of an alarm. */
  readonly waiting: number;
}

/** What `alarms.list` returns: the active alarms, and whether their messages are delivered. */
export interface AlarmList {
  /** Alarms about the cluster and the responding scheduler come first. Alarms about apps follow, newest first. */
  readonly alarms: readonly Alarm[];
  /** Number of older alarms omitted from `alarms`. */
  readonly more: number;
  /** The configured receivers, each with the state of its deliveries. */
  readonly receivers: readonly AlarmReceiver[];
}

/** Lists active alarms and tests their receivers. */
export class Alarms {
  readonly #schedulers: Schedulers;

  /** @internal */
  constructor(schedulers: Schedulers) {
    this.#schedulers = schedulers;
  }

  /** Returns the alarms that are active now, and says for each receiver whether messages reach it. */
  async list(): Promise<AlarmList> {
    return readAlarms(this.#schedulers, this.#schedulers.queryDeadline());
  }

  /** Sends a test message. Resolves once it is delivered, or rejects with the delivery error. */
  async test(receiver: string): Promise<void> {
    await this.#schedulers.ask(anyShard, testReceiver, { receiver }, testDeadlineMs, { tryMs: testDeadlineMs });
  }
}

/** @internal */
export async function readAlarms(schedulers: Schedulers, deadline: Deadline): Promise<AlarmList> {
  const { alarms, more, receivers, schedulerAlarms } = await schedulers.ask(anyShard, listAlarms, {}, deadline);
  const allReceivers = (receivers as taskd.ReceiverState[]).map(({ receiver }) => receiver);
  const aboutScheduler = (schedulerAlarms as taskd.SchedulerAlarm[]).map(
    ({ kind, server, sinceMs, problems, receivers }) => ({
      ...{ kind, server, app: '', job: '', processor: '', run: '' },
      ...{
        sinceMs,
        error: problems.join('\n'),
        limit: 0,
        ready: 0,
        receivers: receivers.length > 0 ? receivers : allReceivers,
      },
    }),
  );
  const aboutApps = (alarms as taskd.Alarm[]).map((alarm) => ({ ...alarmIn(alarm), receivers: alarm.receivers }));
  return {
    alarms: [...aboutScheduler, ...aboutApps],
    more,
    receivers: (receivers as taskd.ReceiverState[]).map(({ receiver, error, failingSinceMs, waiting }) => ({
      ...{ name: receiver, error, failingSinceMs, waiting },
    })),
  };
}

/** @internal */
export function alarmIn(alarm: taskd.Alarm): Omit<Alarm, 'receivers'> {
  // Don't copy `alarm` with a spread: fields with default values are on its prototype, and would be omitted.
  const { kind, app, job, processor, shard, run, sinceMs, error, limit, ready } = alarm;
  const { worker, calendar, group, topic, reason, text } = alarm;
  return {
    ...{ kind, app, job, processor, run: run == null ? '' : formatRunId(shard, run), sinceMs, error, limit, ready },
    ...(worker && { worker }),
    ...(calendar && { calendar }),
    ...(group && { group, topic }),
    ...(reason && { reason: reasonIn(reason), text }),
  };
}
