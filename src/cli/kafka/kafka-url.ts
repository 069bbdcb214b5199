/** Parses `kafka://HOST:PORT,…/PREFIX?OPTION=VALUE&…`, and reads the files that it names. */
import { readFileSync } from 'node:fs';
import { InvalidArgumentError } from 'commander';
import { ErrorCode, TaskdError } from '../../base/errors.js';
import type { KafkaSettings } from '../../kafka/kafka-cluster.js';
import { type Address, parseAddress } from '../../runtime/net.js';
import { parsePath } from '../paths.js';
import { parseCount } from '../quantities.js';
import { parseChoice, parseSwitch, plainText } from '../typed-text.js';
import type { Environment } from '../variables.js';

export interface KafkaUrl {
  readonly servers: readonly Address[];
  readonly prefix: string;
  readonly replicas: number;
  readonly hasTls: boolean;
  readonly login:
    | { readonly mechanism: NonNullable<KafkaSettings['sasl']>['mechanism']; readonly username: string }
    | undefined;
  /** Paths, by the name of their option. */
  readonly files: Readonly<Partial<Record<(typeof fileOptions)[number], string>>>;
}

const fileOptions = ['ca', 'cert', 'key', 'password-file'] as const;
const optionNames: readonly string[] = ['replicas', 'tls', 'sasl', 'user', ...fileOptions];
const passwordVariable = 'TASKD_KAFKA_PASSWORD';
const passwordRemedy = `put the password into ${passwordVariable}, or name a file with password-file=`;

/**
 * Hides passwords in the Kafka URLs that occur in `text`, in case a user has put one there by mistake. Redacts the
 * password in `user:password@`, and the value of every unknown option.
 */
export function withoutPassword(text: string): string {
  const isKnown = (name: string): boolean => optionNames.includes(name);
  return text.replace(/kafka\w*:\/\/[^"']*/gi, (url) =>
    url
      .replace(/(\/\/[^\s:@?]*:)[^\s?]*@/, '$1…@')
      .replace(/([?&])([^=&\s]*)=[^&\s]*/g, (all, lead, name) => (isKnown(name) ? all : `${lead}${name}=…`)),
  );
}

export function parseKafkaUrl(text: string): KafkaUrl {
  const match = /^kafka:\/\/([^/?]*)(?:\/([^?]*))?(?:\?(.*))?$/is.exec(plainText(text));
  if (match === null) {
    throw new InvalidArgumentError(
      'it must have the form kafka://HOST:9092,HOST:9092; for log output, see --log-level.',
    );
  }
  const [, hosts = '', path = '', query = ''] = match;
  if (`${hosts}${path}`.includes('@') || /(?:^|&)password=/i.test(query)) {
    throw new InvalidArgumentError(
      `other users can see a command line: give the user with user=, and ${passwordRemedy}.`,
    );
  }
  const prefix = path.replace(/\/$/, '') || 'taskd';
  if (!/^[A-Za-z0-9][\w.-]{0,199}$/.test(prefix)) {
    throw new InvalidArgumentError(
      'the prefix of the topics must be 1 to 200 letters, digits, dots, dashes or underscores.',
    );
  }
  const options = parseOptions(query);
  const option = <T>(name: string, parse: (value: string) => T): T | undefined => {
    try {
      return options.has(name) ? parse(options.get(name)!) : undefined;
    } catch (error) {
      throw new InvalidArgumentError(`${name}= is wrong: ${(error as Error).message}`);
    }
  };
  const files = Object.fromEntries(
    fileOptions.filter((name) => options.has(name)).map((name) => [name, option(name, parsePath)]),
  );
  const mechanism = option('sasl', parseChoice(['plain', 'scram-sha-256', 'scram-sha-512']));
  for (const [given, needed] of [
    ['sasl', 'user'],
    ['user', 'sasl'],
    ['password-file', 'sasl'],
    ['cert', 'key'],
    ['key', 'cert'],
  ] as const) {
    if (options.has(given) && !options.has(needed)) throw new InvalidArgumentError(`${given}= needs ${needed}= too.`);
  }
  const hasCertificates = options.has('ca') || options.has('cert');
  const hasTls = option('tls', parseSwitch) ?? hasCertificates;
  if (hasCertificates && !hasTls)
    throw new InvalidArgumentError('certificates need TLS: either remove tls=, or remove both ca= and cert=.');
  return {
    ...{ servers: hosts.split(',').map(parseServer), prefix, hasTls, files },
    replicas: option('replicas', parseCount(1, 9)) ?? 3,
    login: mechanism && {
      mechanism: mechanism.toUpperCase() as Uppercase<typeof mechanism>,
      username: options.get('user')!,
    },
  };
}

function parseServer(text: string): Address {
  const address = parseAddress(text.trim()) ?? parseAddress(`${text.trim()}:9092`);
  if (address !== undefined && address.port !== 0) return address;
  throw new InvalidArgumentError(`${JSON.stringify(text)} is not the address of a Kafka broker, such as kafka-1:9092.`);
}

/**
 * Parses the URL's query. Unlike `URLSearchParams`, doesn't turn `+` into a space, because paths and user names can
 * contain `+`.
 */
function parseOptions(query: string): ReadonlyMap<string, string> {
  const options = new Map<string, string>();
  for (const part of query.split('&').filter(Boolean)) {
    const [, name = '', value = ''] = /^([^=]*)=?(.*)$/s.exec(part)!;
    if (!optionNames.includes(name)) {
      throw new InvalidArgumentError(`there is no option ${JSON.stringify(name)}: use ${optionNames.join(', ')}.`);
    }
    if (options.has(name) || value === '') throw new InvalidArgumentError(`give exactly one value for ${name}=.`);
    try {
      options.set(name, decodeURIComponent(value));
    } catch {
      throw new InvalidArgumentError(`${name}= has an invalid % escape: write %25 for a literal %.`);
    }
  }
  return options;
}

/**
 * Builds the connection settings: reads the files that the URL names, and takes the password from its file or from
 * `environment`. Throws INVALID if a file is unusable, or if the URL names a user but there is no password.
 */
export function kafkaSettings({ hasTls, login, files, ...url }: KafkaUrl, environment: Environment): KafkaSettings {
  const { 'password-file': typed, ...tls } = Object.fromEntries(
    Object.entries(files).map(([name, path]) => [name, read(name, path)]),
  );
  const password = typed?.split('\n')[0] ?? environment[passwordVariable] ?? '';
  if (login !== undefined && password === '') {
    throw new TaskdError(ErrorCode.INVALID, `the Kafka user "${login.username}" has no password: ${passwordRemedy}`);
  }
  return { ...url, tls: hasTls ? tls : undefined, sasl: login && { ...login, password } };
}

function read(option: string, path: string): string {
  let text: string;
  try {
    const bytes = readFileSync(path);
    text = new TextDecoder(bytes[0] === 0xff && bytes[1] === 0xfe ? 'utf-16le' : 'utf-8')
      .decode(bytes)
      .replace(/\r\n?/g, '\n');
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    throw new TaskdError(ErrorCode.INVALID, `${path} can't be read (${code}): correct ${option}= in the Kafka URL`);
  }
  if (option === 'password-file' || (text.includes('-----BEGIN ') && !text.includes('ENCRYPTED'))) return text;
  const remedy = "convert it with openssl; taskd reads neither Java's key stores nor keys with a passphrase";
  throw new TaskdError(ErrorCode.INVALID, `${path} (${option}=) is not a plain PEM file: ${remedy}`);
}
