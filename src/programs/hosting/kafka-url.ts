import { type Address, isLoopback, parseAddress } from '../../runtime/net.js';
import { fileOptions, type KafkaUrl, passwordRemedy } from '../../server/kafka/url-parts.js';
import { InputError } from '../../text/input-error.js';
import { parsePath } from '../../text/paths.js';
import { parseCount } from '../../text/quantities.js';
import { parseChoice, parseSwitch, plainText } from '../../text/typed-text.js';

const tokenOptions = ['token-url', 'token-command', 'scope', 'audience', 'extensions'];
const optionNames: readonly string[] = ['replicas', 'tls', 'sasl', 'user', ...fileOptions, ...tokenOptions];
export const bucketOptionNames: readonly string[] = ['endpoint', 'region', 'path-style'];

/**
 * Hides passwords in the URLs of any scheme that occur in `text`, in case a user has put one there by mistake. Redacts the
 * password in `user:password@`, the value of every unknown option, the query of `token-url=`, and everything from
 * `token-command=` on.
 */
export function withoutPassword(text: string): string {
  const isKnown = (name: string): boolean => optionNames.includes(name) || bucketOptionNames.includes(name);
  return text.replace(/:\/\/(?:(?!token-command=)[^"'])*(?:token-command=(?:\\.|[^"\n])*)?/g, (url) =>
    url
      .replace(/(token-command=).*/, '$1…')
      .replace(/(token-url=[^&?]*\?)[^&]*/, '$1…')
      .replace(/(\/\/[^\s:@?]*:)[^\s?]*@/g, '$1…@')
      .replace(/([?&])([^=&\s]*)=[^&\s]*/g, (all, lead, name) => (isKnown(name) ? all : `${lead}${name}=…`)),
  );
}

export function parseKafkaUrl(text: string): KafkaUrl {
  const match = /^kafka:\/\/([^/?]*)(?:\/([^?]*))?(?:\?(.*))?$/is.exec(plainText(text));
  if (match === null) {
    throw new InputError('it must have the form kafka://HOST:9092,HOST:9092; for log output, see --log-level.');
  }
  const [, hosts = '', path = '', query = ''] = match;
  if (`${hosts}${path}`.includes('@') || /(?:^|&)password=/i.test(query)) {
    throw new InputError(`other users can see a command line: give the user with user=, and ${passwordRemedy}.`);
  }
  const prefix = path.replace(/\/$/, '') || 'taskd';
  if (!/^[A-Za-z0-9][\w.-]{0,199}$/.test(prefix)) {
    throw new InputError('the prefix of the topics must be 1 to 200 letters, digits, dots, dashes or underscores.');
  }
  const options = parseOptions(query, optionNames);
  const option = <T>(name: string, parse: (value: string) => T): T | undefined => {
    try {
      return options.has(name) ? parse(options.get(name)!) : undefined;
    } catch (error) {
      throw new InputError(`${name}= is wrong: ${(error as Error).message}`);
    }
  };
  const files = Object.fromEntries(
    fileOptions.filter((name) => options.has(name)).map((name) => [name, option(name, parsePath)]),
  );
  const mechanism = option('sasl', parseChoice(['plain', 'scram-sha-256', 'scram-sha-512', 'oauthbearer']));
  const stray = mechanism === 'oauthbearer' ? undefined : tokenOptions.find((name) => options.has(name));
  if (stray !== undefined) throw new InputError(`${stray}= needs sasl=oauthbearer.`);
  if (mechanism === 'oauthbearer' && options.has('token-url') === options.has('token-command'))
    throw new InputError('sasl=oauthbearer needs either token-url= or token-command=.');
  const command = options.get('token-command');
  const unused = command && ['user', 'password-file', 'scope', 'audience'].find((name) => options.has(name));
  if (unused) throw new InputError(`${unused}= has no effect with token-command=: remove it.`);
  for (const [given, needed] of [
    ['sasl', command === undefined ? 'user' : 'token-command'],
    ['user', 'sasl'],
    ['password-file', 'sasl'],
    ['cert', 'key'],
    ['key', 'cert'],
  ] as const) {
    if (options.has(given) && !options.has(needed)) throw new InputError(`${given}= needs ${needed}= too.`);
  }
  const hasCertificates = options.has('ca') || options.has('cert');
  const hasTls = option('tls', parseSwitch) ?? hasCertificates;
  if (hasCertificates && !hasTls)
    throw new InputError('certificates need TLS: either remove tls=, or remove both ca= and cert=.');
  const username = options.get('user')!;
  const fields = Object.fromEntries([...options].filter(([name]) => name === 'scope' || name === 'audience'));
  return {
    ...{ servers: hosts.split(',').map(parseServer), prefix, hasTls, files },
    replicas: option('replicas', parseCount(1, 9)) ?? 3,
    login:
      mechanism === 'oauthbearer'
        ? {
            mechanism: 'OAUTHBEARER',
            extensions: option('extensions', parseExtensions) ?? {},
            source: command ? { command } : { url: option('token-url', parseTokenUrl)!, clientId: username, fields },
          }
        : mechanism && { mechanism: mechanism.toUpperCase() as Uppercase<typeof mechanism>, username },
  };
}

function parseTokenUrl(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url === undefined || !/^https?:$/.test(url.protocol))
    throw new InputError("give the issuer's token endpoint, such as https://login.example.com/oauth2/token.");
  if (url.username !== '' || url.password !== '')
    throw new InputError(`give the client's id with user=, and ${passwordRemedy}.`);
  if (url.protocol === 'http:' && !isLoopback(url.hostname.replace(/^\[|\]$/g, '')))
    throw new InputError("use https, because the request has the client's secret.");
  return url.href;
}

/** RFC 7628 allows only letters in a name, and reserves `auth`. */
function parseExtensions(text: string): Record<string, string> {
  return Object.fromEntries(
    text.split(',').map((part) => {
      const match = /^(?!auth=)([A-Za-z]+)=([ -~]+)$/.exec(part.trim());
      if (match === null)
        throw new InputError('write NAME=VALUE,NAME=VALUE; a name has only letters, and is not "auth".');
      return [match[1], match[2]];
    }),
  );
}

function parseServer(text: string): Address {
  const address = parseAddress(text.trim()) ?? parseAddress(`${text.trim()}:9092`);
  if (address !== undefined && address.port !== 0) return address;
  throw new InputError(`${JSON.stringify(text)} is not the address of a Kafka broker, such as kafka-1:9092.`);
}

/**
 * Parses the URL's query. Unlike `URLSearchParams`, doesn't turn `+` into a space, because paths and user names can
 * contain `+`.
 */
export function parseOptions(query: string, names: readonly string[]): ReadonlyMap<string, string> {
  const options = new Map<string, string>();
  for (const part of query.split('&').filter(Boolean)) {
    const [, name = '', value = ''] = /^([^=]*)=?(.*)$/s.exec(part)!;
    if (!names.includes(name)) {
      // Don't quote it: it may be a part of the command, which may have a secret.
      if (options.has('token-command'))
        throw new InputError('an unknown option follows token-command=: write %26 for an & in the command.');
      throw new InputError(`there is no option ${JSON.stringify(name)}: use ${names.join(', ')}.`);
    }
    if (options.has(name) || value === '') throw new InputError(`give exactly one value for ${name}=.`);
    try {
      options.set(name, decodeURIComponent(value));
    } catch {
      throw new InputError(`${name}= has an invalid % escape: write %25 for a literal %.`);
    }
  }
  return options;
}
