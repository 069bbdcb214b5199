import { IssuedTokens } from '../../../src/server/security/issued-tokens.js';
import { Sessions } from '../../../src/server/security/sessions.js';
import { readCopies, writeCopies } from '../../../src/server/security/token-copies.js';
import {
  type IssuedToken,
  newTokenKey,
  publicTokenKey,
  TokenCheck,
  TokenIssuer,
} from '../../../src/server/security/tokens.js';
import t from '../../support/tap.js';

const hourMs = 3_600_000;
const key = newTokenKey();
const issuer = new TokenIssuer('here', key);
let nowMs = 1_800_000_000_000;
const none = { sourceToken: '', link: '', name: '', rights: [] };

function keeper() {
  const store = {
    tokens: [] as readonly IssuedToken[],
    async save(tokens: readonly IssuedToken[]) {
      this.tokens = tokens;
    },
  };
  const tokens = new IssuedTokens(store);
  const now = (): number => nowMs;
  return {
    tokens,
    sessions: new Sessions(tokens, issuer, new TokenCheck('here', publicTokenKey(key), now), now),
    copyFrom: (other: { tokens: IssuedTokens }) => tokens.merge(readCopies(writeCopies(other.tokens.all)), nowMs),
  };
}

t.test('a session ends with its token, also if another keeper revokes that', async (t) => {
  const [one, other] = [keeper(), keeper()];
  const { token, claims } = await issuer.issue('ann', ['view'], nowMs, nowMs + hourMs);
  await one.tokens.add(claims, nowMs);
  other.copyFrom(one);
  const { issued } = await one.sessions.begin({ ...none, sourceToken: token, name: 'boss', rights: ['admin'] });
  t.match(issued, { name: 'ann', rights: ['view'], expiresMs: nowMs + hourMs });
  await other.tokens.revoke(claims.id, nowMs + 1);
  other.copyFrom(one);
  t.strictSame(other.tokens.revoked(nowMs), []);
  t.strictSame(other.tokens.revoked(nowMs + 1), [claims.id, issued.id]);
});

t.test('a link is refused once it is used on any keeper, revoked or expired', async (t) => {
  const [one, other] = [keeper(), keeper()];
  const link = async (name: string) => ({ ...none, link: (await one.sessions.issueLink(name, ['view'])).secret });
  const [used, revoked, late] = [await link('ann'), await link('bo'), await link('cy')];
  t.notMatch(JSON.stringify(one.tokens.all), used.link, 'the secret is not stored');
  await one.sessions.begin(used);
  await one.sessions.end('bo');
  other.copyFrom(one);
  await t.rejects(other.sessions.begin(used), /already used/);
  await t.rejects(other.sessions.begin(revoked), /was revoked/);
  nowMs += hourMs / 4;
  await t.rejects(other.sessions.begin(late), /expired after 15 minutes/);
  await t.rejects(other.sessions.begin({ ...none, link: 'x' }), /incomplete/);
});

t.test('sign-ins are limited, and old ones leave every copy of the list', async (t) => {
  const [one, other] = [keeper(), keeper()];
  for (let i = 0; i < 501; i++) await one.sessions.issueLink(i < 200 ? 'ann' : `person ${i}`, ['view']);
  await t.rejects(one.sessions.begin({ ...none, name: 'ann', rights: ['view'] }), /"ann" has had 200 sign-ins/);
  t.strictSame(one.tokens.listed(nowMs), []);
  other.copyFrom(one);
  nowMs += 2 * hourMs;
  await one.sessions.begin({ ...none, name: 'ann', rights: ['view'] });
  one.copyFrom(other);
  await other.tokens.settle(nowMs);
  other.copyFrom(one);
  t.strictSame([one.tokens.all.length, other.tokens.all.length], [1, 1]);
});

t.test('rights that would overflow the cookie are refused', async (t) => {
  const rights = Array.from({ length: 100 }, (_, i) => `manage:${'x'.repeat(40)}${i}`);
  await t.rejects(keeper().sessions.begin({ ...none, name: 'ann', rights }), /don't fit in a cookie: use patterns/);
});
