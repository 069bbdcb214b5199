import t from '../../support/tap.js';
import { bundled } from './bundled.js';

const { awaitedSignals } = await bundled<{ awaitedSignals(steps: object[]): object[] }>('awaited-signals.ts');

t.test('the dialog offers the signals of the open waits, not the names of the waits', async (t) => {
  const steps = [
    { name: 'approval', state: 'succeeded', about: 'a' },
    { name: 'approval #2', state: 'waiting', about: 'b' },
    { name: 'room #7', state: 'waiting' },
    { name: 'taskd.signals #1', state: 'waiting', signals: ['yes', 'no'] },
  ].map((step) => ({ kind: 'waitFor', ...step }));
  t.same(awaitedSignals(steps), [
    { name: 'approval', about: 'b' },
    { name: 'room #7' },
    { name: 'yes' },
    { name: 'no' },
  ]);
});
