import { Room, type RoomReading } from '../../../../src/roles/scheduler/assignment/room.js';
import t from '../../../support/tap.js';

/** `after` lets seconds pass in which the event loop is busy for `share` of the time. It returns `isEnough`. */
function rig() {
  const room = new Room();
  let [nowMs, busyMs] = [0, 0];
  return function after(seconds: number, share: number, more: Partial<RoomReading> = {}): boolean {
    for (let i = 0; i < seconds; i++) {
      nowMs += 1_000;
      busyMs += 1_000 * share;
      room.check({ nowMs, busyMs, isLoading: false, isMemoryFilling: false, ...more });
    }
    return room.isEnough;
  };
}

t.test('there is no room while the shards load, and loading does not count as load', async (t) => {
  const after = rig();
  t.equal(after(100, 1, { isLoading: true }), false);
  t.equal(after(1, 0), true);
});

t.test('only a lasting load takes the room, and only lasting quiet gives it back', async (t) => {
  const after = rig();
  t.equal(after(20, 1), true);
  t.equal(after(10, 0.5), true);
  t.equal(after(20, 1), true);
  t.equal(after(20, 1), false);
  t.equal(after(2_000, 0.5), false, 'it is less busy only because it has fewer shards');
  t.equal(after(500, 0.1), false);
  t.equal(after(110, 0.1), true);
});

t.test('memory that is filling takes the room at once', async (t) => {
  const after = rig();
  t.equal(after(1, 0), true);
  t.equal(after(1, 0, { isMemoryFilling: true }), false);
  t.equal(after(2_000, 0, { isMemoryFilling: true }), false);
  t.equal(after(500, 0), false);
  t.equal(after(110, 0), true);
});
