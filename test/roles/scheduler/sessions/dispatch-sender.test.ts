import type { DispatchEffect } from '../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { DispatchSender } from '../../../../src/roles/scheduler/sessions/dispatch-sender.js';
import { ManualClock } from '../../../support/manual-clock.js';
import t from '../../../support/tap.js';

/** Dispatches runs 1 to 4. Run 1 needs a log read of `readMs`. Meanwhile, run 3 ends and run 4 is cancelled. */
async function sentAfter(readMs: number): Promise<string> {
  const clock = new ManualClock();
  const sent: string[] = [];
  const session = {
    dispatch: ({ run }: DispatchEffect) => sent.push(String(run)),
    cancel: (token: number) => sent.push(`cancel ${token}`),
    awaited: (token: number) => sent.push(`awaited ${token}`),
    flush() {},
  };
  const driver = {
    sessions: { find: () => session },
    records: { at: () => new Promise((resolve) => clock.timer(readMs, () => resolve({}))) },
    core: { leaseOf: (run: number) => ({ 3: 'ended', 4: 'cancelling' })[run] ?? 'running' },
  };
  const sender = new DispatchSender(
    { clock } as never,
    driver as never,
    { withResults: async (links) => links },
    () => {},
  );
  for (const run of [1, 2, 3, 4]) {
    const effect = { run, token: run, arguments: run === 1 ? undefined : new Uint8Array() };
    sender.dispatch(session as never, effect as DispatchEffect);
  }
  sender.awaited(session as never, 2);
  await clock.advance(5_000);
  return sent.join(', ');
}

t.test('the dispatches of one log read leave in one frame', async (t) => {
  const clock = new ManualClock();
  let frame: number[] = [];
  const frames: number[][] = [];
  const session = {
    dispatch: ({ run }: DispatchEffect) => frame.push(run),
    flush() {
      if (frame.length > 0) frames.push(frame);
      frame = [];
    },
  };
  const driver = {
    sessions: { find: () => session },
    records: { at: async () => ({}) },
    core: { leaseOf: () => 'running' },
  };
  const jobs = { withResults: async () => null };
  const sender = new DispatchSender({ clock } as never, driver as never, jobs, () => {});
  for (const run of [1, 2, 3]) sender.dispatch(session as never, { run, token: run } as DispatchEffect);
  await clock.settle();
  t.same(frames, [[1, 2, 3]]);
});

t.test('dispatches keep their order, unless a log read is slow', async (t) => {
  t.equal(await sentAfter(100), '1, 2, 4, cancel 4, awaited 2');
  t.equal(await sentAfter(2_000), '2, 4, cancel 4, awaited 2, 1');
});
