/**
 * Asks Linux for the owner of one socket, with sock_diag(7). The time doesn't depend on the number of sockets. Node.js
 * can't open a netlink socket, so this needs the optional library koffi.
 */
import { closeSync, readSync, writeSync } from 'node:fs';
import { endianness } from 'node:os';
import type { Ends } from '../../net.js';
import { addressBytes, type SocketOwner } from './socket-owner.js';

const [AF_INET, AF_INET6, AF_NETLINK] = [2, 10, 16];
const [SOCK_DGRAM, SOCK_NONBLOCK, SOCK_CLOEXEC] = [2, 0x800, 0x8_0000];
const [NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST] = [4, 20, 1];
const [IPPROTO_TCP, TCP_LISTEN, ENOENT] = [6, 10, 2];
/** With this interface, the lookup also finds a socket that is bound to it. */
const loopbackIndex = 1;

/** Rejects without koffi. */
export async function socketDiag(): Promise<SocketOwner> {
  if (endianness() !== 'LE') throw new Error('the processor is big-endian');
  const { default: koffi } = await import('koffi');
  const socket: (domain: number, type: number, protocol: number) => number = koffi
    .load(null)
    .func('int socket(int, int, int)');
  return async (ends) => {
    const fd = socket(AF_NETLINK, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
    if (fd < 0) throw new Error(`a netlink socket can't be opened (errno ${koffi.errno()})`);
    try {
      // The kernel queues its answer during the write. The read drops what doesn't fit.
      writeSync(fd, requestFor(ends));
      const answer = Buffer.alloc(88);
      readSync(fd, answer);
      return ownerIn(answer);
    } finally {
      closeSync(fd);
    }
  };
}

/** A `nlmsghdr` and an `inet_diag_req_v2`. With AF_INET, it also finds an IPv6 socket that has connected to IPv4. */
function requestFor({ local, remote }: Ends): Buffer {
  const request = Buffer.alloc(72);
  const source = addressBytes(remote.host);
  request.writeUInt32LE(request.length, 0);
  request.writeUInt16LE(SOCK_DIAG_BY_FAMILY, 4);
  request.writeUInt16LE(NLM_F_REQUEST, 6);
  request.set([source.length === 4 ? AF_INET : AF_INET6, IPPROTO_TCP], 16);
  request.writeUInt16BE(remote.port, 24);
  request.writeUInt16BE(local.port, 26);
  request.set(source, 28);
  request.set(addressBytes(local.host), 44);
  request.writeUInt32LE(loopbackIndex, 60);
  return request.fill(0xff, 64); // INET_DIAG_NOCOOKIE
}

/** `answer` is a `nlmsghdr`, followed by an `inet_diag_msg` or a negative errno. */
function ownerIn(answer: Buffer): number | undefined {
  if (answer.readUInt16LE(4) !== SOCK_DIAG_BY_FAMILY) {
    const errno = -answer.readInt32LE(16);
    if (errno === ENOENT) return undefined;
    throw new Error(`sock_diag has failed (errno ${errno})`);
  }
  const [state, uid, inode] = [answer[17], answer.readUInt32LE(80), answer.readUInt32LE(84)];
  // If the connection is gone, the kernel answers with a listener on its port.
  return state === TCP_LISTEN || inode === 0 ? undefined : uid;
}
