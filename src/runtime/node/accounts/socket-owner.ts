import { ipv6Groups } from '../../by-host.js';
import type { Ends } from '../../net.js';

/**
 * Resolves with the uid of the socket at the remote end of a connection within this machine. Resolves with undefined if
 * no process has that socket open. Linux keeps a closed socket for a while, and may then give its uid as 0, which is
 * root's. Such a socket has no inode. Rejects if the kernel can't be asked, for example for lack of file descriptors.
 */
export type SocketOwner = (ends: Ends) => Promise<number | undefined>;

/** The 4 or 16 bytes of an IP address, in network order. */
export function addressBytes(host: string): Buffer {
  if (!host.includes(':')) return Buffer.from(host.split('.').map(Number));
  const groups = ipv6Groups(host).map((group) => Number.parseInt(group, 16));
  return Buffer.from(groups.flatMap((group) => [group >> 8, group & 0xff]));
}
