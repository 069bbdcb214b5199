/**
 * Raises alarms and sends notifications. The owner of each shard compares the shard's state with the active alarms, and
 * writes a record to the topic taskd.alarms whenever an alarm starts or ends. A single scheduler sends all
 * notifications: the owner of the first shard whose log isn't damaged. It also raises the alarms of consumer groups.
 */

import { ErrorCode, notReady, TaskdError } from '../../../base/errors.js';
import { loggedText } from '../../../base/logged-error.js';
import { thrownMessage } from '../../../base/thrown.js';
import {
  type AlarmOutlet,
  AlarmRules,
  groupAlarmKinds,
  jobAlarmKinds,
  withDefaultRules,
} from '../../../model/alarm-rules.js';
import { alarmsTopicName } from '../../../model/system-topics.js';
import type { ServerCall } from '../../../net/rpc/service.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Timer } from '../../../runtime/clock.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { inSlices } from '../../../runtime/slices.js';
import { BatchClass } from '../../../storage/batch/header.js';
import { ShardRuntime } from '../../../storage/state-machine/shard-runtime.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { AlarmFacts, QueueFact } from '../core/queries/alarm-facts.js';
import { problemMessage } from '../queries/problem-query.js';
import { readErrors, readErrorsAt } from '../queries/run-errors.js';
import { mayViewApp, mayViewTopic } from '../rights.js';
import type { SchedulerDeps } from '../scheduler-deps.js';
import { PerEpoch } from '../shard/per-epoch.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { AlarmSender } from './alarm-sender.js';
import { AlarmTable } from './alarm-table.js';
import { AlarmWatch, isDeadlockAlarm, type ShardView } from './alarm-watch.js';
import { type DeadlockSearch, DeadlockWatch } from './deadlock-watch.js';
import type { ListedAlarm } from './direct-alarm.js';
import { groupsShard, ProblemCheck } from './problem-check.js';
import type { StallAlarm } from './stall-alarm.js';

/**
 * Retention of the topic. It never deletes an active alarm, because the alarm's record is written again long before it
 * expires.
 */
export const alarmsRetentionMs: number = 30 * 24 * 3_600_000;
/** How often each shard is checked. A condition that clears between two checks may go unreported. */
const checkMs = 5_000;
const reopenMs = 1_000;
const errorLengthMax = 300;
/** Maximum total size of the alarms in one response. Keeps the response within the frame size limit. */
const answerBytesMax = 512 * 1024;

export interface AlarmOptions {
  readonly outlet: AlarmOutlet;
  /** Default: 5 seconds. */
  readonly checkMs?: number;
  /**
   * The alarm that reports a scheduler that can't read or write its logs. A process can start this alarm before the
   * scheduler, to cover the time in which it waits for other servers. If it did, pass the alarm here. The scheduler
   * then uses this alarm instead of creating one, and stops it at shutdown.
   */
  readonly stall?: StallAlarm;
}

export class Alarms {
  readonly #runtime: Runtime;
  readonly #deps: SchedulerDeps;
  readonly #drivers: readonly ShardDriver[];
  readonly #apps: AppDirectory;
  readonly #options: AlarmOptions;
  readonly #watches: PerEpoch<[AlarmWatch, DeadlockWatch]>;
  #rules: AlarmRules;
  #settings: AlarmOutlet['settings'];
  #table: AlarmTable;
  #log: ShardRuntime<void> | undefined;
  #sender: AlarmSender;
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(
    runtime: Runtime,
    deps: SchedulerDeps,
    drivers: readonly ShardDriver[],
    apps: AppDirectory,
    search: DeadlockSearch,
    options: AlarmOptions,
  ) {
    this.#runtime = runtime;
    this.#deps = deps;
    this.#drivers = drivers;
    this.#apps = apps;
    this.#options = options;
    const startedMs = runtime.clock.wallMs();
    this.#watches = new PerEpoch(({ shard }) => [new AlarmWatch(shard, startedMs), new DeadlockWatch(shard, search)]);
    this.#settings = options.outlet.settings;
    this.#rules = new AlarmRules(withDefaultRules(this.#settings));
    this.#table = this.#newTable();
    this.#sender = this.#newSender();
  }

  start(): void {
    void this.#open();
  }

