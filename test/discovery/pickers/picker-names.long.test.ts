import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { Balancer } from '../../../src/discovery/balancer.js';
import type { Candidate, Picker } from '../../../src/discovery/picker.js';
import {
  type PickerDeps,
  pickerNamed,
  pickerNames,
  registerPicker,
} from '../../../src/discovery/pickers/picker-names.js';
import { SeededRandom } from '../../../src/runtime/seeded-random.js';
import { ManualClock } from '../../support/manual-clock.js';
import t from '../../support/tap.js';

const deps = (): PickerDeps => ({ random: new SeededRandom(1), clock: new ManualClock() });

t.test('the error for an unknown name lists the known ones', (t) => {
  t.throws(() => pickerNamed('p3c', deps()), {
    codeName: 'INVALID',
    message:
      'there is no picker "p3c"; available: broadcast, consistent-hash, failover, least-active, least-dispatched, p2c, ' +
      'random, round-robin, specified, zone-first. Add your own with registerPicker',
  });
  t.throws(() => pickerNamed('__proto__', deps()), /no picker/);
  t.throws(() => pickerNamed('', deps()), /no picker/);
  t.end();
});

t.test('a program can register its own picker', (t) => {
  const first: Picker = { pick: (_, list) => list[0] };
  registerPicker('always-first', () => first);
  t.equal(pickerNamed('always-first', deps()), first);
  t.ok(pickerNames().includes('always-first'));
  t.throws(() => registerPicker('always-first', () => first), {
    message: /a different name/,
    codeName: 'ALREADY_EXISTS',
  });
  t.throws(() => registerPicker('p2c', () => first), { message: /a different name/, codeName: 'ALREADY_EXISTS' });
  for (const name of ['', 'First', 'a b', '1st', 'x'.repeat(65)]) {
    t.throws(() => registerPicker(name, () => first), { message: /picker/, codeName: 'INVALID' });
  }
  t.end();
});

t.test('pickers free the memory of candidates that left', (t) => {
  setFlagsFromString('--expose-gc');
  const gc = runInNewContext('gc') as () => void;
  const used = (): number => {
    gc();
    return process.memoryUsage().heapUsed;
  };
  for (const name of pickerNames()) {
    const { random, clock } = deps();
    const picker = new Balancer(pickerNamed(name, { random, clock, callers: { zone: 'z1' } }), clock);
    let calls = 0;
    const round = (): void => {
      // Long ids, so that a leak shows in the heap size.
      const list: Candidate[] = Array.from({ length: 200 }, (_, i) => ({
        id: Buffer.alloc(2_000, `${calls}-${i}.`).toString('latin1'),
        weight: 1,
        isSuspect: false,
        zone: `z${i % 3}`,
      }));
      for (let i = 0; i < 400; i++, calls++) {
        const picked = picker.pick(i % 2 === 0 ? list[i >> 1]!.id : undefined, list);
        if (picked !== undefined && i % 3 > 0) picker.done(picked.id, { latencyMs: 1, isOk: i % 4 === 0 });
      }
    };
    round();
    const before = used();
    for (let i = 0; i < 20; i++) round();
    const grown = used() - before;
    // All ids of 20 rounds together take 8 MB.
    t.ok(grown < 2_000_000, `${name}: ${grown} bytes more`);
  }
  t.end();
});
