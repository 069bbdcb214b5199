/** The addresses at which the gateway may call executors: `--allow-host`. */
import { lookup } from 'node:dns/promises';
import { BlockList, isIP, type LookupFunction } from 'node:net';
import { type HostPattern, parseHostPattern } from '../processors/http/allowed-hosts.js';
import { HostLookups, type Resolve } from '../runtime/node/host-lookups.js';
import { InputError } from '../text/input-error.js';

/** If DNS hasn't answered after this long, its last answer is used. */
const lookupMs = 1_000;

export type HostRule = BlockList | (HostPattern & { readonly hasPort: boolean });

/** Parses `ADDRESS/BITS` or `[SCHEME://][*.]HOST[:PORT]`. */
export function parseHostRule(text: string): HostRule {
  const [, address, bits] = /^([\da-f.:]+)\/(\d+)$/i.exec(text) ?? [];
  try {
    if (address === undefined) return { ...parseHostPattern(text), hasPort: /:\d+\/?$/.test(text) };
    const network = new BlockList();
    network.addSubnet(address, Number(bits), familyOf(address));
    return network;
  } catch {
    throw new InputError('give one network or host, such as 10.0.0.0/8, *.jobs.example.com or 10.0.0.5:9999.');
  }
}

function familyOf(address: string): 'ipv4' | 'ipv6' {
  return isIP(address) === 6 ? 'ipv6' : 'ipv4';
}

/** Returns the URL to which the name of a call is appended. Undefined if `address` is not a plain HTTP URL. */
export function baseOf(address: string): URL | undefined {
  if (!/^https?:\/\/[^\s?#@\\]+$/i.test(address) || !URL.canParse(address)) return undefined;
  return new URL(address.endsWith('/') ? address : `${address}/`);
}

/** A URL is allowed if a rule matches its host as written, or else the IP address to which the gateway connects. */
export class ExecutorHosts {
  readonly #rules: readonly HostRule[];
  readonly #lookup: LookupFunction;

  constructor(rules: readonly HostRule[], resolve: Resolve = lookup) {
    this.#rules = rules;
    this.#lookup = new HostLookups(resolve).option(lookupMs);
  }

  /** Resolves with the reason why `url` can't be called, or with undefined. */
  problem(url: URL): Promise<string | undefined> {
    const host = unbracketed(url.hostname);
    if (this.#allows(url, host)) return Promise.resolve(undefined);
    if (isIP(host) !== 0) return Promise.resolve(notAllowed(url));
    return new Promise((resolve) => this.lookupFor(url)(host, { all: true }, (error) => resolve(error?.message)));
  }

  /**
   * The option `lookup` for a connection to `url`. It yields only allowed addresses, so a name can't be pointed elsewhere
   * after its check. Node.js skips the lookup for an IP address, so check `problem` first.
   */
  lookupFor(url: URL): LookupFunction {
    return (host, options, callback) =>
      this.#lookup(host, { ...options, all: true }, (error, found) => {
        if (error !== null || typeof found === 'string') return callback(error, '');
        const allowed = this.#allows(url, host) ? found : found.filter(({ address }) => this.#allows(url, address));
        if (allowed.length === 0) callback(new Error(notAllowed(url)), '');
        else if (options.all) callback(null, allowed);
        else callback(null, allowed[0]!.address, allowed[0]!.family);
      });
  }

  #allows({ protocol, port }: URL, host: string): boolean {
    return this.#rules.some((rule) => {
      if (rule instanceof BlockList) return isIP(host) !== 0 && rule.check(host, familyOf(host));
      return rule.origins.some(
        (origin) =>
          origin.protocol === protocol &&
          (!rule.hasPort || origin.port === port) &&
          (rule.isWildcard ? host.endsWith(`.${origin.hostname}`) : host === unbracketed(origin.hostname)),
      );
    });
  }
}

function unbracketed(hostname: string): string {
  return hostname.replace(/^\[|\]$/g, '');
}

function notAllowed({ origin }: URL): string {
  return `${origin} is not an allowed host: add it or its network to the gateway's --allow-host`;
}
