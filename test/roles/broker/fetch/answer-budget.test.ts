import type { Peer } from '../../../../src/net/rpc/service.js';
import { AnswerBudget } from '../../../../src/roles/broker/fetch/answer-budget.js';
import fc from '../../../support/seeded-check.js';
import t from '../../../support/tap.js';

class FakePeer {
  queuedBytes = 0;
  close: () => void = () => {};
  onClose(callback: () => void): void {
    this.close = callback;
  }
}

const asPeer = (peer: FakePeer): Peer => peer as unknown as Peer;

t.test("a peer can't begin a read while too many of its bytes are unread", async (t) => {
  const owned = new AnswerBudget(1_000, 100);
  const peer = new FakePeer();
  t.ok(owned.begin(asPeer(peer), 90));
  t.ok(owned.begin(asPeer(peer), 90), 'a peer below its limit may begin a read that exceeds it');
  t.notOk(owned.begin(asPeer(peer), 1));
  owned.end(asPeer(peer), 90, 0);
  owned.end(asPeer(peer), 90, 400);
  peer.queuedBytes = 400;
  t.equal(owned.bytes, 400);
  t.notOk(owned.begin(asPeer(peer), 1));
  peer.queuedBytes = 99;
  t.ok(owned.begin(asPeer(peer), 1));
  peer.close();
  owned.end(asPeer(peer), 1, 1);
  t.equal(owned.bytes, 0);
});

t.test('all peers together stay within the limit', async () => {
  const step = fc.record({ peer: fc.nat(4), bytes: fc.nat(300), left: fc.nat(400), does: fc.nat(9) });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
      const owned = new AnswerBudget(1_000, 200);
      const peers = Array.from({ length: 5 }, () => ({ at: new FakePeer(), reads: [] as number[] }));
      for (const { peer, bytes, left, does } of steps) {
        const one = peers[peer]!;
        if (does < 5) {
          if (owned.begin(asPeer(one.at), bytes)) one.reads.push(bytes);
        } else if (does < 9) {
          const reserved = one.reads.shift();
          if (reserved !== undefined) {
            const given = Math.min(bytes, reserved);
            owned.end(asPeer(one.at), reserved, given);
            one.at.queuedBytes += given;
          }
        } else {
          one.at.close();
          peers[peer] = { at: new FakePeer(), reads: [] };
        }
        one.at.queuedBytes = Math.max(0, one.at.queuedBytes - left);
        let now = 0;
        for (const { at, reads } of peers) now += at.queuedBytes + reads.reduce((sum, each) => sum + each, 0);
        if (owned.bytes > 1_000 || owned.bytes < now) return false;
      }
      return true;
    }),
  );
});

t.test('a peer that reads its answers can always borrow more; only unread bytes are limited', async (t) => {
  const lent = new AnswerBudget(100_000);
  const fast = new FakePeer();
  const chunk = new Uint8Array(40_000);
  for (let i = 0; i < 100; i++) t.equal(lent.lend(asPeer(fast), [chunk])?.[0], chunk, 'not copied');
  const slow = new FakePeer();
  lent.lend(asPeer(slow), [chunk, chunk]);
  slow.queuedBytes = 80_000;
  t.equal(lent.lend(asPeer(fast), [chunk]), undefined);
  slow.queuedBytes = 50_000;
  t.ok(lent.lend(asPeer(fast), [chunk]));
  fast.queuedBytes = 40_000;
  t.equal(lent.lend(asPeer(fast), [chunk]), undefined);
  slow.close();
  t.ok(lent.lend(asPeer(fast), [chunk]));
  fast.close();
  t.equal(lent.bytes, 0);
});

t.test('a short view is copied, because it would keep a whole slab in memory', async (t) => {
  const slab = Buffer.alloc(1_000_000, 7);
  const [chunk] = new AnswerBudget(1_000).lend(asPeer(new FakePeer()), [slab.subarray(10, 110)])!;
  t.ok(slab.subarray(10, 110).equals(chunk!));
  t.not(chunk!.buffer, slab.buffer);
});

t.test('the lent bytes never exceed the limit', async () => {
  const step = fc.record({
    peer: fc.nat(4),
    bytes: fc.integer({ min: 1, max: 300 }),
    left: fc.nat(400),
    closes: fc.nat(20),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
      const lent = new AnswerBudget(1_000);
      const peers = Array.from({ length: 5 }, () => new FakePeer());
      for (const { peer, bytes, left, closes } of steps) {
        const one = peers[peer]!;
        if (lent.lend(asPeer(one), [new Uint8Array(bytes)]) !== undefined) one.queuedBytes += bytes;
        one.queuedBytes = Math.max(0, one.queuedBytes - left);
        if (closes === 0) {
          one.close();
          peers[peer] = new FakePeer();
        }
        const waiting = peers.reduce((sum, each) => sum + each.queuedBytes, 0);
        if (waiting > 1_000 || lent.bytes > 1_000 || lent.bytes < waiting) return false;
      }
      return true;
    }),
  );
});
