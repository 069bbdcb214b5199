/**
 * Chooses the proxy for a URL from the environment, by the rules that Node.js documents for `NODE_USE_ENV_PROXY`.
 * Node.js itself applies that variable only to its global agents.
 */
import { isIPv4 } from 'node:net';
import { invalid } from '../../base/errors.js';
import type { Environment } from '../process.js';

export interface ProxyServer {
  readonly url: URL;
  /** The environment variable that names this proxy. */
  readonly variable: string;
}

export class Proxies {
  readonly #http: ProxyServer | undefined;
  readonly #https: ProxyServer | undefined;
  /** The entries of `NO_PROXY`. */
  readonly #exceptions: readonly string[];

  /** Uses no proxy unless `NODE_USE_ENV_PROXY` is 1. Throws INVALID if a proxy's URL is invalid. */
  constructor(environment: Environment) {
    const variables = environment['NODE_USE_ENV_PROXY'] === '1' ? environment : {};
    this.#http = proxyIn(variables, 'http_proxy');
    this.#https = proxyIn(variables, 'https_proxy');
    this.#exceptions = (variables['no_proxy'] || variables['NO_PROXY'] || '')
      .split(',')
      .map((entry) => entry.trim().toLowerCase().replace(/\.$/, ''));
  }

  /** The logins as they are sent in `Proxy-Authorization`. A proxy's error page may quote that header. */
  get secrets(): string[] {
    return [this.#http, this.#https].flatMap((proxy) =>
      proxy?.url.password ? [Buffer.from(loginOf(proxy.url)).toString('base64')] : [],
    );
  }

  /** Returns undefined if `target` is reached directly. */
  for(target: URL): ProxyServer | undefined {
    const isSecure = target.protocol === 'https:';
    const proxy = isSecure ? this.#https : this.#http;
    if (proxy === undefined) return undefined;
    const host = target.hostname.replace(/\.$/, '');
    const port = target.port || (isSecure ? '443' : '80');
    return this.#exceptions.some((entry) => covers(entry, host, port)) ? undefined : proxy;
  }
}

function proxyIn(environment: Environment, name: string): ProxyServer | undefined {
  const variable = environment[name] ? name : name.toUpperCase();
  const text = environment[variable]?.trim();
  if (!text) return undefined;
  // The messages don't quote the value, because it may contain a password.
  const href = text.includes('://') ? text : `http://${text}`;
  if (!/^https?:/i.test(href) || !URL.canParse(href)) {
    throw invalid(`${variable} is not the URL of an HTTP or HTTPS proxy: write it as http://proxy.example.com:3128`);
  }
  const url = new URL(href);
  try {
    loginOf(url);
  } catch {
    throw invalid(`${variable} has a user name or password that is not percent-encoded UTF-8: write % as %25`);
  }
  return { url, variable };
}

const loginOf = ({ username, password }: URL): string => decodeURIComponent(`${username}:${password}`);

/** True if an entry of `NO_PROXY` applies. An IPv6 `host` is in brackets, which the entry may omit. */
function covers(entry: string, host: string, port: string): boolean {
  if (entry === '*' || entry === host || `[${entry}]` === host || entry === `${host}:${port}`) return true;
  if (entry.startsWith('.')) return `.${host}`.endsWith(entry);
  if (entry.startsWith('*.')) return host.endsWith(entry.slice(1));
  const [first = '', last = ''] = entry.split(/\s*-\s*/);
  return [first, last, host].every(isIPv4) && numberOf(first) <= numberOf(host) && numberOf(host) <= numberOf(last);
}

const numberOf = (ipv4: string): number => ipv4.split('.').reduce((sum, part) => sum * 256 + Number(part), 0);
