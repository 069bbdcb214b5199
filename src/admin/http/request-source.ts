import type { IncomingHttpHeaders } from 'node:http';
import { isIP } from 'node:net';
import { isLoopback } from '../../runtime/net.js';

/** Where a request to the admin port comes from. */
export interface RequestSource {
  /** A program on this machine sent the request itself: over loopback, to a local `Host`, and through no proxy. */
  readonly isLocal: boolean;
  /** The client used HTTPS, with taskd or with a proxy whose own connection to taskd is encrypted or on loopback. */
  readonly isEncrypted: boolean;
  /** The last hop, from the client or its proxy, crossed the network without TLS. */
  readonly isExposed: boolean;
  /** A header or the protocol shows that a proxy has forwarded the request. */
  readonly isProxied: boolean;
  /** The address of the console as this client sees it. It ends with a slash. */
  readonly publicUrl: string;
  /** The client's IP address. Only a proxy on this machine is trusted to report it. */
  readonly client: string;
}

/** The parts of an `IncomingMessage` that show its source. */
export interface ArrivedRequest {
  readonly headers: IncomingHttpHeaders;
  readonly httpVersion: string;
  readonly socket: {
    readonly localAddress?: string | undefined;
    readonly remoteAddress?: string | undefined;
    readonly encrypted?: boolean;
  };
}

/** Matches `Host` headers that refer to the local machine. */
const localHost = /^(?:localhost|[\w-]+\.localhost|127(?:\.\d{1,3}){3}|\[::1\])(?::\d+)?$/i;
const validHost = /^(?:[\w.-]+|\[[\da-f:.]+\])(?::\d{1,5})?$/i;
const proxyHeaders = ['forwarded', 'x-forwarded-for', 'x-forwarded-host', 'x-forwarded-proto', 'x-real-ip'];

/** `configuredUrl` is the value of `--public-url`. */
export function sourceOf({ headers, httpVersion, socket }: ArrivedRequest, configuredUrl?: string): RequestSource {
  const { host = '', origin } = headers;
  const isTls = socket.encrypted === true;
  const isOnLoopback = isLoopback(withoutMapping(socket.localAddress));
  const isExposed = !isTls && !isOnLoopback;
  // By default, nginx adds no header and replaces `Host`. But it speaks HTTP/1.0, and passes the browser's `Origin` on.
  const isBareProxy =
    configuredUrl !== undefined &&
    (httpVersion === '1.0' ||
      (origin !== undefined && configuredUrl.startsWith(`${origin}/`) && !origin.endsWith(`/${host}`)));
  const isProxied = isBareProxy || proxyHeaders.some((name) => headers[name] !== undefined);
  // HTTP/1.0 needs no `Host`. Browsers always send it.
  const isLocal = isOnLoopback && !isProxied && (host === '' || localHost.test(host));
  const configured = isLocal || (isTls && !isProxied) ? undefined : configuredUrl;
  const reported = isProxied ? forwardedIn(headers) : undefined;
  const scheme = reported?.scheme ?? configured?.split(':')[0];
  const isEncrypted = !isExposed && (scheme === undefined ? isTls : scheme.toLowerCase() === 'https');
  const client = isOnLoopback ? reported?.client : undefined;
  return {
    isLocal,
    isEncrypted,
    isExposed,
    isProxied,
    publicUrl: configured ?? `${isEncrypted ? 'https' : 'http'}://${validHost.test(host) ? host : 'localhost'}/`,
    client: client ?? withoutMapping(socket.remoteAddress),
  };
}

/**
 * Removes the path of `--public-url` from the start of a request's URL. A proxy may have removed it already, so the
 * URLs of the API and of the console's files stay as they are, even if that path is `/api/` or `/console/`.
 */
export function withoutPublicPath(url: string, configuredUrl: string | undefined): string {
  if (configuredUrl === undefined || /^\/api\/v1\/|^\/console\/[\w-]+\.\w+$/.test(url)) return url;
  const { pathname } = new URL(configuredUrl);
  return url.startsWith(pathname) ? url.slice(pathname.length - 1) : url;
}

/**
 * Each proxy appends to these headers. The first entry describes the client's connection, and the last one was written
 * by the nearest proxy.
 */
function forwardedIn(headers: IncomingHttpHeaders): Record<'scheme' | 'client', string | undefined> {
  const reported = entries(headers['x-forwarded-for']).at(-1) ?? forwarded(headers, 'for').at(-1);
  return {
    scheme: entries(headers['x-forwarded-proto'])[0] ?? forwarded(headers, 'proto')[0],
    client: addressIn(reported ?? entries(headers['x-real-ip']).at(-1)),
  };
}

function entries(header: string | string[] | undefined): string[] {
  return (header?.toString().split(',') ?? []).map((entry) => entry.trim()).filter(Boolean);
}

/** The values of one parameter of the header `Forwarded` (RFC 7239). */
function forwarded(headers: IncomingHttpHeaders, name: 'for' | 'proto'): string[] {
  const parameter = new RegExp(`(?:^|;)\\s*${name}="?([^";]+)`, 'i');
  return entries(headers.forwarded).flatMap((entry) => parameter.exec(entry)?.[1] ?? []);
}

/** Returns the IP address in `10.0.0.1`, `10.0.0.1:4711`, `::1` or `[::1]:4711`. */
function addressIn(text = ''): string | undefined {
  const address = /^\[(.*)\]/.exec(text)?.[1] ?? /^([\d.]+):\d+$/.exec(text)?.[1] ?? text;
  return isIP(address) === 0 ? undefined : withoutMapping(address);
}

/** A socket that listens on `::` reports IPv4 addresses as `::ffff:10.0.0.1`. */
function withoutMapping(address = ''): string {
  return address.startsWith('::ffff:') ? address.replace(/^::ffff:(?=\d+\.)/, '') : address;
}