  /**
   * Stops checking and sending alarms. Waits until the outcome of each notification in flight is recorded in
   * taskd.alarms. Without these records, the scheduler that takes over would send the notifications again.
   */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    await this.#sender.ended();
    this.#log?.close();
  }

  list(call: ServerCall<taskd.IListAlarmsResponse>, direct: readonly ListedAlarm[]): void {
    const { principal } = call.peer;
    this.#assertReady();
    const all = this.#table
      .lasting()
      .filter(({ app, group, topic }) => (group === '' ? mayViewApp(app, call.peer) : mayViewTopic(topic, call.peer)))
      .map((alarm) => this.#shown(alarm));
    const alarms: taskd.Alarm[] = [];
    let bytes = 0;
    for (const alarm of all) {
      bytes += taskd.Alarm.encode(alarm).finish().length;
      if (bytes > answerBytesMax) break;
      alarms.push(alarm);
    }
    const seesAll = principal === undefined || principal.isServer || principal.rights.includes('view');
    const receivers = (seesAll ? this.#options.outlet.settings.receivers : []).map((receiver) => {
      const undelivered = direct.flatMap((alarm) => alarm.failureOf(receiver) ?? []);
      const { error = '', sinceMs = 0 } = this.#table.failureOf(receiver) ?? undelivered[0] ?? {};
      const stored = this.#table.outboxesOf(receiver).flatMap((outbox) => outbox.waiting);
      const waiting = stored.reduce((sum, { count }) => sum + count, undelivered.length);
      return { receiver, error, failingSinceMs: sinceMs, waiting };
    });
    const { healthReceivers = [] } = this.#options.outlet.settings;
    const schedulerAlarms = direct.flatMap(({ active }) => {
      if (active === undefined) return [];
      const { kind, server = '', atMs, problems } = active;
      const routed = problems !== undefined && seesAll ? [...healthReceivers] : [];
      return { kind, server, sinceMs: atMs, problems: [...(problems ?? [])], receivers: routed };
    });
    call.reply({ alarms, more: all.length - alarms.length, receivers, schedulerAlarms });
  }

  /** Sends a test notification, and replies once it has been delivered. */
  test({ receiver }: taskd.TestReceiverRequest, call: ServerCall<taskd.ITestReceiverResponse>): void {
    const { settings } = this.#options.outlet;
    if (!settings.receivers.includes(receiver)) {
      const names = settings.receivers.join(', ');
      throw new TaskdError(ErrorCode.NOT_FOUND, `there is no receiver "${receiver}"; available: ${names}`);
    }
    const atMs = this.#runtime.clock.wallMs();
    const message = { id: `test-${atMs}`, kind: 'test', isOver: false, atMs, count: 0, alarms: [] } as const;
    this.#options.outlet.send(receiver, message).then(
      () => call.reply({}),
      (error: unknown) => {
        const why = thrownMessage(error);
        call.fail(new TaskdError(ErrorCode.INVALID, `the message to ${receiver} was not delivered: ${why}`));
      },
    );
  }

  #newTable(): AlarmTable {
    return new AlarmTable(
      () => this.#send(),
      () => {
        this.#log = undefined;
        this.#timer?.cancel();
        if (!this.#isStopped) this.#timer = this.#runtime.clock.timer(reopenMs, () => void this.#open());
      },
    );
  }

  #newSender(): AlarmSender {
    const { outlet } = this.#options;
    const hiding: AlarmOutlet = {
      get settings() {
        return outlet.settings;
      },
      send: (receiver, message) => {
        const alarms = message.alarms.map((change) => ({ ...change, alarm: this.#shown(change.alarm) }));
        return outlet.send(receiver, { ...message, alarms });
      },
    };
    return new AlarmSender(this.#runtime, hiding, this.#table, (change) => this.#write([change]));
  }

  /**
   * An alarm quotes the error of a run only while the run's shard has that run, and has not erased it. Every alarm that is
   * listed, sent or written passes here, so an erasure needs no record in taskd.alarms.
   */
  #shown<A extends taskd.Alarm.$Properties>(alarm: A): A | taskd.Alarm {
    const run = alarm.errorRun ?? alarm.run;
    if (run == null || !alarm.error) return alarm;
    const driver = this.#drivers[alarm.errorShard ?? alarm.shard ?? 0];
    const isShown = driver?.state !== 'reading' && driver?.core.views.hasValuesOf(run);
    return isShown ? alarm : new taskd.Alarm({ ...alarm, error: '' });
  }

  async #open(): Promise<void> {
    try {
      const { topicId } = await this.#deps.ensureTopic(alarmsTopicName, 1, { retentionMs: alarmsRetentionMs });
      const log = this.#deps.taskLog(topicId, 0);
      const start = await log.offsetAt(0);
      if (this.#isStopped) return;
      this.#table = this.#newTable();
      this.#sender = this.#newSender();
      this.#log = new ShardRuntime(log, this.#table);
      this.#log.start(start);
      this.#planCheck();
    } catch (error) {
      this.#runtime.logger.warn({ error: loggedText(error) }, 'the alarms could not be read; trying again');
      if (!this.#isStopped) this.#timer = this.#runtime.clock.timer(checkMs, () => void this.#open());
    }
  }

  #planCheck(): void {
    if (this.#isStopped) return;
    this.#timer = this.#runtime.clock.timer(this.#options.checkMs ?? checkMs, () => {
      const log = this.#log;
      this.#check()
        .catch((error: unknown) => {
          if (this.#isStopped) return;
          this.#runtime.logger.warn({ error: loggedText(error) }, 'alarms could not be recorded; trying again');
        })
        .finally(() => {
          // If the log was reopened in the meantime, `#open` schedules the next check instead.
          if (log === this.#log) this.#planCheck();
        });
    });
  }

  async #check(): Promise<void> {
    if (this.#log?.isCaughtUp !== true) return;
    const { settings } = this.#options.outlet;
    if (settings !== this.#settings) {
      this.#settings = settings;
      this.#rules = new AlarmRules(withDefaultRules(settings));
    }
    const { clock } = this.#runtime;
    const nameOf = (appId: number): string => this.#apps.nameOf(appId);
    const changes: taskd.AlarmRecord.$Properties[] = [];
    for (const driver of this.#drivers) {
      const { shard, state, core } = driver;
      if (state !== 'active') {
        // The iterator of a DeadlockWatch would keep each outgrown table of its map.
        this.#watches.drop(driver);
        continue;
      }
      const view = { facts: core.facts, nextOffset: core.nextOffset, nameOf, ...this.#splitApps(shard) };
      for (const watch of this.#watches.of(driver))
        changes.push(...watch.check(view, this.#table, this.#rules, clock.wallMs(), clock.monotonicMs()));
    }
    const failing = changes.flatMap(({ began }) => (began?.kind === 'failing' ? [began] : []));
    await Promise.all([this.#addErrors(changes), ...failing.map((alarm) => this.#addLatestError(alarm))]);
    if (changes.length > 0) await this.#write(changes);
    this.#send();
    for (const driver of this.#drivers) await this.#checkJobs(driver);
    await this.#checkGroups();
  }

  /** Undefined unless this process may raise these alarms. */
  #problemCheck(driver: ShardDriver | undefined, shard: number): ProblemCheck | undefined {
    if (this.#isStopped || this.#log?.isCaughtUp !== true || !this.#apps.isCaughtUp) return undefined;
    if (driver?.state !== 'active') return undefined;
    return new ProblemCheck(shard, this.#table.lastingIn(shard), this.#rules, this.#runtime.clock.wallMs());
  }

  async #checkJobs(driver: ShardDriver): Promise<void> {
    const check = this.#problemCheck(driver, driver.shard);
    if (!check?.concerns(jobAlarmKinds)) return;
    const { clock } = this.#runtime;
    const scan = driver.core.problems.scan(clock.wallMs(), (problem) => {
      const app = this.#apps.nameOf(problem.appId);
      check.see({ ...problem, app }, () => problemMessage(problem, app));
    });
    const changes = check.changes((await inSlices(clock, scan)) ? [] : ['mixedFires']);
    await this.#addErrors(changes);
    if (driver.state === 'active' && !this.#isStopped) await this.#write(changes);
  }

  async #checkGroups(): Promise<void> {
    const sender = this.#sendingDriver();
    const check = this.#problemCheck(sender, groupsShard);
    if (!check?.concerns(groupAlarmKinds)) return;
    // A broker that doesn't answer has its own alarm.
    const answer = await this.#deps.groupProblems?.().catch(() => undefined);
    if (answer === undefined || sender!.state !== 'active' || this.#isStopped) return;
    for (const problem of answer.problems as taskd.Problem[]) check.see(problem, () => problem);
    await this.#write(check.changes(answer.partialKinds));
  }

  /** All schedulers agree on who owns the first undamaged shard, so there is only one sender. */
  #sendingDriver(): ShardDriver | undefined {
    return this.#drivers.find(({ isDamaged }) => !isDamaged);
  }

  #splitApps(shard: number): Pick<ShardView, 'elsewhere' | 'guests' | 'extras'> {
    const splits = [...this.#apps.splits.all()];
    const queuesIn = (extra: number, appId: number): QueueFact[] => {
      const { isFollowing, core } = this.#drivers[extra]!;
      if (!isFollowing || core.views.waitingRuns(appId) === 0) return [];
      return [...core.facts.queues()].filter((queue) => queue.appId === appId);
    };
    const factsOf = (extra: number): [number, AlarmFacts | undefined] => {
      const { isFollowing, core } = this.#drivers[extra]!;
      return [extra, isFollowing ? core.facts : undefined];
    };
    const own = splits.filter(({ app }) => app.shard === shard);
    return {
      elsewhere: own.flatMap(({ app, used }) => used.flatMap((extra) => queuesIn(extra, app.appId))),
      extras: new Map(own.map(({ app, used }) => [app.appId, new Map(used.map(factsOf))])),
      guests: new Set(splits.filter(({ used }) => used.includes(shard)).map(({ app }) => app.appId)),
    };
  }

  /** Adds the run's error to each new alarm about an ended run, after the text that it has. */
  async #addErrors(changes: readonly taskd.AlarmRecord.$Properties[]): Promise<void> {
    const ended = changes.flatMap(({ began }) =>
      began?.run != null &&
      ['dead', 'refused', 'undoIncomplete', 'lastRunDead'].includes(began.kind!) &&
      !isDeadlockAlarm(began)
        ? [began]
        : [],
    );
    await Promise.all(
      [...new Set(ended.map(({ shard }) => shard!))].map(async (shard) => {
        const alarms = ended.filter((alarm) => alarm.shard === shard);
        const runs = alarms.map(({ run }) => run!);
        const errors = await readErrors(this.#drivers[shard]!, runs, errorLengthMax);
        for (const [i, alarm] of alarms.entries()) alarm.error = (alarm.error ?? '') + errors[i]!;
      }),
    );
  }

  /** Call this in the turn that made the alarm, while its `errorRun` is still the processor's latest failure. */
  async #addLatestError(alarm: taskd.Alarm.$Properties): Promise<void> {
    const driver = this.#drivers[alarm.errorShard!]!;
    const failure = driver.core.facts.processor(alarm.appId!, alarm.processor!, 0)!.failure!;
    alarm.error = (await readErrorsAt(driver, [failure], errorLengthMax))[0]!;
  }

  async #write(changes: readonly taskd.AlarmRecord.$Properties[]): Promise<void> {
    const records = changes.flatMap(({ began, kept, ...others }) => {
      const change = { ...others, began: began ? this.#shown(began) : null, kept: kept ? this.#shown(kept) : null };
      try {
        return [{ value: taskd.AlarmRecord.encode(change).finish() }];
      } catch (error) {
        // The next check would find the same change again, so it would block all other alarms forever.
        this.#runtime.logger.error(
          { error: loggedText(error), change },
          'an invalid alarm was dropped: report this bug',
        );
        return [];
      }
    });
    if (records.length === 0) return;
    if (this.#log === undefined) throw new TaskdError(ErrorCode.NOT_READY, `${alarmsTopicName} is being opened again`);
    await this.#log.write(records, BatchClass.OWNER);
  }

  #send(): void {
    if (this.#isStopped || this.#log?.isCaughtUp !== true) return;
    if (this.#sendingDriver()?.state === 'active') this.#sender.send();
    else this.#sender.pause();
  }

  #assertReady(): void {
    if (this.#log?.isCaughtUp === true) return;
    throw notReady('the scheduler is starting and is still reading the alarms', 200);
  }
}
