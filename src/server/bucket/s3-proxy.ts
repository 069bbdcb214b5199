/** Sends the requests of the S3 library through the proxy that the environment names. The library itself uses none. */
import type { S3Client } from '@aws-sdk/client-s3';
import { type HttpRequest, sendRequest } from '../../runtime/node/http-request.js';
import type { Proxies } from '../../runtime/node/proxies.js';

/** The time limit of a request for credentials, which has no signal. */
const credentialsMs = 15_000;

interface LibraryRequest extends Pick<HttpRequest, 'method' | 'headers' | 'body'> {
  readonly protocol: string;
  readonly hostname: string;
  readonly port?: number;
  readonly path: string;
  readonly query?: Readonly<Record<string, string | null>>;
}

interface RequestHandler {
  handle(request: LibraryRequest, options?: { readonly abortSignal?: AbortSignal }): Promise<unknown>;
}

/**
 * The proxy is chosen for each request, because the library also assumes roles at STS through the client's handler. It
 * doesn't use that handler for the credentials of a machine or container, which a proxy couldn't reach.
 */
export function withProxies(client: S3Client, proxies: Proxies): S3Client {
  const handler = client.config.requestHandler as RequestHandler;
  const sendDirectly = handler.handle.bind(handler);
  handler.handle = async (request, options) => {
    const url = urlOf(request);
    if (proxies.for(url) === undefined) return sendDirectly(request, options);
    // Some proxies refuse this header. It is not signed.
    const { Expect: _, ...headers } = request.headers;
    const signal = options?.abortSignal ?? AbortSignal.timeout(credentialsMs);
    const body = await sendRequest({ url, method: request.method, headers, body: request.body, signal }, proxies);
    return { response: { statusCode: body.statusCode, headers: body.headers, body } };
  };
  return client;
}

function urlOf({ protocol, hostname, port, path, query = {} }: LibraryRequest): URL {
  const url = new URL(`${protocol}//${hostname}:${port ?? ''}${path}`);
  url.search = Object.entries(query)
    .map(([name, value]) => `${encodeURIComponent(name)}=${encodeURIComponent(value ?? '')}`)
    .join('&');
  return url;
}
