/**
 * Logs in with SASL, and keeps the Kafka library from re-authenticating.
 *
 * With `connections.max.reauth.ms`, Kafka gives each login a lifetime. The library would then log in again on the same
 * socket, from a timer, without holding back other requests. Kafka closes a connection on which such a request arrives
 * in the middle of a login. So the library isn't told the lifetime, and `KafkaConnection` changes to a new socket in
 * time. That also works after a pause of the process, and for lifetimes that are too long for a timer. And
 * the new login may have another principal, as the tokens of an assumed AWS role do.
 */
import {
  type Connection,
  ResponseError,
  type SASLOptions,
  saslOAuthBearer,
  saslPlain,
  saslScramSha,
} from '@platformatic/kafka';
import type { saslAuthenticateV2 } from '@platformatic/kafka/apis';
import type { LoginTokens } from './login-tokens.js';
import { codeIn } from './token-sources.js';

export interface PasswordLogin {
  readonly mechanism: 'PLAIN' | 'SCRAM-SHA-256' | 'SCRAM-SHA-512';
  readonly username: string;
  readonly password: string;
}

export interface TokenLogin {
  readonly mechanism: 'OAUTHBEARER';
  readonly tokens: LoginTokens;
  /** SASL extensions, such as Confluent Cloud's `logicalCluster`. */
  readonly extensions: Readonly<Record<string, string>>;
}

export type KafkaLogin = PasswordLogin | TokenLogin;
type Answer = saslAuthenticateV2.SaslAuthenticateResponse;
type Api = saslAuthenticateV2.SASLAuthenticationAPI;

/** Returns the library's options for `login`. After a login, calls `onLifetime` with its lifetime, which may be infinite. */
export function saslOptions(login: KafkaLogin, onLifetime: (ms: number) => void): SASLOptions {
  return {
    mechanism: login.mechanism,
    authenticate(_mechanism, connection, api, _username, _password, _token, callback) {
      const done = ([answer, lifetimeMs]: [Answer, number]): void => {
        onLifetime(lifetimeMs);
        callback(null, { ...answer, sessionLifetimeMs: 0n });
      };
      const work = 'tokens' in login ? withToken(login, api, connection) : withPassword(login, api, connection);
      work.then(done, (error: Error) => callback(error));
    },
  };
}

async function withPassword(login: PasswordLogin, api: Api, to: Connection): Promise<[Answer, number]> {
  const { mechanism, username, password } = login;
  const hash = mechanism === 'SCRAM-SHA-256' ? 'SHA-256' : 'SHA-512';
  const answer = await (mechanism === 'PLAIN'
    ? saslPlain.authenticate(api, to, username, password)
    : saslScramSha.authenticate(api, to, hash, username, password, saslScramSha.defaultCrypto));
  return [answer, sessionMs(answer)];
}

async function withToken({ tokens, extensions }: TokenLogin, api: Api, to: Connection): Promise<[Answer, number]> {
  const token = await tokens.get();
  const answer = await saslOAuthBearer.authenticate(api, to, token.value, extensions).catch((error: unknown) => {
    if (error instanceof ResponseError) return error['response'] as Answer;
    throw error;
  });
  // Kafka refuses a token with the error code 0 and a JSON text (RFC 7628). The library takes that for a success.
  if (answer.errorCode !== 0 || answer.authBytes.length > 0) {
    const status = codeIn(answer.authBytes.toString(), 'status');
    const remedy = "check the token's issuer, audience, scope and expiry, and extensions= in --log";
    throw tokens.refused(token, `Kafka refuses taskd's token${status === undefined ? '' : ` (${status})`}: ${remedy}`);
  }
  tokens.accepted(token, sessionMs(answer));
  // A broker may give the login no lifetime, and still deny requests once the token has expired.
  return [answer, Math.min(sessionMs(answer), token.leftMs())];
}

function sessionMs({ sessionLifetimeMs }: Answer): number {
  return sessionLifetimeMs > 0n ? Number(sessionLifetimeMs) : Number.POSITIVE_INFINITY;
}
