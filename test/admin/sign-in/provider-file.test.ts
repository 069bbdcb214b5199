import { writeFileSync } from 'node:fs';
import { personOf, withUserInfo } from '../../../src/admin/sign-in/person.js';
import { readProviderFile } from '../../../src/admin/sign-in/provider-file.js';
import t from '../../support/tap.js';

const path = `${t.testdir()}/sign-in.yaml`;
const good = 'issuer: https://id.example.org\nclientId: 123\ngroups:\n  ops: admin\n  mail: [view, manage:mail-*]\n';
function read(text: string) {
  writeFileSync(path, text);
  return readProviderFile(path, {});
}

t.test('mistakes in the file are refused with their line', async (t) => {
  t.throws(() => read(good.replace('https', 'http')), /:1, issuer: must be an address that begins with https/);
  t.throws(() => read(good.replace('.org', '.org/.well-known/openid-configuration')), /leave out \/.well-known/);
  t.throws(() => read(good.replace('admin', 'node')), /:4, groups.ops: "node" is not a right for people/);
  t.throws(() => read(good.replace('clientId: 123\n', '')), /clientId: it is missing/);
  t.throws(() => read(`${good}clientSecret: { env: SECRET }\n`), /variable SECRET is not set/);
});

t.test('claims give a name and rights', async (t) => {
  const settings = read(`${good}groupsClaim: realm_access.roles\n`);
  const claims = { sub: '7', email: 'boss@example.org', realm_access: { roles: ['mail', 'constructor'] } };
  t.strictSame(personOf(claims, settings), { name: 'boss@example.org', rights: ['view', 'manage:mail-*'] });
  t.match(personOf({ ...claims, email_verified: false, preferred_username: claims.email }, settings), { name: '7' });
  const own = { sub: '7', email_verified: true, realm_access: { roles: [] } };
  const merged = withUserInfo(own, { ...claims, email_verified: false }, settings.groupsClaim);
  t.strictSame(personOf(merged, settings), { name: '7', rights: ['view', 'manage:mail-*'] });
});
