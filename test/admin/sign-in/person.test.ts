import { type Claims, profileOf } from '../../../src/admin/sign-in/claims.js';
import { personOf, whyNoRights } from '../../../src/admin/sign-in/person.js';
import { readProviderFile } from '../../../src/admin/sign-in/provider-file.js';
import { Scopes } from '../../../src/admin/sign-in/scopes.js';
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

t.test('an address needs a confirmation, unless the name of its claim says that it lists groups', async (t) => {
  const rightsBy = (groupsClaim: string) => {
    const own = { ...settings, groupsClaim, groups: new Map([['ann@example.org', ['admin']]]) };
    return personOf(profileOf({ sub: '7', [groupsClaim]: ['ann@example.org'] }, {}, own), own).rights;
  };
  for (const claim of ['member_email', 'email_aliases', 'team_contact', 'x']) t.same(rightsBy(claim), [], claim);
  for (const claim of ['groups', 'cognito:groups', 'memberOf', 'group_ids']) t.same(rightsBy(claim), ['admin'], claim);
});

t.test('a person without groups does not make taskd keep a scope that the provider refuses', async (t) => {
  const scopes = new Scopes({ ...settings, groupsClaim: 'groups' });
  for (const outcome of ['refused', 'missing', 'refused', 'present', 'missing'] as const) {
    scopes.learn(['groups'], scopes.choose(['groups']), outcome);
  }
  t.notOk(scopes.choose(['groups']).includes('groups'));
});
