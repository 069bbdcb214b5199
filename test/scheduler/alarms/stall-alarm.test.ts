import t from 'tap';
import type { Runtime } from '../../../src/runtime/runtime.js';
import type { AlarmMessage, AlarmOutlet } from '../../../src/scheduler/alarms/alarm-rules.js';
import { StallAlarm } from '../../../src/scheduler/alarms/stall-alarm.js';
import { ManualClock } from '../../support/manual-clock.js';

const checkMs = 5_000;

/** A started alarm for one shard, and its outlet. */
class Watched implements AlarmOutlet {
  readonly settings = { receivers: ['chat', 'mail'], rules: [] };
  readonly shard = { isCurrent: true, isDamaged: false, isWriting: false, core: { nextOffset: 10 } };
  readonly clock = new ManualClock();
  readonly alarm = new StallAlarm({ clock: this.clock } as unknown as Runtime, this, [this.shard]);
  /** Messages to this receiver fail. */
  failing = '';
  readonly #sent: string[] = [];

  constructor() {
    this.alarm.start(checkMs);
  }

  async send(receiver: string, { kind, isOver }: AlarmMessage): Promise<void> {
    if (receiver === this.failing) throw new Error('it is down');
    this.#sent.push(`${receiver}: ${kind}${isOver ? ', over' : ''}`);
  }

  /** Lets `count` checks happen. Returns the messages that they have delivered. */
  async checks(count: number): Promise<string[]> {
    await this.clock.advance(count * checkMs);
    return this.#sent.splice(0);
  }
}

t.test('a stall is reported after 6 checks without progress, and its end at the next check', async (t) => {
  for (const stall of [{ isWriting: true }, { isCurrent: false }]) {
    const h = new Watched();
    await h.checks(1);
    Object.assign(h.shard, stall);
    t.strictSame(await h.checks(5), []);
    t.strictSame(await h.checks(1), ['chat: stalled', 'mail: stalled']);
    t.strictSame(await h.checks(10), [], 'it is reported once');
    Object.assign(h.shard, { isWriting: false, isCurrent: true });
    t.strictSame(await h.checks(1), ['chat: stalled, over', 'mail: stalled, over']);
    t.strictSame(await h.checks(10), []);
    h.alarm.stop();
    t.equal(h.clock.timersPending, 0);
  }
});

t.test('a message that fails is sent again, only to the receiver that has missed it', async (t) => {
  const h = new Watched();
  h.shard.isWriting = true;
  h.failing = 'mail';
  t.strictSame(await h.checks(10), ['chat: stalled']);
  h.failing = '';
  t.strictSame(await h.checks(1), ['mail: stalled']);
  t.strictSame(await h.checks(10), []);
});

t.test('a shard that is idle, damaged or not read yet causes no message', async (t) => {
  for (const state of [{}, { isDamaged: true, isWriting: true }, { isCurrent: false }]) {
    const h = new Watched();
    Object.assign(h.shard, state);
    t.strictSame(await h.checks(20), [], JSON.stringify(state));
  }
});

t.test('a shard that writes slowly causes no message', async (t) => {
  const h = new Watched();
  h.shard.isWriting = true;
  for (let i = 0; i < 3; i++) {
    t.strictSame(await h.checks(6), []);
    h.shard.core.nextOffset++;
  }
});
