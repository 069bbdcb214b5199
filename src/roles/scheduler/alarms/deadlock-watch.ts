import { inEnglish } from '../../../base/reason-sentences.js';
import type { AlarmRules } from '../../../model/alarm-rules.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { Waiters } from '../core/owner/holds/waiters.js';
import type { ShardView } from '../findings/scan.js';
import type { Deadlock, WaitGraph } from '../steps/wait-graph.js';
import type { AlarmTable } from './alarm-table.js';
import { isDeadlockAlarm } from './alarm-watch.js';

/** A check begins no further search after this many steps. The next check goes on from there. */
const stepsMax = 20_000;
/** Maximum number of these alarms in a shard, so that other kinds still have room. */
const alarmsMax = 100;

type Change = taskd.AlarmRecord.$Properties;

export interface DeadlockSearch {
  readonly graph: WaitGraph;
  readonly waiters: Waiters;
}

/**
 * Begins and ends the `deadlock` alarms of one shard: one for each app that has a run in a cycle. Only a call or a
 * waiter (core/owner/holds/waiters.ts) can close a cycle, or lead it out of an app, so the searches begin at these.
 *
 * An alarm begins or ends when two checks in a row agree. The shards are not read at the same instant, and a signal can
 * wake a stuck run for a moment.
 */
export class DeadlockWatch {
  readonly #shard: number;
  readonly #graph: WaitGraph;
  readonly #search: DeadlockSearch;
  #callers: Iterator<number, undefined> | undefined;
  /** The alarms that the last check would have begun or ended: their runs, by their keys. */
  #unconfirmed = new Map<string, number>();

  constructor(shard: number, search: DeadlockSearch) {
    this.#shard = shard;
    this.#graph = search.graph;
    this.#search = search;
  }

  check(view: ShardView, table: AlarmTable, rules: AlarmRules, wallMs: number, monoMs: number): Change[] {
    const shard = this.#shard;
    const lasting = table.lastingIn(shard);
    const active = Array.from(lasting.values(), ({ alarm }) => alarm).filter(isDeadlockAlarm);
    const deadlocks = new Set<Deadlock>();
    const unknown = new Set<number>();
    for (const run of this.#starts(view, active)) {
      const diagnosis = this.#graph.diagnose({ shard, run }, monoMs);
      if (diagnosis === 'unknown') unknown.add(run);
      else if (diagnosis !== 'free') deadlocks.add(diagnosis);
    }
    const found = new Map([...deadlocks].flatMap((deadlock) => [...this.#alarmsOf(deadlock, view)]));

    const changes: Change[] = [];
    const earlier = this.#unconfirmed;
    this.#unconfirmed = new Map();
    const propose = (key: string, run: number, change: Change): void => {
      if (earlier.has(key)) changes.push(change);
      else this.#unconfirmed.set(key, run);
    };
    for (const { key, run } of active) {
      if (!found.has(key) && !unknown.has(run!)) propose(key, run!, { ended: { shard, key, reason: '' } });
    }
    let room = alarmsMax - active.length;
    for (const [key, { runs, more, ...alarm }] of found) {
      const rule = lasting.has(key) ? undefined : rules.find('deadlock', alarm.app, alarm.job);
      if (rule === undefined || room-- <= 0) continue;
      const error = inEnglish({ code: 'deadlockAlarm', runs, more });
      const began = {
        ...alarm,
        shard,
        key,
        kind: 'deadlock',
        error,
        sinceMs: Math.floor(wallMs),
        receivers: [...rule.receivers],
      };
      propose(key, alarm.run, { began });
    }
    return changes;
  }

  *#starts({ facts }: ShardView, active: readonly taskd.Alarm[]): Generator<number> {
    for (const { run } of active) yield run!;
    yield* this.#unconfirmed.values();
    this.#callers ??= this.#round(facts);
    for (const limit = this.#graph.steps + stepsMax; this.#callers !== undefined && this.#graph.steps < limit;) {
      const { done, value } = this.#callers.next();
      if (done) this.#callers = undefined;
      else yield value;
    }
  }

  *#round(facts: ShardView['facts']): Generator<number, undefined> {
    yield* this.#search.waiters.runsIn(this.#shard);
    yield* facts.callers();
  }

  /** An alarm is about its app's first run in the cycle. Its key has the named runs, so its text is never outdated. */
  *#alarmsOf({ cycle, reason }: Deadlock, { facts, nameOf }: ShardView): Generator<[key: string, Found]> {
    const runs = reason.runs.join(', ');
    const apps = new Set<number>();
    for (const { shard, run } of cycle) {
      const fact = shard === this.#shard ? facts.unfinished(run) : undefined;
      if (fact === undefined || apps.has(fact.appId)) continue;
      const { appId, job, processor } = fact;
      apps.add(appId);
      yield [`deadlock/${run}/${runs}`, { app: nameOf(appId), job, processor, run, runs, more: reason.more }];
    }
  }
}

interface Found extends Pick<taskd.Alarm, 'app' | 'job' | 'processor'> {
  readonly run: number;
  readonly runs: string;
  readonly more: number | undefined;
}
