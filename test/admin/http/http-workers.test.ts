import { HttpWorkers } from '../../../src/admin/http/http-workers.js';
import { ErrorCode } from '../../../src/base/errors.js';
import t from '../../support/tap.js';

t.test('a login replaces the earlier one of its token, even if that has a time in the future', async (t) => {
  const done = async () => {};
  const workers = new HttpWorkers(() => ({ start: done, passOn: done }) as never);
  t.teardown(() => workers.close());
  const profile = { app: 'shop', name: 'w', processors: ['p'], slots: 1, placement: { tags: [], zone: '', weight: 1 } };
  const login = (number: number) => `w-0123456789abcdef~${10 ** 14 + number}`;
  const resume = (token: string, id: string) => workers.open(token, { ...profile, resumes: { id, running: [] } });
  t.equal((await resume('own', login(0))).id, login(1));
  await resume('other', login(5));
  await t.resolves(workers.use(login(1), 'own', done));
  const pending = t.rejects(
    workers.use(login(1), 'own', () => new Promise(() => {})),
    { message: /./, status: 410 },
  );
  await resume('own', login(1));
  await pending;
  await t.rejects(resume('own', 'w-0123456789abcdef'), { code: ErrorCode.INVALID });
});
