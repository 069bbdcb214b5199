/** Turns the claims of an OpenID Connect provider into a name and rights. Pure. */
import { HttpProblem } from '../http/problems.js';
import type { ProviderSettings } from './provider-file.js';

export type Claims = Readonly<Record<string, unknown>>;

export interface Person {
  readonly name: string;
  readonly rights: string[];
}

const shownGroupsMax = 10;

/** Throws FORBIDDEN if none of the person's groups has rights. */
export function personOf(claims: Claims, { groupsClaim, groups }: ProviderSettings): Person {
  // Anybody can claim an address that the provider has not verified, and many providers let people choose their
  // `preferred_username`. A name must be the person's own, because the audit and the limit on sessions go by it.
  const email = String(claims['email_verified']) === 'false' ? undefined : claims['email'];
  const name = [email, claims['sub']].find(isText)!;
  const own = groupsIn(claims, groupsClaim);
  const rights = [...new Set(own.flatMap((group) => groups.get(group) ?? []))];
  if (rights.length > 0) return { name, rights: rights.includes('admin') ? ['admin'] : rights };
  const why =
    own.length === 0
      ? `the provider names no group in the claim "${groupsClaim}". Ask an administrator to add you to a group, or to check groupsClaim in the --sign-in file`
      : `none of their groups (${own.slice(0, shownGroupsMax).join(', ')}) is in the --sign-in file. Ask an administrator to add one of them, or to add you to another group`;
  throw new HttpProblem(403, 'FORBIDDEN', `${name} has no rights in taskd: ${why}`);
}

/** Fills the gaps in the claims of an ID token with the answer of the UserInfo endpoint. */
export function withUserInfo(own: Claims, info: Claims, groupsClaim: string): Claims {
  const groups = groupsIn(own, groupsClaim);
  const email = [own['email'], info['email']].find(isText);
  const isUnverified = [own, info].some(
    (each) => (each['email'] ?? email) === email && String(each['email_verified']) === 'false',
  );
  return {
    sub: own['sub'],
    email: isUnverified ? undefined : email,
    [groupsClaim]: groups.length > 0 ? groups : groupsIn(info, groupsClaim),
  };
}

export function groupsIn(claims: Claims, claim: string): string[] {
  const nested = claim.split('.').reduce<unknown>((value, key) => (value as Claims | undefined)?.[key], claims);
  const values: unknown[] = [claims[claim] ?? nested].flat();
  return values.filter(isText).map((group) => group.normalize('NFC'));
}

function isText(value: unknown): value is string {
  return typeof value === 'string' && value !== '';
}
