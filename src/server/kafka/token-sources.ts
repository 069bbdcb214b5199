/**
 * Gets one OAuth token for Kafka, from an issuer or from a command. Errors never quote an answer or a command's output,
 * because either can contain a token.
 */
import type { Readable } from 'node:stream';
import { ErrorCode, TaskdError } from '../../base/errors.js';
import { fieldsInJson } from '../../base/objects.js';
import { ProxyError, sendRequest } from '../../runtime/node/http-request.js';
import { Proxies } from '../../runtime/node/proxies.js';
import { startShellCommand } from '../../runtime/node/shell-command.js';
import type { Environment } from '../../runtime/process.js';

export interface IssuedToken {
  readonly value: string;
  /** From `expires_in`, if the answer has it. */
  readonly lifetimeMs: number | undefined;
}

/** Rejects with UNAUTHENTICATED if a setting is probably wrong, and with NOT_READY if a retry may help. */
export interface TokenSource {
  /** For messages. */
  readonly name: string;
  fetch(signal: AbortSignal): Promise<IssuedToken>;
}

export interface TokenIssuer {
  readonly url: string;
  readonly clientId: string;
  /** Further fields of the request, such as `scope`. */
  readonly fields: Readonly<Record<string, string>>;
}

const answerBytesMax = 1024 * 1024;
/** The characters of a bearer token, by RFC 6750. */
const bearerToken = /^[\w.~+/-]+=*$/;

/** The grant `client_credentials` of RFC 6749. */
export function issuerSource(issuer: TokenIssuer, secret: string, environment: Environment): TokenSource {
  const { clientId, fields } = issuer;
  const url = new URL(issuer.url);
  const name = `the token issuer at ${url.host}`;
  const proxies = new Proxies(environment);
  const ask = async (isInBody: boolean, signal: AbortSignal): Promise<{ status: number; text: string }> => {
    const pair = Buffer.from(`${encodeURIComponent(clientId)}:${encodeURIComponent(secret)}`).toString('base64');
    const client = isInBody ? { client_id: clientId, client_secret: secret } : {};
    const body = new URLSearchParams({ grant_type: 'client_credentials', ...fields, ...client }).toString();
    const headers = {
      accept: 'application/json',
      'content-type': 'application/x-www-form-urlencoded',
      ...(isInBody ? {} : { authorization: `Basic ${pair}` }),
    };
    try {
      const answer = await sendRequest({ url, method: 'POST', headers, body, signal }, proxies);
      return { status: answer.statusCode!, text: await textOf(answer) };
    } catch (error) {
      const { code = 'no answer', message } = error as NodeJS.ErrnoException;
      if (/CERT|SIGNATURE|ISSUER/.test(code))
        throw wrong(`${name} failed certificate verification (${code}): name its authority in NODE_EXTRA_CA_CERTS`);
      const reason = error instanceof ProxyError ? message : code;
      throw new TaskdError(ErrorCode.NOT_READY, `${name} can't be reached (${reason}): check it, and token-url=`);
    }
  };
  // An issuer may accept a client's secret only in the header, or only in the body. Begin with what worked last.
  let isInBody = false;
  return {
    name,
    async fetch(signal) {
      let answer = await ask(isInBody, signal);
      const isRefused = [400, 401, 403].includes(answer.status);
      if (isRefused) {
        const second = await ask(!isInBody, signal);
        if (second.status === 200) isInBody = !isInBody;
        if (second.status === 200 || codeIn(answer.text, 'error') === 'invalid_client') answer = second;
      }
      const { status, text } = answer;
      const token = status === 200 ? tokenInJson(text) : undefined;
      if (token !== undefined) return token;
      const problem = `${name} answers ${[status, codeIn(text, 'error')].join(' ').trim()}`;
      if (status >= 500 || status === 408 || status === 429)
        throw new TaskdError(ErrorCode.NOT_READY, `${problem}: check the issuer`);
      throw wrong(
        isRefused
          ? `${problem} for the client "${clientId}": correct user=, scope= or audience= in --log, or the password`
          : `${problem}, without a token: set token-url= in --log to the issuer's token_endpoint`,
      );
    },
  };
}

/** Runs `command` in a shell. It prints a token, or JSON like an issuer's answer. */
export function commandSource(command: string, env: Environment): TokenSource {
  const name = 'the command in token-command=';
  return {
    name,
    async fetch(signal) {
      const started = startShellCommand(command, env, signal);
      const [output, problem] = await Promise.all([textOf(started.output).catch(() => ''), started.failure]);
      if (problem !== undefined) throw wrong(`${name} ${problem}: run it by hand, as taskd's user, to see why`);
      const value = output.trim();
      const token = bearerToken.test(value) ? { value, lifetimeMs: undefined } : tokenInJson(value);
      if (token !== undefined) return token;
      throw wrong(`${name} printed no token: make it print only the token, or JSON with access_token`);
    },
  };
}

/** Returns a field of a JSON object if it is an error code such as `invalid_client`, which is safe to show. */
export function codeIn(json: string, field: string): string | undefined {
  const code = fieldsInJson(json)[field];
  return typeof code === 'string' && /^[a-z]{1,20}(?:_[a-z]{1,20}){1,3}$/.test(code) ? code : undefined;
}

function tokenInJson(json: string): IssuedToken | undefined {
  const { access_token: value, expires_in: seconds } = fieldsInJson(json);
  if (typeof value !== 'string' || !bearerToken.test(value)) return undefined;
  // Some issuers send the number as a string.
  return { value, lifetimeMs: Number(seconds) > 0 ? 1000 * Number(seconds) : undefined };
}

/** Returns an empty text for a stream that is too long to be a token. */
async function textOf(stream: Readable): Promise<string> {
  let text = '';
  for await (const chunk of stream.setEncoding('utf8')) {
    text += chunk;
    if (text.length > answerBytesMax) return '';
  }
  return text;
}

const wrong = (message: string): TaskdError => new TaskdError(ErrorCode.UNAUTHENTICATED, message);
