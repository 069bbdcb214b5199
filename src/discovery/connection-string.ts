/**
 * A connection string gives another machine access to a cluster:
 *
 *     taskd://TOKEN@host1:7400,host2:7400?ca=sha256:HASH
 *
 * The `ca` parameter selects which certificate authorities to trust:
 * - `sha256:HASH`: the cluster's own authority, identified by the SHA-256 hash of its public key
 * - a file path: the authorities in that PEM file
 * - `system` (the default): the authorities that Node.js trusts
 *
 * A file path or `system` is for operators who supply their own server certificates. With these two forms, a server's
 * certificate must match the server's host name.
 */
import { withoutLineEnd, withoutTokens } from '../base/secrets.js';
import { type Address, type Credentials, formatAddress, parseAddress } from '../runtime/net.js';

/**
 * The addresses of a cluster's name servers, and the credentials to connect with. If `credentials` is undefined,
 * connections are not encrypted.
 */
export interface ClusterEntry {
  readonly servers: readonly Address[];
  readonly credentials: Credentials | undefined;
}

const scheme = 'taskd://';
const defaultPort = 7_400;
/** Advice that is appended to error messages about a damaged connection string. */
export const copyAll = 'copy everything between the quotes in the line that taskd printed';

export function isConnectionString(text: string): boolean {
  return text.trimStart().toLowerCase().startsWith(scheme);
}

/** Explains the mistake if `text` looks like a badly copied connection string. Otherwise returns undefined. */
export function copyProblem(text: string): string | undefined {
  if (/^\s*(?:export\s+|set\s+|\$env:)?TASKD_\w+\s*=/i.test(text)) {
    return 'it is the whole line that taskd printed: use only the part between the quotes, which begins with taskd://';
  }
  if (text === withoutTokens(text)) return undefined;
  return `a connection string begins with taskd://: ${copyAll}`;
}

export function formatConnectionString({ servers, credentials }: ClusterEntry): string {
  const { token = '', authority } = credentials ?? {};
  const hosts = servers.map(formatAddress).join(',');
  return `${scheme}${token}@${hosts}${authority === undefined ? '' : `?ca=${authority}`}`;
}

/** Parses a connection string. If it is invalid, returns the reason as text. The reason never contains the token. */
export function parseConnectionString(text: string): ClusterEntry | string {
  const rest = text.trim().slice(scheme.length);
  // An @ after the ? belongs to the path in `ca`.
  const at = rest.split('?', 1)[0]!.lastIndexOf('@');
  if (at < 1) return 'there is no token before the @';
  const token = withoutLineEnd(rest.slice(0, at));
  if (!/^[\w.-]+$/.test(token))
    return 'the token contains characters that are not allowed in tokens: was it copied correctly?';
  const [hosts = '', query, ...more] = rest.slice(at + 1).split('?');
  const servers: Address[] = [];
  for (const host of hosts.replace(/\/$/, '').split(',')) {
    const address = parseAddress(host.trim()) ?? parseAddress(`${host.trim()}:${defaultPort}`);
    if (address === undefined || address.port === 0)
      return `${JSON.stringify(withoutTokens(host))} is not a valid host:port`;
    servers.push(address);
  }
  if (query === undefined || query === 'ca=system') return { servers, credentials: { token, authority: undefined } };
  const [, authority] = /^ca=(sha256:[0-9a-f]{64})$/i.exec(query) ?? [];
  if (authority !== undefined && more.length === 0) {
    return { servers, credentials: { token, authority: authority.toLowerCase() } };
  }
  // Require a dot or a slash, so that a hash without its `sha256:` prefix is not mistaken for a file path.
  const [, file] = /^ca=((?!sha256:).*[./\\].*)$/i.exec([query, ...more].join('?')) ?? [];
  // Refuse a path that contains a token, because error messages show the path and would reveal the token.
  if (/taskd:\/\/|eyJ[\w-]*\.[\w-]+\./.test(file ?? ''))
    return 'the path after ca= contains a token: was it pasted twice?';
  if (file !== undefined) return { servers, credentials: { token, authority: file } };
  return 'the "?" must be followed by ca=sha256:HASH (64 hexadecimal digits), ca=FILE or ca=system: was the end cut off?';
}
