/** A person works through two servers of one cluster. The tests of three brokers and of Kafka run this. */

import type { Answer } from '../support/http-server.js';
import { poll } from '../support/poll.js';
import type { Test } from '../support/tap.js';

/** `one` and `other` are admin ports on loopback. `admin` is a connection string with the right admin. */
export async function testTwoServers(t: Test, one: number, other: number, admin: string): Promise<void> {
  const askWith =
    (headers: Record<string, string>) => async (port: number, method: string, path: string, body?: object) => {
      const response = await fetch(`http://127.0.0.1:${port}/api/v1${path}`, {
        method,
        headers: { ...headers, ...(body && { 'content-type': 'application/json' }) },
        ...(body && { body: JSON.stringify(body) }),
      });
      const cookie = response.headers.get('set-cookie')?.split(';')[0] ?? '';
      return { status: response.status, cookie, body: JSON.parse((await response.text()) || '{}') as Answer['body'] };
    };
  const asAdmin = askWith({ authorization: `Bearer ${/\/\/(.*)@/.exec(admin)![1]}` });
  const issued = await asAdmin(other, 'POST', '/sign-in/links', { name: 'ann', rights: ['manage:team'] });
  const link = { link: /[\w-]{32}$/.exec(issued.body.fragment)![0] };
  const began = await askWith({})(one, 'POST', '/session', link);
  t.match(began, { status: 201, body: { name: 'ann' } }, "one server's link signs in at the other");
  const ask = askWith({ cookie: began.cookie });
  t.match(await ask(other, 'GET', '/session'), { status: 200, body: { name: 'ann' } });
  t.match(await askWith({})(other, 'POST', '/session', link), { body: { error: { message: /already used/ } } });

  const job = { processor: 'nobody', description: 'Monthly Invoices' };
  t.match(await ask(one, 'PUT', '/apps/team/jobs/bill', job), { status: 200 });
  t.match((await ask(other, 'GET', '/audit?app=team&kind=job')).body, {
    entries: [{ who: 'ann', action: 'job.create' }],
  });
  t.match((await ask(other, 'GET', '/jobs?text=invoice')).body, { jobs: [{ app: 'team', name: 'bill' }] });

  t.match(await ask(other, 'DELETE', '/session'), { status: 204 });
  t.match(await ask(other, 'GET', '/session'), { status: 401 });
  t.strictSame((await asAdmin(one, 'GET', '/sessions')).body, { sessions: [] });

  const late = { processor: 'nobody', startWithinMs: 1 };
  t.match(await asAdmin(one, 'POST', '/apps/team/runs', late), { body: { id: String } });
  for (const server of [one, other]) {
    const chart = async () => (await asAdmin(server, 'GET', '/chart?app=team&periodMs=3600000')).body;
    await poll(async () => (await chart()).points.some(({ failed }: { failed: number }) => failed === 1));
    t.match(await chart(), { historyOff: false, backlogProblem: null }, 'the chart has the run that expired');
  }
  await poll(async () => (await ask(one, 'GET', '/session')).status !== 200);
  t.match((await ask(one, 'GET', '/session')).body, { error: { message: /session of "ann" was ended/ } });
}
