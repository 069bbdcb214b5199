import { LowMemory } from '../../../../src/roles/scheduler/core/owner/leases/low-memory.js';
import t from '../../../support/tap.js';
import { encode, Harness, Outcome } from './harness.js';

t.test('no worker stays reserved for a suspect that low memory holds', async (t) => {
  const h = new Harness();
  h.acquire();
  h.client(encode.submit({}));
  for (const crashing of ['first', 'second']) {
    h.worker(crashing);
    h.pass(11_000);
  }
  h.take('dispatch');
  const run = h.client(encode.submit({ processor: 'q' }));
  h.worker('w', { processors: ['q'] });
  const { token } = h.dispatch();
  const session = h.worker('w', { processors: ['p', 'q'] }, [token]);
  h.pass(2_000, [session]);

  const real = Object.getOwnPropertyDescriptors(LowMemory.prototype);
  t.teardown(() => void Object.defineProperties(LowMemory.prototype, real));
  Object.defineProperty(LowMemory.prototype, 'isEmpty', { get: () => false });
  LowMemory.prototype.covers = ({ processor }) => processor === 'p';
  const other = h.client(encode.submit({ processor: 'q' }));
  h.report(session, { run, token, outcome: Outcome.OUTCOME_SUCCEEDED });
  t.equal(h.dispatch().run, other);
});
