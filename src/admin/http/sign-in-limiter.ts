import { createHash } from 'node:crypto';
import { BoundedMap } from '../../base/bounded-map.js';
import type { Logger } from '../../base/logger.js';
import { networkOf } from '../../runtime/by-host.js';
import { HttpProblem, problemOf } from './problems.js';

const failuresMax = 20;
const periodMs = 60_000;
/** The most hosts that are remembered. The oldest is forgotten first. */
const rememberedMax = 10_000;
const logMs = 1_000;

/**
 * Counts the wrong secrets that one host tries: tokens, cookies and one-time links. After `failuresMax` different ones
 * within `periodMs`, the host's other wrong secrets get the status 429 until that period ends.
 *
 * Many people can share an address. So every secret is checked and a valid one always passes, and a program that
 * repeats one expired token counts only once. Secrets are too long to be guessed.
 */
export class SignInLimiter {
  readonly #logger: Logger;
  readonly #nowMs: () => number;
  readonly #failures = new BoundedMap<string, { readonly endsMs: number; readonly secrets: Set<string> }>(
    rememberedMax,
    'drop oldest',
  );
  #loggedMs = Number.NEGATIVE_INFINITY;

  /** `nowMs` is a monotonic clock. */
  constructor(logger: Logger, nowMs: () => number = () => performance.now()) {
    this.#logger = logger;
    this.#nowMs = nowMs;
  }

  /**
   * Returns the result of `check`, which verifies `secret`. A rejection that maps to the status 401 counts as a failure
   * of the address `client`. Over the limit, a failure has the status 429 instead.
   */
  async attempt<T>(client: string, secret: string, check: () => Promise<T>): Promise<T> {
    try {
      return await check();
    } catch (error) {
      const { status, message } = problemOf(error);
      if (status === 401) this.#fail(client, secret, message);
      throw error;
    }
  }

  /** Throws if the host is over its limit. */
  #fail(client: string, secret: string, reason: string): void {
    const [host, nowMs] = [networkOf(client), this.#nowMs()];
    let failures = this.#failures.get(host);
    if (failures === undefined || failures.endsMs <= nowMs) {
      failures = { endsMs: nowMs + periodMs, secrets: new Set() };
      this.#failures.setNewest(host, failures);
    }
    const digest = createHash('sha256').update(secret).digest('base64');
    if (failures.secrets.has(digest)) return;
    if (failures.secrets.size >= failuresMax) {
      const seconds = String(Math.ceil((failures.endsMs - nowMs) / 1_000));
      const text = `too many failed sign-ins from ${client}, and this one failed too: ${reason}`;
      throw new HttpProblem(429, 'BUSY', text, { 'retry-after': seconds });
    }
    failures.secrets.add(digest);
    if (nowMs - this.#loggedMs < logMs) return;
    this.#loggedMs = nowMs;
    this.#logger.warn({ peer: client, reason }, 'a sign-in on the admin port was refused');
  }
}
