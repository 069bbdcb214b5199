import t from '../../../../../support/tap.js';
import { encode } from '../../harness.js';
import { Fleet, works } from '../dispatch/fleet.js';

const policy = { strategy: 'round-robin' };

/** Fires the jobs in turn, and returns each job's workers as a string. */
function turns(weights: Record<string, number>, jobs: number, fires: number): string[] {
  const fleet = new Fleet();
  for (const [id, weight] of Object.entries(weights)) fleet.add(id, works(1), 4, { weight });
  const seen = Array.from({ length: jobs }, () => '');
  for (let job = 0; job < jobs; job++) fleet.h.client(encode.put({ name: `j${job}`, cron: '', policy }));
  for (let i = 0; i < jobs * fires; i++) {
    fleet.h.client(encode.run({ name: `j${i % jobs}` }));
    fleet.pass(5);
    seen[i % jobs] += fleet.starts.at(-1)!.worker;
  }
  return seen;
}

t.test('each job takes its own turns, and begins at another worker', async (t) => {
  t.same(turns({ a: 100, b: 100, c: 100 }, 3, 6).sort(), ['abcabc', 'bcabca', 'cabcab']);
});

t.test('a job gives each worker as many turns as its weight, evenly spread', async (t) => {
  for (const seen of turns({ a: 4, b: 2, c: 3 }, 3, 18)) t.ok('abcacabca'.repeat(3).includes(seen), seen);
  t.match(turns({ a: 10_000, b: 5_000 }, 1, 300)[0], /^b?(a{1,3}b){98,101}a*$/);
});

t.test('runs without a job keep their turns through a long pause', async (t) => {
  const fleet = new Fleet();
  for (const id of 'abc') fleet.add(id, works(1));
  for (let i = 0; i < 6; i++) {
    fleet.submit(1, () => ({ policy }));
    fleet.pass(100_000);
  }
  t.ok('abcabcabc'.includes(fleet.starts.map(({ worker }) => worker).join('')));
});

t.test('a summary uses up no turn of the parts', async (t) => {
  const fleet = new Fleet();
  for (const id of 'ab') fleet.add(id, works(1));
  fleet.h.client(encode.put({ name: 'j', cron: '', policy: { ...policy, parts: 3, summary: 'p' } }));
  for (let i = 0; i < 4; i++) {
    fleet.h.client(encode.run({ name: 'j' }));
    fleet.pass(50);
  }
  const summaries = fleet.starts.filter((_, i) => i % 4 === 3).map(({ worker }) => worker);
  t.match(summaries.join(''), /^(abab|baba)$/);
});
