import { HttpPools, RequestMemory } from '../../../src/admin/http/request-memory.js';
import { ManualClock } from '../../support/manual-clock.js';
import t from '../../support/tap.js';

const bytes = 15e6;

async function occupied() {
  const [pools, clock] = [new HttpPools({ memoryLimitBytes: 256 * 2 ** 20 }), new ManualClock()];
  const request = (signal = new AbortController().signal) => new RequestMemory(pools, clock, { signal });
  const holder = request();
  await holder.reserve('largeBodies', bytes);
  return { pools, clock, request, holder };
}

t.test('a request waits for as long as it takes, and a full queue refuses all but those of workers', async (t) => {
  const { pools, clock, request, holder } = await occupied();
  const refusal = { status: 429, message: /20971520 bytes .* --memory-max/ };
  const waiting = Array.from({ length: 64 }, async () =>
    (await request().reserve('largeBodies', bytes, bytes)).release(),
  );
  await t.rejects(request().reserve('largeBodies', bytes, bytes), refusal);
  const report = Object.assign(request(), { isUrgent: true }).reserve('largeBodies', bytes, bytes);
  await clock.advance(60_000);
  holder.release();
  (await report).release();
  await Promise.all(waiting);
  t.equal(pools.waitingBytes, 0);
});

t.test('a slow caller is cut off only while another request waits', async (t) => {
  const { pools, clock, request, holder } = await occupied();
  const socket = { bytesRead: 0, bytesWritten: 0, destroyed: false, destroy: () => (socket.destroyed = true) };
  const isCutAfter = async (seconds: number, bytesPerSecond: number): Promise<boolean> => {
    for (let i = 0; i < 2 * seconds; i++) {
      socket.bytesRead += bytesPerSecond / 2;
      await clock.advance(500);
    }
    return socket.destroyed;
  };
  holder.watch(socket as never, pools.largeBodies);
  t.notOk(await isCutAfter(5, 0));
  const gone = new AbortController();
  const waiting = request(gone.signal).reserve('largeBodies', bytes);
  t.notOk(await isCutAfter(4, 500_000));
  t.ok(await isCutAfter(3, 1_000));
  gone.abort();
  await t.rejects(waiting);
  t.notOk(pools.largeBodies.hasWaiters);
});
