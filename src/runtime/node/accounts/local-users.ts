/** Keeps the other accounts of a machine out of a port that listens on loopback and asks for no token. */
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { BoundedMap } from '../../../base/bounded-map.js';
import { ErrorCode, invalid, Retry, TaskdError } from '../../../base/errors.js';
import type { Logger } from '../../../base/logger.js';
import { settingName } from '../../../base/setting-names.js';
import { thrownMessage } from '../../../base/thrown.js';
import type { AccountCheck, Ends } from '../../net.js';
import { socketDiag } from './socket-diag.js';
import type { SocketOwner } from './socket-owner.js';
import { socketTables } from './socket-tables.js';

const loggedUidsMax = 256;
const uidMapPath = '/proc/self/uid_map';
const uidCount = 2 ** 32 - 1;

export class LocalUsers implements AccountCheck {
  readonly #ownerOf: SocketOwner;
  readonly #uids: readonly number[];
  readonly #logger: Logger;
  readonly #sharedUid: number | undefined;
  readonly #logged = new BoundedMap<number | undefined, true>(loggedUidsMax, 'clear');

  /** Admits `uids`, root, and this process's account, but never `sharedUid`. */
  constructor(ownerOf: SocketOwner, uids: readonly number[], logger: Logger, sharedUid?: number) {
    this.#sharedUid = sharedUid;
    this.#ownerOf = ownerOf;
    this.#uids = uids;
    this.#logger = logger;
  }

  /**
   * Tries each way of asking the kernel on a connection of its own to `host`. If none works, logs that, and resolves with
   * undefined, as it does for `all`. Without `mayLoadNative`, it doesn't load koffi. Throws INVALID if this process has the
   * `sharedUid`.
   */
  static async open(
    uids: readonly number[] | 'all',
    host: string,
    mayLoadNative: boolean,
    logger: Logger,
  ): Promise<LocalUsers | undefined> {
    if (uids === 'all') return undefined;
    const isLinux = process.platform === 'linux';
    const ways = isLinux ? [...(mayLoadNative ? [socketDiag] : []), async () => socketTables()] : [];
    const shared = isLinux ? await sharedUid() : undefined;
    if (shared !== undefined && shared === process.geteuid!()) {
      throw invalid(sharedText("the server can't tell its own account from others, because it has", shared));
    }
    let why = 'only Linux does';
    for (const way of ways) {
      try {
        return new LocalUsers(await tested(await way(), host), uids, logger, shared);
      } catch (error) {
        why = thrownMessage(error);
      }
    }
    const text = "this system doesn't say who owns a connection, so taskd answers every account on this machine";
    logger[isLinux ? 'warn' : 'info']({ why }, text);
    return undefined;
  }

  async refusal(ends: Ends): Promise<TaskdError | undefined> {
    let uid: number | undefined;
    try {
      // A connection that was reset has no address.
      uid = ends.remote.port === 0 ? undefined : await this.#ownerOf(ends);
    } catch (cause) {
      const text = `the server could not find out who owns this connection (${thrownMessage(cause)}): try again`;
      return new TaskdError(ErrorCode.NOT_READY, text, { retry: Retry.SAME, cause });
    }
    const isShared = uid !== undefined && uid === this.#sharedUid;
    // An application may change its account after it has started an embedded server.
    if (!isShared && [0, process.geteuid!(), ...this.#uids].includes(uid!)) return undefined;
    const error = new TaskdError(
      ErrorCode.UNAUTHENTICATED,
      isShared ? sharedText('this connection belongs to', uid!) : refusalText(uid),
    );
    if (!this.#logged.has(uid)) this.#logger.warn({ reason: error.message }, 'a local connection was refused');
    this.#logged.set(uid, true);
    return error;
  }
}

/** In a user namespace, the kernel gives one uid for all accounts that it doesn't map. Undefined if it maps them all. */
async function sharedUid(): Promise<number | undefined> {
  // A kernel without user namespaces has no such file.
  const map = existsSync(uidMapPath) ? await readFile(uidMapPath, 'utf8') : undefined;
  const counts = map?.matchAll(/(\d+)$/gm).map(([count]) => Number(count));
  if (counts === undefined || counts.reduce((sum, count) => sum + count, 0) === uidCount) return undefined;
  // systemd's ProcSubset hides this file. Hardly anyone changes its value.
  return Number(await readFile('/proc/sys/kernel/overflowuid', 'utf8').catch(() => 65_534));
}

function sharedText(subject: string, uid: number): string {
  const problem = `${subject} uid ${uid}, which the server's user namespace gives to every account that it doesn't map`;
  return `${problem}: use an account that it maps to another uid, or start the server with ${settingName('--security')} on, or with ${settingName('--local-users')} set to "all"`;
}

function refusalText(uid: number | undefined): string {
  const setting = settingName('--local-users');
  const rule = `this server answers only its own account, root, and the accounts in ${setting}`;
  return uid === undefined
    ? `${rule}, but no process on its machine has this connection open. If it comes from outside, such as from Windows into WSL, restart the server with ${setting} set to "all"`
    : `${rule}, but this connection belongs to uid ${uid}: use the server's account, or restart the server with that uid or its user name in ${setting} ("all" admits everyone)`;
}

/** The addresses of an accepted socket. */
export function endsOf(socket: Socket): Ends {
  return {
    local: { host: socket.localAddress ?? '', port: socket.localPort ?? 0 },
    remote: { host: socket.remoteAddress ?? '', port: socket.remotePort ?? 0 },
  };
}

/** Rejects unless `ownerOf` knows this process's own connection. Sandboxes and WSL 1 may have empty tables. */
async function tested(ownerOf: SocketOwner, host: string): Promise<SocketOwner> {
  const sockets: Socket[] = [];
  const server = createServer((socket) => sockets.push(socket.on('error', () => {})));
  try {
    await once(server.listen({ host, port: 0, exclusive: true }), 'listening');
    const { address, port } = server.address() as AddressInfo;
    const client = connect({ host: address, port });
    sockets.push(client);
    await once(client, 'connect');
    const { local, remote } = endsOf(client.on('error', () => {}));
    if ((await ownerOf({ local: remote, remote: local })) === process.geteuid!()) return ownerOf;
    throw new Error("the kernel doesn't list this process as the owner of its own connection");
  } finally {
    for (const socket of sockets) socket.destroy();
    server.close();
  }
}
