import { type Claims, profileOf } from '../../../src/admin/sign-in/claims.js';
import { personOf, whyNoRights } from '../../../src/admin/sign-in/person.js';
import { readProviderFile } from '../../../src/admin/sign-in/provider-file.js';
import t from '../../support/tap.js';

const file = `issuer: https://accounts.google.com
clientId: taskd
addresses: { ann@example.org: manage:mail }
domains: { example.org: view }
groupsClaim: hd
groups: { example.net: admin }`;
const settings = readProviderFile(`${t.testdir({ 'google.yaml': file })}/google.yaml`, {});
const profile = (claims: Claims) => profileOf({ sub: '7', email_verified: true, ...claims }, {}, settings);
const rights = (claims: Claims) => personOf(profile(claims), settings).rights;

t.test("at Google, a domain covers only an organization's verified accounts", async (t) => {
  t.strictSame(rights({ email: 'ann@example.org', hd: 'example.org' }), ['manage:mail', 'view']);
  t.strictSame(rights({ email: 'ann@example.org' }), ['manage:mail']);
  t.match(whyNoRights(profile({ email: 'bo@example.org' }), settings), /private Google account/);
  t.strictSame(rights({ email: 'cy@example.net', hd: 'example.net' }), ['admin']);
  t.strictSame(rights({ email: 'cy@example.net', hd: 'example.net', email_verified: false }), []);
});
