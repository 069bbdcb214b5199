import { murmur2 } from '../../../../../../src/base/murmur2.js';
import { isSticky, Router } from '../../../../../../src/roles/scheduler/core/owner/routing/router.js';
import type {
  Session,
  SessionFilter,
  SessionInfo,
} from '../../../../../../src/roles/scheduler/core/owner/sessions/session.js';
import { SessionTable } from '../../../../../../src/roles/scheduler/core/owner/sessions/session-table.js';
import type { ReadyQueue } from '../../../../../../src/roles/scheduler/core/tables/apps/ready-queue.js';
import type { Route } from '../../../../../../src/roles/scheduler/core/tables/apps/route.js';
import { ShardState } from '../../../../../../src/roles/scheduler/core/tables/shard-state.js';
import { SeededRandom } from '../../../../../../src/runtime/seeded-random.js';
import t from '../../../../../support/tap.js';

class Rig {
  readonly state = new ShardState(0, 10, 10, 1_000);
  readonly sessions = new SessionTable(this.state, () => {});
  readonly router = new Router(this.state, this.sessions, () => ({
    pick: (_key, workers) => workers.findLast(({ isDisabled }) => !isDisabled),
  }));
  readonly row = this.state.runs.add(1);
  #sessionId = 0;

  get nowMs(): number {
    return this.state.logClock.monoMs;
  }

  pass(ms: number): void {
    this.sessions.pools.sweep((this.state.logClock.monoMs += ms));
  }

