/**
 * Chooses the scopes, unless the file sets them. Pure.
 *
 * Okta and Dex send groups only for the scope `groups`. Keycloak offers that scope if the realm has it, but refuses it
 * to clients that it isn't assigned to. Discovery doesn't tell these apart, so the first sign-ins correct a guess.
 */
import { isPersonalClaim } from './claims.js';
import type { ProviderSettings } from './provider-file.js';

/** What a sign-in showed: the scopes were refused, or the claim with the groups was missing or present. */
export type ScopeOutcome = 'refused' | 'missing' | 'present';

export class Scopes {
  readonly #basic: readonly string[];
  #asksForGroups: boolean;
  /** Only groups settle the choice. A refusal arrives through the browser, so anybody can report one. */
  #isSettled: boolean;

  constructor({ scopes, groups, groupsClaim }: ProviderSettings) {
    // Some providers send groups as a part of the profile.
    const needsProfile = groups.size > 0 && groupsClaim !== 'email';
    const mayNeedGroups = scopes === undefined && groups.size > 0 && !isPersonalClaim(groupsClaim);
    this.#basic = scopes ?? (needsProfile ? ['openid', 'profile', 'email'] : ['openid', 'email']);
    this.#asksForGroups = mayNeedGroups && !/roles?$/i.test(groupsClaim);
    this.#isSettled = !mayNeedGroups;
  }

  /** `offered` are the scopes that the provider's discovery document lists. */
  choose(offered: readonly string[]): readonly string[] {
    return this.#asksForGroups && offered.includes('groups') ? [...this.#basic, 'groups'] : this.#basic;
  }

  /** Returns true if the next sign-in asks for other scopes than this one. */
  learn(offered: readonly string[], asked: readonly string[], outcome: ScopeOutcome): boolean {
    if (this.#isSettled || !offered.includes('groups')) return false;
    const hadGroups = asked.includes('groups');
    if (outcome === 'present') {
      this.#asksForGroups = hadGroups;
      this.#isSettled = true;
    } else if (hadGroups === this.#asksForGroups && outcome === (hadGroups ? 'refused' : 'missing')) {
      this.#asksForGroups = !hadGroups;
    }
    return this.#asksForGroups !== hadGroups;
  }
}
