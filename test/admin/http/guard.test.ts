import { checkSite, tokenIn } from '../../../src/admin/http/guard.js';
import type { RequestSource } from '../../../src/admin/http/request-source.js';
import t from '../../support/tap.js';

t.test('a token comes from X-Taskd-Token, a bearer, or a user name without a password', async (t) => {
  const basic = (login: string) => ({ authorization: `Basic ${btoa(login)}` });
  t.equal(tokenIn({ 'x-taskd-token': 'own', authorization: 'Bearer other' }), 'own');
  t.equal(tokenIn({ 'x-taskd-token': '', authorization: 'bearer  other' }), 'other');
  t.equal(tokenIn(basic('eyJa.b-c_d:')), 'eyJa.b-c_d');
  for (const login of ['eyJa:password', 'ann:']) t.equal(tokenIn(basic(login)), undefined);
});

t.test("an origin must be the host or the public address, or have the browser's approval", async (t) => {
  const source = { isLocal: true, publicUrl: 'https://ops.example.org/taskd/' } as RequestSource;
  const check = (origin: string, site: string, hasTokens: boolean) => () => {
    const headers = { host: 'Inner', origin, 'sec-fetch-site': site, 'content-type': 'Application/JSON ; a=b' };
    checkSite('PUT', headers, source, hasTokens);
  };
  t.doesNotThrow(check('http://inner', '', true));
  t.doesNotThrow(check('https://ops.example.org', '', true));
  t.doesNotThrow(check('https://ops.example', 'same-origin', true));
  t.throws(check('https://ops.example', 'same-site', true), { message: /./, status: 403 });
  t.throws(check('https://ops.example', 'same-origin', false), { message: /./, status: 403 });
});
