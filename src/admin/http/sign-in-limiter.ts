import { createHash } from 'node:crypto';
import type { Logger } from '../../base/logger.js';
import { networkOf } from '../../runtime/by-host.js';
import { HttpProblem, problemOf } from './problems.js';

const failuresMax = 20;
const periodMs = 60_000;
/** The most hosts, and the most accepted secrets, that are remembered. The oldest is forgotten first. */
const rememberedMax = 10_000;
const logMs = 1_000;

/**
 * Limits the wrong secrets that one host can try: tokens, cookies and one-time links. After `failuresMax` different
 * ones within `periodMs`, the host's other secrets are refused unchecked until that period ends.
 *
 * Many people can share an address. So a program that repeats one expired token counts only once, and a secret that was
 * accepted before is always checked.
 */
export class SignInLimiter {
  readonly #logger: Logger;
  readonly #nowMs: () => number;
  readonly #failures = new Map<string, { readonly endsMs: number; readonly secrets: Set<string> }>();
  readonly #accepted = new Set<string>();
  #loggedMs = Number.NEGATIVE_INFINITY;

  /** `nowMs` is a monotonic clock. */
  constructor(logger: Logger, nowMs: () => number = () => performance.now()) {
    this.#logger = logger;
    this.#nowMs = nowMs;
  }

  /**
   * Returns the result of `check`, which verifies `secret`. A rejection that maps to the status 401 counts as a failure
   * of the address `client`. Over the limit, rejects with the status 429.
   */
  async attempt<T>(client: string, secret: string, check: () => Promise<T>): Promise<T> {
    const host = networkOf(client);
    const digest = createHash('sha256').update(secret).digest('base64');
    const failures = this.#failures.get(host);
    const leftMs = (failures?.endsMs ?? 0) - this.#nowMs();
    if (failures !== undefined && leftMs > 0 && failures.secrets.size >= failuresMax && !this.#accepted.has(digest)) {
      const seconds = Math.ceil(leftMs / 1_000);
      const text = `too many failed sign-ins from ${client}: check the token, and try again in ${seconds} s`;
      throw new HttpProblem(429, 'BUSY', text, { 'retry-after': String(seconds) });
    }
    try {
      const result = await check();
      this.#accepted.add(digest);
      forgetOldest(this.#accepted);
      return result;
    } catch (error) {
      const { status, message } = problemOf(error);
      if (status === 401) this.#fail(client, digest, message);
      throw error;
    }
  }

  #fail(client: string, digest: string, reason: string): void {
    const [host, nowMs] = [networkOf(client), this.#nowMs()];
    this.#accepted.delete(digest);
    let failures = this.#failures.get(host);
    if (failures === undefined || failures.endsMs <= nowMs) {
      failures = { endsMs: nowMs + periodMs, secrets: new Set() };
      this.#failures.delete(host);
      this.#failures.set(host, failures);
      forgetOldest(this.#failures);
    }
    if (failures.secrets.has(digest) || failures.secrets.size >= failuresMax) return;
    failures.secrets.add(digest);
    if (nowMs - this.#loggedMs < logMs) return;
    this.#loggedMs = nowMs;
    this.#logger.warn({ peer: client, reason }, 'a sign-in on the admin port was refused');
  }
}

function forgetOldest(entries: Set<string> | Map<string, unknown>): void {
  if (entries.size > rememberedMax) entries.delete(entries.keys().next().value!);
}
