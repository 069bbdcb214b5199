import { ReadBarrier } from '../../../../src/roles/scheduler/queries/read-barrier.js';
import { ManualClock } from '../../../support/manual-clock.js';
import t from '../../../support/tap.js';

function rig() {
  const clock = new ManualClock();
  const log = { offset: 0, isAtEnd: false, isBusy: false, checks: 0 };
  const barrier = new ReadBarrier(clock, {
    nextOffset: () => log.offset,
    isAtEnd: () => log.isAtEnd,
    isBusy: () => log.isBusy,
    check: () => log.checks++,
  });
  const answers: boolean[] = [];
  return { clock, log, barrier, answers, read: () => barrier.pass((isChecked) => answers.push(isChecked)) };
}

t.test('a log that is known to be read to its end needs no check', async (t) => {
  const { log, answers, read } = rig();
  log.isAtEnd = true;
  read();
  t.same([answers, log.checks], [[true], 0]);
});

t.test('only a check that began after a read counts, and reads share it', async (t) => {
  const { clock, barrier, answers, read } = rig();
  read();
  const beganMs = clock.monotonicMs();
  await clock.advance(1);
  read();
  read();
  barrier.checked(beganMs);
  t.same(answers, [true]);
  barrier.checked(clock.monotonicMs());
  t.same([answers, clock.timersPending], [[true, true, true], 0]);
});

t.test('a read waits while the log is being read or replay is busy, and fails when nothing happens', async (t) => {
  const { clock, log, barrier, answers, read } = rig();
  read();
  while (log.offset++ < 5) await clock.advance(1_000);
  log.isBusy = true;
  await clock.advance(5_000);
  t.same(answers, []);
  log.isBusy = false;
  await clock.advance(1_000);
  t.same([answers, clock.timersPending], [[false], 0]);
  read();
  t.same(answers, [false, false], 'the next one fails at once');
  barrier.checked(0);
  read();
  t.equal(answers.length, 2, 'until the log answers again');
});
