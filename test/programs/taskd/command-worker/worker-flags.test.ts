import { parseWorkerFlags } from '../../../../src/programs/taskd/command-worker/worker-flags.js';
import t from '../../../support/tap.js';

t.test('repeated flags add up, and values are parsed', async (t) => {
  const line = '--app ops --server 127.0.0.1:1 --allow-exec /srv --env A=b=c --env B= --tags a,b --drain-timeout 2m';
  const { env, ...flags } = parseWorkerFlags(['--role=worker', ...line.split(' ')]);
  t.same(Object.fromEntries(env!), { A: 'b=c', B: '' });
  t.has(flags, { app: 'ops', allowExec: ['/srv'], tags: ['a', 'b'], drainTimeout: 120_000, slots: 64 });
});
