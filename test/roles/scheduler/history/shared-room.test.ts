import { SharedRoom } from '../../../../src/roles/scheduler/history/shared-room.js';
import t from '../../../support/tap.js';

t.test('an app that floods is refused while others still have room, and gets its room back', async (t) => {
  const room = new SharedRoom(1_000);
  let fail = (_: Error): void => {};
  const stuck = new Promise((_, reject) => (fail = reject));
  const writes: Promise<unknown>[] = [];
  const flood = (appId: number): number => {
    let bytes = 0;
    for (; room.admits(appId, 10); bytes += 10) writes.push(room.during(appId, 10, stuck));
    return bytes;
  };
  t.same([flood(1), flood(2), flood(1)], [750, 180, 0]);
  t.same([room.admits(3, 70), room.admits(3, 71)], [true, false]);
  fail(new Error('the disk is full'));
  await Promise.allSettled(writes);
  t.equal(flood(2), 750);
  await Promise.allSettled(writes);
});
