/** Sends one HTTP request, directly or through a proxy. Alarms, HTTP jobs, sign-in and the bucket use it. */
import { once } from 'node:events';
import { type Agent, type IncomingMessage, request as requestHttp, STATUS_CODES } from 'node:http';
import { request as requestHttps } from 'node:https';
import type { Socket } from 'node:net';
import { Readable } from 'node:stream';
import { TLSSocket } from 'node:tls';
import { HttpProxyAgent } from 'http-proxy-agent';
import { HttpsProxyAgent } from 'https-proxy-agent';
import { addressAttempts } from './address-attempts.js';
import type { Proxies, ProxyServer } from './proxies.js';

export interface HttpRequest {
  readonly url: URL;
  readonly method: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array | string | Readable | undefined;
  readonly signal: AbortSignal;
}

/** The proxy can't be reached, or has refused the request. The message has no password. */
export class ProxyError extends Error {}

/** Node's default of 16 KiB is too little for services that set many cookies. */
const answerHeaderBytesMax = 256 * 1024;

/**
 * Resolves when the headers of the answer have arrived. Rejects if the proxy refuses a tunnel or a login, so that the
 * caller doesn't take the proxy's status for the service's. Each request has a connection of its own, because the
 * server might have closed a reused one.
 */
export async function sendRequest(
  { url, method, headers, body, signal }: HttpRequest,
  proxies: Proxies,
): Promise<IncomingMessage> {
  const isSecure = url.protocol === 'https:';
  const proxy = proxies.for(url);
  const agent = proxy === undefined ? false : proxyAgent(proxy, isSecure, signal);
  const options = { method, headers, signal, agent, maxHeaderSize: answerHeaderBytesMax, ...addressAttempts() };
  return new Promise((resolve, reject) => {
    let hasReachedProxy = false;
    let isRefused = false;
    const request = (isSecure ? requestHttps : requestHttp)(url, options)
      .on('proxyConnect', ({ statusCode = 200 }: { statusCode?: number }) => {
        hasReachedProxy = true;
        isRefused = statusCode !== 200;
        if (isRefused) reject(refusal(proxy!, statusCode));
      })
      .on('response', (response) => {
        if (!isRefused && (proxy === undefined || response.statusCode !== 407)) return resolve(response);
        response.destroy();
        reject(refusal(proxy!, response.statusCode!));
      })
      .on('error', (error) => reject(proxy === undefined || hasReachedProxy ? error : unreachable(proxy, error)))
      .on('close', () => reject(new Error('the connection was closed without an answer')));
    if (body instanceof Readable) body.pipe(request);
    else request.end(body);
  });
}

/** Hands a tunnel over after its handshake. Node.js drops a socket that has unread bytes when a request gets it. */
class TunnelAgent extends HttpsProxyAgent<string> {
  override async connect(...args: Parameters<HttpsProxyAgent<string>['connect']>): Promise<Socket> {
    const socket = await super.connect(...args);
    if (socket instanceof TLSSocket) await once(socket, 'secureConnect');
    return socket;
  }
}

/** The agent needs `signal` too: a request can't abort a connection that the agent has not yet handed over. */
function proxyAgent({ url }: ProxyServer, isTunnel: boolean, signal: AbortSignal): Agent {
  const options = { signal, ...addressAttempts() };
  return isTunnel ? new TunnelAgent(url, options) : new HttpProxyAgent(url, options);
}

function refusal({ url, variable }: ProxyServer, status: number): Error {
  const answer = `${status} ${STATUS_CODES[status] ?? ''}`.trim();
  const remedy =
    status === 407
      ? `check the user and password in ${variable}`
      : 'check that it allows and can reach this host, or add the host to NO_PROXY';
  return new ProxyError(`the proxy ${url.origin} answered ${answer}: ${remedy}`);
}

function unreachable({ url, variable }: ProxyServer, cause: NodeJS.ErrnoException): Error {
  // If all addresses of a host fail, the error has a code but no message.
  const reason = cause.message || cause.code;
  return new ProxyError(`the proxy ${url.origin} can't be reached (${reason}): check ${variable}`, { cause });
}
