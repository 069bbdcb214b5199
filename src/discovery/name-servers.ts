import { invalid } from '../base/errors.js';
import { shown } from '../base/options.js';
import { type Address, formatAddress, parseAddress } from '../runtime/net.js';
import { environmentVariable } from '../runtime/node/environment.js';
import {
  type ClusterEntry,
  copyAll,
  copyProblem,
  isConnectionString,
  parseConnectionString,
} from './connection-string.js';

/**
 * The name servers of a cluster: a connection string (`taskd://…`), one or several `host:port` separated by commas, or
 * an array of addresses.
 */
export type Servers = string | Address | readonly (string | Address)[];

const defaultServer = '127.0.0.1:7400';

/**
 * Returns the name servers and credentials in `servers`. If `servers` is undefined, uses the environment variable
 * TASKD_SERVER, as taskctl does. Without that variable, uses the local standalone server. Throws INVALID for an invalid
 * address or connection string.
 */
export function parseServers(servers: Servers | undefined): ClusterEntry {
  if (servers === undefined) {
    const variable = environmentVariable('TASKD_SERVER');
    if (variable === undefined) return parseServerText(defaultServer, '');
    // `docker --env-file` doesn't remove the quotes around a value.
    return parseServerText(variable.trim().replace(/^(["'])(.*)\1$/, '$2'), 'TASKD_SERVER: ');
  }
  const list: readonly unknown[] = Array.isArray(servers) ? servers : [servers];
  const [first] = list;
  if (list.length === 1 && typeof first === 'string') return parseServerText(first, 'servers: ');
  const addresses = list.flatMap((server) => {
    if (typeof server !== 'string') return [checkAddress(server)];
    if (!isConnectionString(server)) return textAddresses(server, 'servers: ');
    throw invalid(
      "servers: a connection string can't be combined with other addresses; add their hosts to it, separated by commas",
    );
  });
  if (addresses.length > 0) return { servers: addresses, credentials: undefined };
  throw invalid(`servers is empty: give the address of a name server, such as ${defaultServer}`);
}

/**
 * Like `parseServers`, but only for text. Throws INVALID if the text is invalid. The parameter `where` names the source
 * of the text, such as 'TASKD_SERVER: ', and is put in front of the error message.
 */
function parseServerText(text: string, where: string): ClusterEntry {
  if (!isConnectionString(text)) return { servers: textAddresses(text, where), credentials: undefined };
  const entry = parseConnectionString(text);
  if (typeof entry !== 'string') return entry;
  throw invalid(`${where}the connection string can't be used: ${entry}; ${copyAll}`);
}

function textAddresses(text: string, where: string): Address[] {
  return text.split(',').map((each) => {
    const address = parseAddress(each.trim());
    if (address !== undefined && address.port !== 0) return address;
    const problem = copyProblem(text);
    if (problem !== undefined) throw invalid(`${where}${shown(text)} can't be used: ${problem}`);
    throw invalid(`${where}${shown(each.trim())} is not a valid address: expected host:port, such as ${defaultServer}`);
  });
}

function checkAddress(server: unknown): Address {
  const { host, port } = (server ?? {}) as Partial<Address>;
  const isAddress = typeof host === 'string' && Number.isInteger(port);
  if (isAddress && parseAddress(formatAddress({ host, port: port! })) !== undefined) return { host, port: port! };
  const given =
    host === undefined && port === undefined ? shown(server) : `{ host: ${shown(host)}, port: ${shown(port)} }`;
  throw invalid(`servers: ${given} is not a valid address: expected host:port, such as ${defaultServer}`);
}