  join(workerId: string, more: Partial<SessionInfo> = {}): Session {
    const info = { appId: 7, workerId, incarnation: 1, processors: ['p'], capacity: 2, weight: 0, ...more };
    const session = this.sessions.attach({ ...info, sessionId: ++this.#sessionId }, this.nowMs);
    session.isReady = true;
    this.ping(session);
    return session;
  }

  ping(session: Session): void {
    session.lastPongMs = this.nowMs;
    this.sessions.makeAvailable(session, this.nowMs);
  }

  queue(route?: Partial<Route>, processor = 'p'): ReadyQueue {
    const whole = route && { strategy: '', tags: [], worker: '', zone: '', bucket: 0, ...route };
    return this.state.queues.at(this.state.queues.internName(7, processor, false, whole));
  }

  pick(queue: ReadyQueue, among?: SessionFilter): Session | undefined {
    return this.router.pick(queue, this.row, this.nowMs, among);
  }
}

/** The sessions that the strategy may choose, by a scan of all sessions. */
function scan({ sessions, nowMs }: Rig, queue: ReadyQueue, among: SessionFilter): Session[] {
  const { strategy = '', zone = '', bucket = 0 } = queue.route ?? {};
  const preferring = (list: Session[], test: SessionFilter) => (list.some(test) ? list.filter(test) : list);
  const hasRoom: SessionFilter = (each) => sessions.mayLease(each, nowMs) && each.hasRoom(queue, nowMs);
  const hashOf = ({ info }: Session) => murmur2(Buffer.from(`${bucket} ${info.workerId}`));
  let list = [...sessions.attached()].filter((each) => each.serves(queue) && each.isCurrent && !each.isDraining);
  list = preferring(list, (each) => each.names(queue));
  list = list.filter(
    (each) => among(each) && (isSticky(queue.route) ? sessions.isResponsive(each, nowMs) : hasRoom(each)),
  );
  list = preferring(list, ({ info }) => info.zone === zone);
  list.sort((a, b) => (a.info.workerId < b.info.workerId ? -1 : 1));
  if (strategy === 'random' || strategy === 'round-robin') return list;
  if (strategy === '') {
    const collector = list.find((each) => each.batchOf(queue)?.isCollecting(nowMs));
    list = collector ? [collector] : list.sort((a, b) => a.rank - b.rank);
  } else if (strategy === 'consistent-hash') list.sort((a, b) => hashOf(a) - hashOf(b));
  else if (strategy !== 'failover') list.reverse();
  return list.slice(0, 1).filter(hasRoom);
}

/** Returns the first difference between the router and `scan`, or an empty string. */
function differenceIn(seed: number): string {
  const random = new SeededRandom(seed);
  const oneOf = <T>(...values: T[]): T => values[random.below(values.length)]!;
  const anyId = () => `wö${random.below(3 * seed)}`;
  const rig = new Rig();
  const { sessions, router } = rig;
  const leases: [Session, ReadyQueue][] = [];
  for (let step = 0; step < 2_000; step++) {
    const some: Session | undefined = oneOf(undefined, ...sessions.attached());
    const event = random.below(100);
    if (event < 8 || some === undefined) {
      rig.join(anyId(), {
        ...oneOf<Partial<SessionInfo>>(
          {},
          {},
          { processors: ['p', 'q'], processorSlots: [1, 0] },
          { anyProcessor: true },
          { appId: 8 },
        ),
        batches: oneOf([], [], [{ processor: 'p', size: 3, waitMs: 500 }]),
        tags: oneOf([], ['a'], ['a', 'b', 'a']),
        zone: oneOf('x', 'y'),
        weight: oneOf(0, 1, 7, 10_000),
      });
    } else if (event < 14) sessions.detach(some);
    else if (event < 15) some.isDraining = true;
    else if (event < 25) sessions.setFull(some, oneOf(true, false));
    else if (event < 28) {
      rig.pass(oneOf(50, 1_000, 3_000, 31_000));
      for (const each of sessions.attached()) if (random.below(5) > 0) rig.ping(each);
    } else if (leases.length > 0 && event < 75) {
      const [session, queue] = leases.splice(random.below(leases.length), 1)[0]!;
      sessions.freeCredit(session, queue, true, rig.nowMs);
    }
    const route = {
      strategy: oneOf('', '', 'round-robin', 'random', 'consistent-hash', 'failover', 'failover-last', 'plugin:last'),
      tags: oneOf([], [], ['a'], ['a', 'b']),
      worker: oneOf('', '', '', '', anyId()),
      zone: oneOf('', 'x'),
      bucket: oneOf(3, 4, 42, 255),
    };
    const queue = rig.queue(oneOf(route, route, route, undefined), oneOf('p', 'p', 'q'));
    const divisor = oneOf(1, 1, 2, 7);
    const among: SessionFilter = ({ info }) => info.sessionId % divisor === 0;
    const allowed = scan(rig, queue, among);
    const picked = rig.pick(queue, among);
    const isRight = picked === undefined ? allowed.length === 0 : allowed.includes(picked);
    if (!isRight || router.hasRoom(queue, rig.nowMs) !== scan(rig, queue, () => true).length > 0)
      return `step ${step}: ${picked?.info.workerId} for ${JSON.stringify(queue.route)}`;
    rig.state.queues.release(queue.index);
    if (picked === undefined) continue;
    picked.batchOf(queue)?.granted(rig.nowMs);
    sessions.useCredit(picked, queue);
    if (picked.batchOf(queue) !== undefined) sessions.unpark(picked, rig.nowMs);
    leases.push([picked, queue]);
  }
  return '';
}

t.test('the router chooses what a scan of all workers would', async (t) => {
  for (let seed = 1; seed <= 15; seed++) t.equal(differenceIn(seed), '', `seed ${seed}`);
});

t.test('random follows the weights, also if most workers are avoided', async (t) => {
  for (const avoided of [0, 30]) {
    const rig = new Rig();
    const [light, heavy] = [rig.join('a', { weight: 1 }), rig.join('b', { weight: 3 })];
    for (let i = 0; i < avoided; i++) rig.join(`c${i}`);
    const queue = rig.queue({ strategy: 'random' });
    const picks = Array.from({ length: 2_000 }, () => rig.pick(queue, (each) => each === light || each === heavy));
    t.ok(Math.abs(picks.filter((each) => each === heavy).length - 1_500) < 80);
  }
});

t.test('a pool is released after its queue', async (t) => {
  const rig = new Rig();
  const session = rig.join('w');
  const kept = rig.queue({ zone: 'kept' });
  rig.pick(kept);
  session.isDraining = true;
  for (let i = 0; i < 20_000; i++) {
    const queue = rig.queue({ zone: `z${i}` });
    rig.pick(queue);
    rig.state.queues.release(queue.index);
    rig.pass(0);
  }
  t.ok(session.tiers.size < 10_000, 'many routes in a short time');
  rig.pass(30_000);
  rig.pass(30_000);
  t.same([session.tiers.size, session.parkedIn.size], [1, 0]);
  rig.sessions.detach(session);
  t.same([session.tiers.size, rig.sessions.ofWorker(7, 'w'), rig.router.serving(kept)], [0, [], []]);
});
