/**
 * Reaches a server whose advertised name doesn't lead to it. After a pod has restarted, DNS can give its old address, or
 * none, for a minute. But a client has often met the same server at another address: on loopback, or through a load
 * balancer. That address is a *detour*.
 *
 * The name is always tried first. A detour counts only if the server that answers there advertises the wanted name.
 * Code that checks whether an address works must use the plain `dial`.
 */

import { ErrorCode, isTaskdError } from '../../base/errors.js';
import { isUnverifiedServer } from '../../base/unverified.js';
import { type Address, plainAddress } from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';
import { orAfter } from '../../runtime/waiting.js';
import { type ClientIdentity, type DialShare, dial, type RpcConnection } from './connection.js';

/** How long the name is tried alone. An old address usually doesn't refuse connections, but drops their packets. */
const headStartMsMax = 500;
const detoursMax = 256;
const numericAddress = /^(\[|[\d.]+:)/;

/** For each client, its detours by advertised address, oldest first. Clients may belong to different clusters. */
const detoursOf = new WeakMap<ClientIdentity, Map<string, Address>>();

/** Like `dial`, but learns detours and uses them. If both ways fail, rejects with the error of `address`. */
export function reach(
  runtime: Runtime,
  address: Address,
  self: ClientIdentity,
  timeoutMs = 5_000,
  share?: DialShare,
  signal?: AbortSignal,
): Promise<RpcConnection> {
  const open = (to: Address, limitMs: number, abort: AbortSignal | undefined): Promise<RpcConnection> => {
    const dialled = dial(runtime, to, self, limitMs, share, abort);
    dialled.then(
      ({ server }) => learn(self, to, server.advertised),
      () => {},
    );
    return dialled;
  };
  const name = plainAddress(address);
  const detour = detoursOf.get(self)?.get(name);
  if (detour === undefined) return open(address, timeoutMs, signal);

  const [first, second] = [new AbortController(), new AbortController()];
  for (const way of [first, second]) signal?.addEventListener('abort', () => way.abort());
  const headStartMs = Math.min(headStartMsMax, timeoutMs / 4);
  const direct = open(address, timeoutMs, first.signal);
  const indirect = isInDoubt(runtime, direct, headStartMs).then(async (isNeeded) => {
    if (!isNeeded || second.signal.aborted) return direct;
    const connection = await open(detour, timeoutMs - headStartMs, second.signal);
    if (connection.server.advertised === name) return connection;
    connection.close();
    return direct;
  });
  return Promise.any([
    direct.then((connection) => ({ connection, loser: second })),
    indirect.then((connection) => ({ connection, loser: first })),
  ]).then(
    ({ connection, loser }) => {
      loser.abort();
      return connection;
    },
    () => direct,
  );
}

/** Resolves with false if the right server accepts or refuses `attempt` within `waitMs`. */
function isInDoubt({ clock }: Runtime, attempt: Promise<unknown>, waitMs: number): Promise<boolean> {
  const isUnclear = (error: Error): boolean => isTaskdError(error, ErrorCode.NOT_SENT) || isUnverifiedServer(error);
  const verdict = attempt.then(() => false, isUnclear);
  return orAfter(clock, waitMs, verdict, () => true);
}

function learn(self: ClientIdentity, dialled: Address, advertised: string | undefined): void {
  if (advertised === undefined || advertised === plainAddress(dialled) || numericAddress.test(advertised)) return;
  const detours = detoursOf.get(self) ?? new Map<string, Address>();
  detours.delete(advertised);
  detoursOf.set(self, detours.set(advertised, dialled));
  if (detours.size > detoursMax) detours.delete(detours.keys().next().value!);
}
