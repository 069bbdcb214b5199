/** Reads the `--sign-in` file: an OpenID Connect provider, and the rights of its groups. */
import { z } from 'zod';
import { invalid } from '../../base/errors.js';
import { isRight, uselessRight } from '../../net/rpc/access.js';
import { isLoopback } from '../../runtime/net.js';
import { Proxies } from '../../runtime/node/proxies.js';
import type { Environment } from '../../runtime/process.js';
import { InputError } from '../../text/input-error.js';
import { attempt, parseSettingsFile, secretSetting, unlessMissing } from '../../text/settings-file.js';
import { readTextFile } from '../../text/text-file.js';
import { splitList } from '../../text/typed-text.js';

export interface ProviderSettings {
  readonly issuer: URL;
  readonly clientId: string;
  /** Undefined for a public client, which PKCE alone protects. */
  readonly clientSecret?: string | undefined;
  /** The claim that lists a person's groups. If no claim has this name, dots in it lead into nested claims. */
  readonly groupsClaim: string;
  /** The rights of each group. A person gets the rights of all their groups. */
  readonly groups: ReadonlyMap<string, readonly string[]>;
  /** From the environment, not from the file. */
  readonly proxies: Proxies;
}

const fileBytesMax = 1024 * 1024;

/** Throws INVALID if the file is invalid. The message gives the line number and suggests a fix. */
export function readProviderFile(path: string, environment: Environment): ProviderSettings {
  try {
    const text = readTextFile(path, fileBytesMax);
    const settings = parseSettingsFile(text, path, schemaOf(path, environment), 'docs/operate/sign-in.md');
    return { ...settings, proxies: new Proxies(environment) };
  } catch (error) {
    throw error instanceof InputError ? invalid(`--sign-in: ${error.message}`) : error;
  }
}

function schemaOf(path: string, environment: Environment): z.ZodType<Omit<ProviderSettings, 'proxies'>> {
  const word = z
    .union([z.string(), z.number().transform(String)], { error: unlessMissing('must be text') })
    .pipe(z.string().trim().min(1, 'it is empty'));
  const rights = z
    .union([z.string(), z.array(z.string())], { error: 'must be a list of rights, such as [view, manage:mail]' })
    .transform((given, context) => attempt(context, () => parseRights([given].flat().flatMap(splitList))));
  return z.strictObject({
    issuer: word.transform((text, context) => attempt(context, () => parseIssuer(text))),
    clientId: word,
    clientSecret: secretSetting(path, environment, (text) => text).optional(),
    groupsClaim: word.default('groups'),
    groups: z
      .record(z.string(), rights, { error: unlessMissing('must give the rights of each group, such as "ops: admin"') })
      .transform((groups) => new Map(Object.entries(groups).map(([name, each]) => [name.normalize('NFC'), each])))
      .refine(({ size }) => size > 0, 'it is empty, so nobody could sign in: add a group, such as "ops: admin"'),
  });
}

function parseIssuer(text: string): URL {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  const isLocal = url?.protocol === 'http:' && isLoopback(url.hostname.replace(/^\[|\]$/g, ''));
  if (url === undefined || (url.protocol !== 'https:' && !isLocal)) {
    throw new InputError('must be an address that begins with https://; http:// is only for this machine');
  }
  // The library doesn't compare the issuer if it is given the address of the discovery document.
  if (url.pathname.includes('/.well-known/')) throw new InputError('leave out /.well-known/ and all that follows');
  return url;
}

function parseRights(list: readonly string[]): string[] {
  const rights = list.flatMap((each) => each.split(/\s+/)).filter(Boolean);
  if (rights.length === 0) throw new InputError('it has no right: give one, such as view, or remove the group');
  for (const right of rights) {
    if (!isRight(right) || right === 'node') {
      throw new InputError(`"${right}" is not a right for people: use admin, view, or VERB:NAME, such as manage:mail`);
    }
    const useless = uselessRight(right);
    if (useless !== undefined) throw new InputError(useless);
  }
  return rights;
}
