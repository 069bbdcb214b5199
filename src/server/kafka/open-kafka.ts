/** Opens the Kafka cluster that a URL names. The Kafka library is optional, so its code is loaded only here. */

import { readFileSync } from 'node:fs';
import { setDefaultAutoSelectFamilyAttemptTimeout } from 'node:net';
import { ErrorCode, TaskdError } from '../../base/errors.js';
import { secretVariable } from '../../base/secrets.js';
import { addressAttempts } from '../../runtime/node/address-attempts.js';
import { pemBlocks } from '../../runtime/node/pem.js';
import type { Environment } from '../../runtime/process.js';
import type { Runtime } from '../../runtime/runtime.js';
import { decodedText } from '../../text/encoding.js';
import type { KafkaCluster, KafkaSettings } from './kafka-cluster.js';
import type { KafkaLogin } from './login.js';
import { LoginTokens } from './login-tokens.js';
import { commandSource, issuerSource } from './token-sources.js';
import { type KafkaUrl, passwordRemedy, passwordVariable } from './url-parts.js';

/** Version 1 of the library lacks this entry point. */
function checkLibrary(): void {
  try {
    import.meta.resolve('@platformatic/kafka/apis');
  } catch (cause) {
    const needed = '@platformatic/kafka@2.20.0';
    const remedy = `run "npm install ${needed}" where taskd is installed, with -g if taskd is global`;
    const message = `taskd needs the package ${needed} for Kafka, which is missing or older: ${remedy}`;
    throw new TaskdError(ErrorCode.NOT_FOUND, message, { cause });
  }
}

/**
 * Returns a `KafkaCluster` that is not connected yet. If Kafka is unavailable, the cluster's methods `connect` and
 * `open` retry each of their steps for up to `waitMs`.
 */
export async function kafkaCluster(
  runtime: Runtime,
  url: KafkaUrl,
  waitMs: number,
  environment: Environment,
): Promise<KafkaCluster> {
  const settings = kafkaSettings(runtime, url, environment);
  checkLibrary();
  const { KafkaCluster } = await import('./kafka-cluster.js');
  // The Kafka library takes no socket options, so change the default. Only taskd's own programs run this code.
  setDefaultAutoSelectFamilyAttemptTimeout(addressAttempts().autoSelectFamilyAttemptTimeout);
  return new KafkaCluster(runtime, settings, waitMs);
}

/**
 * Builds the connection settings: reads the files that the URL names, and takes the password from its file or from
 * `environment`. Throws INVALID if a file is unusable, or if the URL names a user but there is no password.
 */
export function kafkaSettings(
  runtime: Pick<Runtime, 'clock' | 'logger'>,
  { hasTls, login, files, ...url }: KafkaUrl,
  environment: Environment,
): KafkaSettings {
  const { 'password-file': typed, ...tls } = Object.fromEntries(
    Object.entries(files).map(([name, path]) => [name, read(name, path)]),
  );
  const passwordOf = (user: string): string => {
    const password = typed?.split(/[\r\n]/)[0] ?? secretVariable(environment, passwordVariable);
    if (password) return password;
    throw new TaskdError(ErrorCode.INVALID, `the Kafka user "${user}" has no password: ${passwordRemedy}`);
  };
  let sasl: KafkaLogin | undefined;
  if (login?.mechanism === 'OAUTHBEARER') {
    const { source: from, ...rest } = login;
    const source =
      'command' in from
        ? commandSource(from.command, environment)
        : issuerSource(from, passwordOf(from.clientId), environment);
    sasl = { ...rest, tokens: new LoginTokens(runtime, source) };
  } else sasl = login && { ...login, password: passwordOf(login.username) };
  return { ...url, tls: hasTls ? tls : undefined, sasl };
}

function read(option: string, path: string): string {
  let bytes: Buffer;
  try {
    bytes = readFileSync(path);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    throw new TaskdError(ErrorCode.INVALID, `${path} can't be read (${code}): correct ${option}= in the Kafka URL`);
  }
  if (option === 'password-file') {
    const text = decodedText(bytes);
    if (text !== undefined) return text;
    throw new TaskdError(ErrorCode.INVALID, `${path} (${option}=) is not text: save it as UTF-8`);
  }
  const pem = pemBlocks(bytes).join('');
  if (pem !== '' && !pem.includes('ENCRYPTED')) return pem;
  const remedy = "convert it with openssl; taskd reads neither Java's key stores nor keys with a passphrase";
  throw new TaskdError(ErrorCode.INVALID, `${path} (${option}=) is not a plain PEM file: ${remedy}`);
}
