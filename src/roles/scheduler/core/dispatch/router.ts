import { murmur2 } from '../../../../base/murmur2.js';
import { settingName } from '../../../../base/setting-names.js';
import { describeThrown } from '../../../../base/thrown.js';
import type { Picker } from '../../../../discovery/picker.js';
import type { WorkerCandidate } from '../../../../discovery/plugin.js';
import { pluginPrefix } from '../../../../model/policy-rules.js';
import type { ShardState } from '../shard-state.js';
import type { ReadyQueue } from './ready-queue.js';
import type { Route } from './route.js';
import type { Session } from './session.js';
import { type SessionTable, weightDefault } from './session-table.js';

/** Creates the picker with this name. Returns undefined if there is none. */
export type PickerSource = (name: string) => Picker | undefined;

const pickersMax = 10_000;

interface Choice {
  /** The `SessionTable.version` for which `sessions` was computed. */
  version: number;
  /** The sessions that name the queue's processor and match its route, best first. */
  sessions: Session[];
  /** The same for the sessions that take any processor. */
  standIns: Session[];
  /** Why the picker chose no worker, or empty. */
  problem: string;
}

/**
 * Chooses the worker for a run whose ready queue has a route, or whose app has a worker that takes any processor. Other
 * queues use `SessionTable.pick`, unless the run avoids some workers (see avoidance.ts).
 *
 * A worker that takes any processor is a *stand-in*. It counts only while no connected worker names the processor, and
 * while it is not known to lack it (see lacks.ts).
 *
 * `consistent-hash`, `failover` and `failover-last` are *sticky*: they rank the workers, and a run waits for the
 * top-ranked one even if it is busy. Other strategies choose among the workers that have room for another lease. All
 * strategies prefer workers in the route's zone.
 */
export class Router {
  readonly #state: ShardState;
  readonly #sessions: SessionTable;
  readonly #pickers: PickerSource;
  /** Cached pickers, by app, processor and route. Routes that differ only in `Route.bucket` share one picker. */
  readonly #made = new Map<string, Picker | undefined>();
  #settledMs = 0;
  readonly #choices = new WeakMap<ReadyQueue, Choice>();

  constructor(state: ShardState, sessions: SessionTable, pickers: PickerSource) {
    this.#state = state;
    this.#sessions = sessions;
    this.#pickers = pickers;
  }

  /** Sticky strategies and broadcasts choose no worker before `monoMs`, so that all workers can reconnect first. */
  settleAt(monoMs: number): void {
    this.#settledMs = monoMs;
  }

  isSettled(monoMs: number): boolean {
    return monoMs >= this.#settledMs;
  }

  /** True just after a takeover, when more workers may be about to connect. */
  mayReconnect(monoMs: number): boolean {
    return this.#state.ownership.generation > 1 && !this.isSettled(monoMs);
  }

  /** False if `SessionTable.pick` can choose the workers of this queue. */
  isNeededFor(queue: ReadyQueue): boolean {
    return queue.route !== undefined || this.#sessions.takesAny(queue.app);
  }

