import { Bit } from '../../../../../../src/model/setting-origins.js';
import type { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import t from '../../../../../support/tap.js';
import { encode, RunState } from '../../harness.js';
import { type Declaration, DeclaredShard } from './declared-shard.js';

const minuteMs = 60_000;
const ordered: Declaration = { computed: ['key', 'labels'], policy: { ordered: true } };
const oneByOne = (runs: number[]): number[][] => runs.map((run) => [run]);

/** The ordered task `p` has no worker, and `q` has one. */
class Shop {
  shard = DeclaredShard.owned();
  #worker: number;

  constructor(...away: Declaration[]) {
    this.shard.stop(this.shard.start([ordered, ...away]));
    this.#worker = this.shard.start({ name: 'q' });
  }

  byName(fields: taskd.IRunSubmit = {}): number {
    return this.shard.submit('acme', fields);
  }

  later(key = 'acme'): number {
    return this.shard.submit('', { processor: 'q', policy: { key, ordered: true } });
  }

  pass(minutes: number): void {
    this.shard.pass(minutes * minuteMs, [this.#worker]);
  }

  takeOver(): void {
    this.shard = this.shard.successor();
    this.#worker = this.shard.start({ name: 'q' });
  }

  isDead(...runs: number[]): boolean[] {
    return runs.map((run) => this.shard.state(run) === RunState.DEAD);
  }
}

t.test('later ordered runs wait for the worker of an earlier run, and the others pass them', (t) => {
  const shop = new Shop();
  const { shard } = shop;
  const before = shop.later('other');
  const runs = [shop.byName(), shop.later()];
  const unordered = shard.submit('', { processor: 'q' });
  t.same(shard.rounds(), [[before, unordered]]);
  shop.pass(4.9);
  t.same(shard.core.views.run(runs[1]!)?.waitReason, { code: 'earlierKey', processor: 'p' });
  shard.start(ordered);
  shard.answer();
  t.same(shard.rounds(), oneByOne(runs));
  t.end();
});

t.test('after 5 minutes, only a run that holds another back becomes a dead letter, also a delayed one', (t) => {
  const shop = new Shop();
  const { shard } = shop;
  const [first, delayed] = [shop.byName(), shop.byName({ delayMs: 60 * minuteMs })];
  shop.pass(6);
  const [waiter, last] = [shop.later(), shop.byName()];
  shop.pass(4.9);
  t.same([shop.isDead(first, delayed), shard.rounds()], [[false, false], []]);
  shop.pass(0.2);
  t.same([shop.isDead(first, delayed, last), shard.rounds()], [[true, true, false], [[waiter]]]);
  const next = shop.later();
  shop.pass(4.9);
  t.same(shop.isDead(last), [false], 'a new waiter has its own time');
  const replay = shard.client(encode.replay(first));
  shard.start(ordered);
  shard.answer();
  t.same(shard.rounds(), oneByOne([last, next, replay]));
  t.end();
});

t.test('a backlog of several tasks takes 5 minutes in all', (t) => {
  const shop = new Shop({ ...ordered, name: 'r' });
  const unattended = Array.from({ length: 5_000 }, () => shop.byName());
  const waiters = Array.from({ length: 20 }, (_, i) => {
    unattended.push(shop.byName({ processor: i % 2 ? 'p' : 'r' }));
    return shop.later(i === 0 ? 'other' : 'acme');
  });
  shop.pass(5.1);
  t.same(shop.shard.rounds().flat(), waiters);
  t.notOk(shop.isDead(...unattended).includes(false));
  t.end();
});

t.test('the time begins again under a new owner', (t) => {
  const shop = new Shop();
  const [first, waiter] = [shop.byName(), shop.later()];
  shop.pass(4);
  shop.takeOver();
  shop.pass(4.9);
  t.same([shop.isDead(first), shop.shard.rounds()], [[false], []]);
  shop.pass(0.2);
  t.same([shop.isDead(first), shop.shard.rounds()], [[true], [[waiter]]]);
  t.end();
});

t.test('a waiter that is cancelled or paused makes no dead letter', (t) => {
  const shop = new Shop();
  const [first, cancelled] = [shop.byName(), shop.later()];
  shop.pass(1);
  shop.shard.client(encode.cancel(cancelled));
  shop.pass(5);
  shop.later();
  shop.shard.client(encode.pauseApp({}));
  shop.pass(6);
  t.same(shop.isDead(first), [false]);
  t.end();
});

t.test('a run that has its key, or will not be ordered, holds nobody back', (t) => {
  const shop = new Shop();
  shop.byName({ policy: { key: 'own' } });
  shop.byName({ retry: { explicit: Bit.ordered } });
  const later = shop.later();
  t.same(shop.shard.rounds(), [[later]]);
  shop.shard.start(ordered);
  t.equal(shop.shard.answer(), 2, 'both get their labels');
  t.end();
});
