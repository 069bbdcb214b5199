import type { IncomingMessage, ServerResponse } from 'node:http';

/**
 * A cookie that scripts can't read, and that browsers send only for the console's own site.
 *
 * It has no `Path`, so a browser uses the folder of the request that sets it. For the routes directly below `/api/v1`
 * that is the API as the browser sees it, whatever a proxy puts in front.
 */
export class Cookie {
  readonly #name: string;

  constructor(name: string) {
    this.#name = name;
  }

  read({ headers }: IncomingMessage): string | undefined {
    // SameSite doesn't stop pages on other ports or on sibling domains.
    const site = headers['sec-fetch-site'];
    if (site !== undefined && site !== 'same-origin' && site !== 'none') return undefined;
    const start = `${this.#name}=`;
    const pairs = headers.cookie?.split(';').map((pair) => pair.trim());
    return pairs?.find((pair) => pair.startsWith(start))?.slice(start.length) || undefined;
  }

  set(response: ServerResponse, value: string, lifeMs: number): void {
    const { headers, socket } = response.req;
    // A browser sends `Origin` with every write request. It shows HTTPS also where a proxy has ended the TLS.
    const isSecure = headers.origin?.startsWith('https:') ?? 'encrypted' in socket;
    const attributes = `Max-Age=${Math.ceil(lifeMs / 1_000)}; HttpOnly; SameSite=Strict${isSecure ? '; Secure' : ''}`;
    response.appendHeader('set-cookie', `${this.#name}=${value}; ${attributes}`);
  }

  clear(response: ServerResponse): void {
    this.set(response, '', 0);
  }
}