  /** True if a run can't leave a stand-in that lacks its processor. The part of a broadcast can: see orphans.ts. */
  isTied({ route }: ReadyQueue, row: number): boolean {
    return Boolean(route?.worker) && !(this.#state.hasResumptions && this.#state.relations.pinned.has(row));
  }

  /** The connected stand-ins for a queue, including those that lack its processor. */
  standIns(queue: ReadyQueue): Session[] {
    return this.#choice(queue).standIns.filter(isServing);
  }

  /** The connected workers that may get the runs of a queue, busy or not. */
  serving(queue: ReadyQueue): Session[] {
    return this.#eligible(queue).filter(isServing);
  }

  /** Those of `serving` that answer, best first. */
  responsive(queue: ReadyQueue, monoMs: number): Session[] {
    return this.#eligible(queue).filter((session) => this.#sessions.isResponsive(session, monoMs));
  }

  hasRoom(queue: ReadyQueue, monoMs: number): boolean {
    if (isSticky(queue.route)) return this.pick(queue, '', monoMs) !== undefined;
    return this.#eligible(queue).some((session) => this.hasRoomAt(session, queue, monoMs));
  }

  /** Returns the session for the run with this key, or undefined if the run must wait. `among` is a part of `responsive`. */
  pick(queue: ReadyQueue, key: string, monoMs: number, among?: readonly Session[]): Session | undefined {
    const { route } = queue;
    const choice = this.#choice(queue);
    if (isSticky(route)) {
      const first = this.sticky(queue, monoMs, among);
      return first !== undefined && this.hasRoomAt(first, queue, monoMs) ? first : undefined;
    }
    let free = (among ?? this.#eligible(queue)).filter((session) => this.hasRoomAt(session, queue, monoMs));
    if (route?.zone && free[0]?.info.zone === route.zone) free = free.filter(({ info }) => info.zone === route.zone);
    if (free.length === 0) return undefined;
    if (route?.strategy) return this.#ask(choice, queue, key, new Set(free));
    const collector = free.find((session) => session.batchOf(queue)?.isCollecting(monoMs));
    return collector ?? free.reduce((least, session) => (session.rank < least.rank ? session : least));
  }

  /** For a sticky strategy, the session that gets the runs of the queue now. */
  sticky(queue: ReadyQueue, monoMs: number, among?: readonly Session[]): Session | undefined {
    if (!isSticky(queue.route) || !this.isSettled(monoMs)) return undefined;
    return (among ?? this.#eligible(queue)).find((session) => this.#sessions.isResponsive(session, monoMs));
  }

  /** Why the strategy of a queue doesn't work, or empty. */
  problem(queue: ReadyQueue): string {
    return this.#choices.get(queue)?.problem ?? '';
  }

  hasRoomAt(session: Session, queue: ReadyQueue, monoMs: number): boolean {
    return this.#sessions.mayLease(session, monoMs) && session.hasRoom(queue, monoMs);
  }

  #ask(choice: Choice, queue: ReadyQueue, key: string, free: ReadonlySet<Session>): Session | undefined {
    const { strategy } = queue.route!;
    const candidates = this.serving(queue).map((session): WorkerCandidate => {
      const { workerId: id, weight, zone = '', incarnation, tags = [] } = session.info;
      const isDisabled = !free.has(session);
      return {
        id,
        weight: weight || weightDefault,
        isSuspect: false,
        isDisabled,
        zone,
        incarnation,
        tags,
        leases: session.inUse,
      };
    });
    try {
      const picker = this.#pickerOf(queue);
      choice.problem =
        picker === undefined
          ? `${strategy} is unknown: name the module that defines this strategy in ${settingName('--plugin')}, and restart the scheduler`
          : '';
      const id = picker?.pick(key === '' ? undefined : key, candidates)?.id;
      for (const session of free) if (session.info.workerId === id) return session;
      choice.problem ||= `${strategy} did not choose any of the workers with a free slot`;
    } catch (error) {
      // A faulty plugin must not stop the other runs of the shard.
      choice.problem = `${strategy} has thrown ${describeThrown(error, 200).split('\n', 1)[0]}`;
    }
    return undefined;
  }

  #pickerOf({ app, processor, route }: ReadyQueue): Picker | undefined {
    const { strategy } = route!;
    const key = JSON.stringify([app.id, processor, { ...route, bucket: 0 }]);
    if (!this.#made.has(key)) {
      if (this.#made.size >= pickersMax) this.#made.clear();
      this.#made.set(
        key,
        this.#pickers(strategy.startsWith(pluginPrefix) ? strategy.slice(pluginPrefix.length) : strategy),
      );
    }
    return this.#made.get(key);
  }

  /** The sessions among which the queue's strategy chooses, best first. */
  #eligible(queue: ReadyQueue): Session[] {
    const { sessions, standIns } = this.#choice(queue);
    if (standIns.length === 0 || sessions.some(isServing)) return sessions;
    // No other worker can take these runs, so they fail at once with this worker's error.
    if (this.isTied(queue, queue.first() || queue.suspects.head)) return standIns;
    const { monoMs } = this.#state.logClock;
    // The worker that names the processor may not have reconnected yet.
    const mayCome = this.mayReconnect(monoMs) || this.#sessions.blocked.isAwaitedFor(queue, monoMs);
    if (mayCome && !queue.route?.worker) return sessions;
    return standIns.filter(({ lacks }) => lacks!.mayGet(queue.processor, monoMs));
  }

  #choice(queue: ReadyQueue): Choice {
    let choice = this.#choices.get(queue);
    if (choice === undefined)
      this.#choices.set(queue, (choice = { version: -1, sessions: [], standIns: [], problem: '' }));
    if (choice.version === this.#sessions.version) return choice;
    const { route } = queue;
    const ranked = [...this.#sessions.attached()]
      .filter((session) => session.serves(queue))
      .map((session) => ({ session, rank: rankOf(session, route) }));
    const order = route?.strategy === 'failover-last' ? -1 : 1;
    ranked.sort((a, b) => a.rank - b.rank || (a.session.info.workerId < b.session.info.workerId ? -order : order));
    const all = ranked.map(({ session }) => session);
    choice.sessions = all.filter((session) => session.names(queue));
    choice.standIns = all.filter((session) => !session.names(queue));
    choice.version = this.#sessions.version;
    return choice;
  }
}

const isServing = ({ isCurrent, isDraining }: Session): boolean => isCurrent && !isDraining;

export const isSticky = (route: Route | undefined): boolean =>
  route?.strategy === 'consistent-hash' || route?.strategy === 'failover' || route?.strategy === 'failover-last';

/**
 * Ranks a worker for a route; lower is better. `consistent-hash` uses rendezvous hashing, so a key moves only to a
 * worker that joins, or away from a worker that leaves.
 */
function rankOf({ info }: Session, route: Route | undefined): number {
  const zoneRank = route?.zone && info.zone !== route.zone ? 2 ** 33 : 0;
  if (route?.strategy !== 'consistent-hash') return zoneRank;
  return zoneRank + (murmur2(Buffer.from(`${route.bucket} ${info.workerId}`)) >>> 0);
}
