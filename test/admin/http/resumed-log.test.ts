import { ResumedLog } from '../../../src/admin/http/resumed-log.js';
import { ManualClock } from '../../support/manual-clock.js';
import t from '../../support/tap.js';

function resumed() {
  const clock = new ManualClock();
  const written: string[] = [];
  const note = (...args: unknown[]) => written.push(args.join(' '));
  const log = new ResumedLog(clock, { log: note, progress: note } as never, true);
  return { clock, written, log, write: (text: string, progress?: number) => log.write({ text, progress }) };
}

t.test('the lines of a resumed execution wait for a second, and only the last progress is written', async (t) => {
  const { clock, written, log, write } = resumed();
  write('repeated');
  await clock.advance(500);
  log.drop();
  write('a', 0);
  await clock.advance(999);
  write('b', 0.5);
  write('c');
  t.same(written, []);
  await clock.advance(1);
  log.drop();
  write('d', 0);
  t.same(written, ['0.5 b', 'c', '0 d']);
});

t.test('at most 64 KiB of lines wait', async (t) => {
  const { written, log, write } = resumed();
  write('repeated');
  log.drop();
  write('x'.repeat(65_535));
  t.equal(written.length, 0);
  write('');
  t.equal(written.length, 2);
});
