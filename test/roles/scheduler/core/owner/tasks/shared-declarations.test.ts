import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { offeredSet } from '../../../../../../src/roles/scheduler/core/owner/sessions/offered-set.js';
import t from '../../../../../support/tap.js';
import { DeclaredShard } from './declared-shard.js';

const job = (text: string) => ({ name: 'p', processor: 'p', everyMs: 60_000, arguments: Buffer.from(text) });

t.test('workers share equal declarations, also those that are not current or have arguments', async (t) => {
  const h = DeclaredShard.owned();
  const release = (priority: number) => [{ priority, job: job('1') }, { name: 'q' }];
  const ids = [1, 2, 2, 1].map((priority) => h.start(release(priority)));
  const [old, first, second, late] = ids.map((id) => h.core.slots.worker(id)!.tasks!);
  t.equal(first, second);
  t.equal(late, old);
  t.equal(first!.get('q'), old!.get('q'));
  t.not(first!.get('p')!.hash, old!.get('p')!.hash);
});

t.test('a worker keeps its own encrypted arguments', async (t) => {
  const h = DeclaredShard.owned();
  const [, id] = ['"old key"', '"new key"'].map((text) =>
    h.start({ job: job(text), argumentsDigest: Buffer.from('same') }),
  );
  t.equal(String(Buffer.from(h.core.slots.worker(id!)!.tasks!.get('p')!.declaration.job!.arguments!)), '"new key"');
});

t.test('workers share an equal job set, and each stays its author', async (t) => {
  const h = DeclaredShard.owned();
  const bytes = taskd.AttachRequest.encode({ jobSet: { name: 'set', jobs: [job('1')] } }).finish();
  const ids = ['ann', 'bob'].map((name) =>
    h.worker(name, { jobSet: offeredSet(taskd.AttachRequest.decode(bytes), { name }) }),
  );
  const [ann, bob] = ids.map((id) => h.core.slots.worker(id)!.jobSet!);
  t.equal(bob!.declaration, ann!.declaration);
  t.equal(bob!.author!.name, 'bob');
});
