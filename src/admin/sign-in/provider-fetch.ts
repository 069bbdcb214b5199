/** Sends the requests of the OpenID library the way alarms are sent, so that the proxy variables apply. */
import type { CustomFetch } from 'openid-client';
import { sendRequest } from '../../runtime/node/http-request.js';
import type { Proxies } from '../../runtime/node/proxies.js';

// Node.js loads its implementation of fetch when this is first read. That must not wait for the first sign-in.
const { Response } = globalThis;
const answerBytesMax = 4 * 1024 * 1024;

/** Doesn't follow redirects. Fails with a TypeError as `fetch` does, which the library passes on unchanged. */
export function fetchThrough(proxies: Proxies): CustomFetch {
  return async (url, { method, headers, body, signal = new AbortController().signal }) => {
    try {
      // The code flow sends only forms.
      const request = { url: new URL(url), method, headers, body: body?.toString(), signal };
      const answer = await sendRequest(request, proxies);
      const parts: Buffer[] = [];
      let bytes = 0;
      for await (const part of answer as AsyncIterable<Buffer>) {
        bytes += part.length;
        if (bytes > answerBytesMax) throw new Error(`the answer is larger than ${answerBytesMax} bytes`);
        parts.push(part);
      }
      const fields = Object.entries(answer.headers).map(([name, value]): [string, string] => [name, String(value)]);
      return new Response(bytes === 0 ? null : Buffer.concat(parts), { status: answer.statusCode!, headers: fields });
    } catch (error) {
      // If all addresses of a host fail, the error has a code but no message.
      const { message, code } = error as NodeJS.ErrnoException;
      throw signal.aborted ? signal.reason : new TypeError(message || code);
    }
  };
}
