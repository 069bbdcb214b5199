/**
 * Handles `--join` on the server that created the cluster. An administrator may set `TASKD_JOIN` for all servers of a
 * machine, or for all machines, so the creator can get the setting too. The creator can't join itself, so it ignores
 * the setting.
 */
import { ErrorCode, TaskdError } from '../../base/errors.js';
import type { ClusterEntry } from '../../discovery/connection-string.js';
import type { Address } from '../../runtime/net.js';
import type { Role } from '../settings.js';
import { authorityHash } from './authority.js';
import { SecurityFolder } from './security-folder.js';

/**
 * True if this server itself created the cluster that `join` refers to. Only the creator has `authority.pem` in its
 * data folder. Rejects with CONFLICT if that file exists but:
 * - this process is not a name server, or
 * - `join` refers to a different cluster.
 */
export async function hasCreatedCluster(
  dataFolder: string,
  join: ClusterEntry,
  roles: readonly Role[],
): Promise<boolean> {
  const authority = await new SecurityFolder(dataFolder).read('authority.pem');
  if (authority === undefined) return false;
  if (!roles.includes('nameserver')) {
    const text = `${dataFolder} belongs to the name server that created the cluster: choose another folder with --data`;
    throw new TaskdError(ErrorCode.CONFLICT, text);
  }
  const wanted = join.credentials?.authority;
  if (wanted?.startsWith('sha256:') && wanted !== authorityHash(authority)) {
    const text = `--join (TASKD_JOIN) refers to another cluster, not the one created in ${dataFolder}`;
    throw new TaskdError(ErrorCode.CONFLICT, `${text}: leave it out, or choose another folder with --data`);
  }
  return true;
}

/**
 * Returns the name server list for the cluster's creator. If the list comes from `--join` and has a single address,
 * that address is the creator's own, so the result is empty.
 */
export function withoutSelf({
  nameServers,
  join,
}: {
  readonly nameServers: readonly Address[];
  readonly join?: ClusterEntry;
}): readonly Address[] {
  return nameServers === join?.servers && nameServers.length === 1 ? [] : nameServers;
}
