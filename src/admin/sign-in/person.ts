/** Gives a person a name and rights, from what the provider says about them. Pure. */
import type { Address, Profile } from './claims.js';
import { foldCase, type ProviderSettings } from './provider-file.js';

export interface Person {
  readonly name: string;
  readonly rights: string[];
}

const shownGroupsMax = 10;

/** The rights may be empty. */
export function personOf(profile: Profile, settings: ProviderSettings): Person {
  const { email, subject, groups } = profile;
  // Anybody can claim an address that the provider has not verified, and many providers let people choose their
  // `preferred_username`. A name must be the person's own, because the audit and the limit on sessions go by it.
  const name = email === undefined || email.isVerified === false ? subject : email.text;
  const rights = new Set([
    ...groups.flatMap((group) => settings.groups.get(group) ?? []),
    ...listedAddresses(profile, settings).flatMap((each) => (each.isVerified ? each.rights : [])),
  ]);
  return { name, rights: rights.has('admin') ? ['admin'] : [...rights] };
}

/** The cause and the remedy, for a person without rights. */
export function whyNoRights(profile: Profile, settings: ProviderSettings): string {
  const { email, groups, groupAddresses } = profile;
  const [listed] = listedAddresses(profile, settings);
  if (listed?.isVerified === false) {
    return `the provider has not verified the address ${listed.text}. Verify it there, and sign in again`;
  }
  if (listed !== undefined) {
    return `the provider doesn't say that the address ${listed.text} is verified. Ask an administrator to make it send email_verified (Entra ID: xms_edov) or, if people can't choose their addresses there, to set "trustAddresses: true" in the --sign-in file`;
  }
  if (profile.isPrivateAccount && email !== undefined && settings.domains.has(domainOf(email))) {
    return "this is a private Google account, so its domain doesn't count. Use your organization's account, or ask an administrator to add it to addresses in the --sign-in file";
  }
  if (settings.groups.size === 0 || (groups.length === 0 && groupAddresses.length > 0)) {
    const address = groupAddresses[0] ?? email;
    return address === undefined
      ? 'the provider sends no address. Ask an administrator to make it send the claim "email", or to check scopes in the --sign-in file'
      : `the address ${address.text} is not in the --sign-in file. Ask an administrator to add it`;
  }
  if (groups.length > 0) {
    return `none of their groups (${groups.slice(0, shownGroupsMax).join(', ')}) is in the --sign-in file. Ask an administrator to add one of them, or to add you to another group`;
  }
  return profile.hasOverflow
    ? 'they are in too many groups (Entra ID: over 200), so the provider sends none. Ask an administrator to make it send only the groups assigned to the application, or to use app roles and "groupsClaim: roles" in the --sign-in file'
    : `the provider names no group in the claim "${settings.groupsClaim}". Ask an administrator to add you to a group, or to check groupsClaim and scopes in the --sign-in file. If the provider has no groups, use addresses or domains there`;
}

type ListedAddress = Address & { readonly rights: readonly string[] };

/** The person's addresses to which the file gives rights, whether they are verified or not. */
function listedAddresses(profile: Profile, { groups, addresses, domains }: ProviderSettings): ListedAddress[] {
  const { email, groupAddresses, isPrivateAccount } = profile;
  const listed = groupAddresses.map((address) => ({
    ...address,
    rights: [...groups].flatMap(([name, rights]) => (foldCase(name) === foldCase(address.text) ? rights : [])),
  }));
  if (email !== undefined) {
    const ofDomain = isPrivateAccount ? undefined : domains.get(domainOf(email));
    listed.push({ ...email, rights: [...(addresses.get(foldCase(email.text)) ?? []), ...(ofDomain ?? [])] });
  }
  return listed.filter(({ rights }) => rights.length > 0);
}

function domainOf({ text }: Address): string {
  return foldCase(/^[^@]+@([^@]+)$/.exec(text)?.[1] ?? '');
}
