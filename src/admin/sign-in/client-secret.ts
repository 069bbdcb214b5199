/**
 * Adds the client's secret to requests for tokens. A provider lists the methods that it knows, but may accept only the
 * one that is registered for the client. So unless the file sets the method, a refused request is sent again with the
 * other one.
 */
import type { CustomFetch, CustomFetchOptions, ServerMetadata } from 'openid-client';
import type { ClientAuthMethod, ProviderSettings } from './provider-file.js';

export class ClientSecret {
  readonly #settings: ProviderSettings;
  #accepted: ClientAuthMethod | undefined;

  constructor(settings: ProviderSettings) {
    this.#settings = settings;
  }

  addTo(fetch: CustomFetch, server: ServerMetadata): CustomFetch {
    const { clientId, clientSecret, clientAuthMethod } = this.#settings;
    if (clientSecret === undefined) return fetch;
    // The body is preferred, because providers disagree on how to decode a secret from a header.
    const takesPost = server.token_endpoint_auth_methods_supported?.includes('client_secret_post') === true;
    return async (url, request) => {
      if (!(request.body instanceof URLSearchParams && request.body.has('grant_type'))) return fetch(url, request);
      const first = clientAuthMethod ?? this.#accepted ?? (takesPost ? 'client_secret_post' : 'client_secret_basic');
      const answer = await fetch(url, withSecret(request, first, clientId, clientSecret));
      if (clientAuthMethod !== undefined || !(await refusesClient(answer))) return answer;
      const other = first === 'client_secret_post' ? 'client_secret_basic' : 'client_secret_post';
      const second = await fetch(url, withSecret(request, other, clientId, clientSecret));
      if (await refusesClient(second)) return answer;
      // Also if the first request has used the code up: the next sign-in then succeeds.
      this.#accepted = other;
      return second;
    };
  }
}

function withSecret(
  request: CustomFetchOptions,
  method: ClientAuthMethod,
  id: string,
  secret: string,
): CustomFetchOptions {
  const body = new URLSearchParams(request.body as URLSearchParams);
  if (method === 'client_secret_post') {
    body.set('client_secret', secret);
    return { ...request, body };
  }
  body.delete('client_id');
  // This leaves "-", "_", "." and "~" alone, so most secrets also work at providers that don't decode the header.
  const pair = Buffer.from(`${encodeURIComponent(id)}:${encodeURIComponent(secret)}`).toString('base64');
  return { ...request, body, headers: { ...request.headers, authorization: `Basic ${pair}` } };
}

/** Providers refuse a client with many different errors, but agree on the error for a wrong code. */
async function refusesClient(answer: Response): Promise<boolean> {
  return [400, 401, 403].includes(answer.status) && !(await answer.clone().text()).includes('"invalid_grant"');
}
