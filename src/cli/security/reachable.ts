import { networkInterfaces } from 'node:os';
import type { Address } from '../../runtime/net.js';

/** The address that others should use for a server that listens on `listen`. */
export function reachable(listen: Address): Address {
  if (!isEveryAddress(listen.host)) return listen;
  const all = Object.values(networkInterfaces()).flatMap((each) => each ?? []);
  const outside = all.filter(({ internal, address }) => !internal && !address.startsWith('fe80:'));
  const best = outside.find(({ family }) => family === 'IPv4') ?? (listen.host === '::' ? outside[0] : undefined);
  return { host: best?.address ?? '127.0.0.1', port: listen.port };
}

/** These mean "all addresses of this machine", and can't be connected to from elsewhere. */
export function isEveryAddress(host: string): boolean {
  return host === '0.0.0.0' || host === '::';
}
