/**
 * Handles `--join` on a server that has the cluster's keys. An administrator may set `TASKD_JOIN` for all servers of a
 * machine, or for all machines, so the cluster's creator can get the setting too. It has no need to join, so it ignores
 * the setting. So does each of several brokers, once it has the keys.
 */
import { ErrorCode, TaskdError } from '../../base/errors.js';
import type { ClusterEntry } from '../../discovery/connection-string.js';
import type { Address } from '../../runtime/net.js';
import type { Role } from '../settings.js';
import { authorityHash } from './authority.js';
import { SecurityFolder } from './security-folder.js';

/**
 * True if this server has the keys of the cluster that `join` refers to: it created the cluster, or is one of several
 * brokers. Only such a server has `authority.pem` in its data folder. Rejects with CONFLICT if that file exists but:
 * - this process is neither a name server nor one of several brokers, or
 * - `join` refers to a different cluster.
 */
export async function hasClusterKeys(
  dataFolder: string,
  join: ClusterEntry,
  roles: readonly Role[],
  isReplica = false,
): Promise<boolean> {
  const authority = await new SecurityFolder(dataFolder).read('authority.pem');
  if (authority === undefined) return false;
  if (!roles.includes('nameserver') && !isReplica) {
    const text = `${dataFolder} belongs to the name server that created the cluster: choose another folder with --data`;
    throw new TaskdError(ErrorCode.CONFLICT, text);
  }
  const wanted = join.credentials?.authority;
  if (wanted?.startsWith('sha256:') && wanted !== authorityHash(authority)) {
    const text = `--join (TASKD_JOIN) refers to another cluster, not the one whose keys are in ${dataFolder}`;
    const remedy = isReplica
      ? 'correct it. If you are replacing all keys, delete the subfolder security'
      : 'leave it out, or choose another folder with --data';
    throw new TaskdError(ErrorCode.CONFLICT, `${text}: ${remedy}`);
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
