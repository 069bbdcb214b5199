import { unfinishedFrameMs } from '../../../src/base/limits.js';
import { FrameCodec } from '../../../src/net/transport/frame-codec.js';
import { Kind } from '../../../src/net/wire/frame.js';
import { GatherBudget } from '../../../src/net/wire/gather-budget.js';
import { produce } from '../../../src/net/wire/methods.js';
import { EmbeddedChannel } from '../../support/embedded-channel.js';
import { ManualClock } from '../../support/manual-clock.js';
import { frameBytes } from '../../support/raw-peer.js';
import t from '../../support/tap.js';

const bytes = frameBytes({ kind: Kind.REQ, method: produce.id, payload: [Buffer.alloc(50_000)] });
const tickMs = 500;

class Side {
  readonly embedded: EmbeddedChannel;
  #nowMs = 1_000_000;

  constructor(budget?: GatherBudget) {
    const codec = new FrameCodec(budget);
    this.embedded = new EmbeddedChannel(new ManualClock(), [codec]);
    codec.open();
    codec.takesTurns = true;
  }

  /** Ticks until `ms` have passed. Returns true if the connection was reset by then. */
  pass(ms: number, wasPaused = false): boolean {
    for (const endMs = this.#nowMs + ms; this.#nowMs < endMs;) {
      this.#nowMs += tickMs;
      this.embedded.channel.tick(this.#nowMs, wasPaused);
    }
    return this.embedded.wasReset;
  }
}

t.test('a frame that is not complete in time ends the connection, even if bytes keep arriving', (t) => {
  const budget = new GatherBudget(1_000_000);
  const side = new Side(budget);
  side.embedded.feed(bytes.subarray(0, 20_000));
  side.pass(tickMs);
  for (let i = 0; i < 6; i++) {
    t.notOk(side.pass(9_000), `byte ${i}`);
    side.embedded.feed(bytes.subarray(20_000 + i, 20_001 + i));
  }
  t.notOk(side.pass(unfinishedFrameMs - 54_000 - tickMs));
  t.ok(side.pass(tickMs));
  t.match(side.embedded.channel.closeReason, /not complete 60000 ms after its first byte/);
  t.ok(budget.bytes > 0);
  side.embedded.closed();
  t.equal(budget.bytes, 0, 'a closed connection returns its bytes to the budget');
  t.end();
});

t.test('each frame has its own time limit, and the time between frames does not count', (t) => {
  const side = new Side(new GatherBudget(1_000_000));
  side.embedded.feed(bytes.subarray(0, 100));
  for (let i = 0; i < 4; i++) {
    t.notOk(side.pass(unfinishedFrameMs - tickMs));
    side.embedded.feed(bytes.subarray(100));
    side.embedded.feed(bytes.subarray(0, 100));
  }
  side.embedded.feed(bytes.subarray(100));
  t.notOk(side.pass(3 * unfinishedFrameMs));
  t.end();
});

t.test('time in which this process did not read does not count', (t) => {
  const side = new Side(new GatherBudget(1_000_000));
  side.embedded.feed(bytes.subarray(0, 100));
  t.notOk(side.pass(unfinishedFrameMs - tickMs));
  t.notOk(side.pass(2 * unfinishedFrameMs, true), 'our own process was paused');
  side.embedded.channel.stopReading();
  t.notOk(side.pass(2 * unfinishedFrameMs));
  side.embedded.channel.resumeReading();
  t.notOk(side.pass(tickMs));
  t.ok(side.pass(2 * tickMs), 'the time before the pause still counts');
  t.end();
});

t.test('a client has no time limit for unfinished frames, only the heartbeat', (t) => {
  const side = new Side();
  side.embedded.feed(bytes.subarray(0, 100));
  t.notOk(side.pass(3 * unfinishedFrameMs));
  t.end();
});

t.test('the connection that would exceed the budget is closed, the others stay open', (t) => {
  const budget = new GatherBudget(70_000);
  const first = new Side(budget);
  const second = new Side(budget);
  first.embedded.feed(bytes.subarray(0, 40_000));
  second.embedded.feed(bytes.subarray(0, 40_000));
  t.ok(second.embedded.wasReset);
  t.match(second.embedded.channel.closeReason, /70000 bytes \(gatheredBytesMax\)/);
  second.embedded.closed();
  t.notOk(first.embedded.wasReset);
  first.embedded.feed(bytes.subarray(40_000));
  t.equal(budget.bytes, 0);
  t.end();
});

t.test('on a small server, large frames take turns, and a stalled one is cut only if others wait', async (t) => {
  const budget = GatherBudget.of({ memoryLimitBytes: 256 * 2 ** 20 });
  const large = frameBytes({ kind: Kind.REQ, method: produce.id, payload: [Buffer.alloc(15 * 2 ** 20)] });
  const begin = (frame: Uint8Array): Side => {
    const side = new Side(budget);
    side.embedded.feed(frame.subarray(0, 20_000));
    return side;
  };
  const stalled = begin(large);
  t.notOk(stalled.pass(5_000));
  const others = [begin(large), begin(large), begin(bytes)];
  const reading = (): boolean[] => others.map(({ embedded }) => embedded.channel.isReading);
  t.same(reading(), [false, false, true]);
  t.notOk(others[0]!.pass(2 * unfinishedFrameMs), 'the wait does not count against the peer');
  t.ok(stalled.pass(tickMs));
  stalled.embedded.closed();
  t.same(reading(), [true, false, true]);
  others[0]!.embedded.feed(large.subarray(20_000));
  t.same(reading(), [true, true, true]);
  t.notOk(others[0]!.embedded.wasReset);
});
