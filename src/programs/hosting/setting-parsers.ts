/** The parsers that only the table in settings.ts uses. */

import {
  type ClusterEntry,
  copyProblem,
  isConnectionString,
  parseConnectionString,
} from '../../discovery/connection-string.js';
import { parseRelease, type Release } from '../../model/releases.js';
import { type Address, parseAddress } from '../../runtime/net.js';
import { allRoleNames, type Role } from '../../server/role-names.js';
import { hostsMax, isCertifiable } from '../../server/security/authority.js';
import { isEveryAddress } from '../../server/security/reachable.js';
import { InputError } from '../../text/input-error.js';
import { plainText } from '../../text/typed-text.js';

/** Reads the text of a setting, or throws an `InputError`. */
export type Parser<T> = (text: string) => T;

function refuse(message: string): never {
  throw new InputError(message);
}

/** Returns the message of a parser's error, without its full stop. Throws any other error again. */
export function refusalOf(error: unknown): string {
  if (!(error instanceof InputError)) throw error;
  return error.message.replace(/\.$/, '');
}

export function withRemedy<T>(parse: Parser<T>, remedy: string): Parser<T> {
  return (text) => {
    try {
      return parse(text);
    } catch (error) {
      return refuse(`${refusalOf(error)}; ${remedy}`);
    }
  };
}

export function only<T>(parse: Parser<T>, isValid: (value: T) => boolean, message: string): Parser<T> {
  return (text) => {
    const value = parse(text);
    return isValid(value) ? value : refuse(message);
  };
}

export function release(text: string): Release {
  const parsed = parseRelease(text);
  return typeof parsed === 'string' ? refuse(parsed) : parsed;
}

export function matching(pattern: RegExp, message: string): Parser<string> {
  return (text) => (pattern.test(text) ? text : refuse(message));
}

export function list<T>(what: string, item: (text: string) => T | undefined): Parser<T[]> {
  return (text) =>
    plainText(text)
      .split(',')
      .map((part) => {
        const value = item(part.trim());
        if (value !== undefined) return value;
        const remedy = isConnectionString(part) ? '; a connection string belongs in --join' : '';
        return refuse(`${JSON.stringify(part.trim())} is not ${what}${remedy}`);
      });
}

export const roleList: Parser<Role[]> = list(`a role; choose from ${allRoleNames.join(', ')}`, (text) =>
  allRoleNames.find((name) => name === text.toLowerCase()),
);

/** Half of what a certificate holds, which leaves room for the server's own names and addresses. */
const furtherHostsMax = hostsMax / 2;

export const hostList: Parser<string[]> = only(
  list('a host name or an IP address; leave out scheme, port and wildcards', (text) =>
    isCertifiable(text) ? text : undefined,
  ),
  (hosts) => hosts.length <= furtherHostsMax,
  `give at most ${furtherHostsMax} hosts`,
);

export function listenAddress(text: string): Address {
  return parseAddress(plainText(text)) ?? refuse('must be host:port or [v6]:port, such as 127.0.0.1:7400');
}

export function advertisedAddress(text: string): Address {
  const address = parseAddress(plainText(text));
  if (address === undefined) return refuse('must be host:port or [v6]:port, such as taskd.example.org:7400');
  if (isEveryAddress(address.host))
    return refuse("other machines cannot connect to this address: use this machine's host name or IP address");
  return address;
}

export function joinString(text: string): ClusterEntry {
  const plain = plainText(text);
  const entry = isConnectionString(plain)
    ? parseConnectionString(plain)
    : (copyProblem(plain) ?? 'it must begin with taskd://');
  if (typeof entry !== 'string') return entry;
  return refuse(`${entry}; "taskctl tokens add NAME --node" prints one`);
}
