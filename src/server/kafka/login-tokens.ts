/**
 * The OAuth token that all of a process's connections to Kafka share. It is renewed in the background, so a login
 * doesn't wait for the issuer. If a renewal fails, the old token is used until it expires.
 */
import { doubledMs } from '../../base/doubling.js';
import { ErrorCode, Retry, TaskdError } from '../../base/errors.js';
import { loggedText } from '../../base/logged-error.js';
import { LoggedReasons } from '../../base/logged-reasons.js';
import { fieldsInJson } from '../../base/objects.js';
import { elapsedMs, type Timer } from '../../runtime/clock.js';
import type { Runtime } from '../../runtime/runtime.js';
import { failAfter } from '../../runtime/waiting.js';
import type { TokenSource } from './token-sources.js';

export interface LoginToken {
  readonly value: string;
  /** The time until the token expires. Infinite if that is unknown. */
  leftMs(): number;
}

const fetchMs = 30_000;
/** A token is renewed after this share of its lifetime, which leaves the rest for retries. */
const renewalShare = 0.5;
/** The renewal interval for a token whose lifetime is unknown. */
const unknownRenewalMs = 60_000;
const renewalMsMax = 3_600_000;
/** The shortest pause between two requests for a token. After failures it doubles, up to `pauseMsMax`. */
const pauseMs = 500;
const pauseMsMax = 10_000;

export class LoginTokens {
  readonly #runtime: Pick<Runtime, 'clock' | 'logger'>;
  readonly #source: TokenSource;
  readonly #logged = new LoggedReasons();
  #token: LoginToken | undefined;
  #fetching: { readonly token: Promise<LoginToken>; readonly controller: AbortController } | undefined;
  #next: { readonly atMs: number; readonly timer: Timer } | undefined;
  /** Why the last renewal failed. */
  #failure: TaskdError | undefined;
  /** The renewals since Kafka last accepted a token. */
  #tries = 0;
  #hasWorked = false;
  #isClosed = false;

  constructor(runtime: Pick<Runtime, 'clock' | 'logger'>, source: TokenSource) {
    this.#runtime = runtime;
    this.#source = source;
  }

  /** Waits only if there is no valid token. Between a failed renewal and the next one, it then rejects at once. */
  async get(): Promise<LoginToken> {
    if (this.#isClosed) throw temporary('the connection to Kafka is closed');
    if (this.#token !== undefined && this.#token.leftMs() > 0) return this.#token;
    if (this.#fetching === undefined && this.#failure !== undefined) throw this.#failure;
    return this.#renew();
  }

  /** Call this after a login. `sessionMs` is how long Kafka says that it lasts, and may be infinite. */
  accepted(token: LoginToken, sessionMs: number): void {
    this.#hasWorked = true;
    if (token !== this.#token) return;
    if (this.#failure === undefined) this.#tries = 0;
    if (!Number.isFinite(token.leftMs())) this.#renewWithin(renewalShare * sessionMs);
  }

  /** Call this if Kafka has refused a token. Brings the renewal forward, and returns the error for the login. */
  refused(token: LoginToken, message: string): TaskdError {
    if (token === this.#token) this.#renewWithin(this.#pauseMs());
    return this.#judged(new TaskdError(ErrorCode.UNAUTHENTICATED, message));
  }

  close(): void {
    this.#isClosed = true;
    this.#next?.timer.cancel();
    this.#fetching?.controller.abort();
  }

  #renew(): Promise<LoginToken> {
    if (this.#fetching !== undefined) return this.#fetching.token;
    this.#next?.timer.cancel();
    this.#next = undefined;
    this.#tries++;
    const controller = new AbortController();
    const token = this.#fetch(controller).then(
      (token) => {
        this.#fetching = this.#failure = undefined;
        this.#token = token;
        const leftMs = token.leftMs();
        this.#renewWithin(Number.isFinite(leftMs) ? Math.min(renewalShare * leftMs, renewalMsMax) : unknownRenewalMs);
        this.#runtime.logger[this.#logged.clear() ? 'info' : 'debug']({}, 'got a new token for Kafka');
        return token;
      },
      (error: TaskdError) => {
        this.#fetching = undefined;
        this.#failure = this.#judged(error);
        this.#renewWithin(this.#pauseMs());
        if (this.#token !== undefined && !this.#isClosed && this.#logged.add(error.message))
          this.#runtime.logger.warn({ reason: loggedText(error) }, 'the token for Kafka was not renewed; trying again');
        throw this.#failure;
      },
    );
    this.#fetching = { token, controller };
    return token;
  }

  async #fetch(controller: AbortController): Promise<LoginToken> {
    const { clock } = this.#runtime;
    const beganMs = elapsedMs(clock);
    const { value, lifetimeMs } = await failAfter(clock, fetchMs, this.#source.fetch(controller.signal), () => {
      controller.abort();
      return temporary(`${this.#source.name} gave no token within ${fetchMs / 1000} s: check it, and the network`);
    });
    const nowMs = elapsedMs(clock);
    const { exp } = fieldsInJson(Buffer.from(value.split('.')[1] ?? '', 'base64url').toString());
    const statedMs = lifetimeMs === undefined ? nowMs + 1000 * Number(exp) - clock.wallMs() : beganMs + lifetimeMs;
    // If a new token seems to have expired, this machine's clock may be wrong. Let Kafka decide.
    const expiresMs = statedMs > nowMs ? statedMs : Number.POSITIVE_INFINITY;
    return { value, leftMs: () => expiresMs - elapsedMs(clock) };
  }

  #renewWithin(ms: number): void {
    const { clock } = this.#runtime;
    const delayMs = Math.max(ms, pauseMs);
    const atMs = clock.monotonicMs() + delayMs;
    if (this.#isClosed || this.#fetching !== undefined || atMs >= (this.#next?.atMs ?? Number.POSITIVE_INFINITY))
      return;
    this.#next?.timer.cancel();
    this.#next = { atMs, timer: clock.timer(delayMs, () => void this.#renew().catch(() => {})) };
  }

  #pauseMs(): number {
    return doubledMs(pauseMs, pauseMsMax, Math.max(0, this.#tries - 1));
  }

  /** A wrong setting fails the start. Once a token has worked, the settings are right, so any failure is retried. */
  #judged(error: TaskdError): TaskdError {
    return error.code === ErrorCode.UNAUTHENTICATED && !this.#hasWorked ? error : temporary(error.message);
  }
}

function temporary(message: string): TaskdError {
  return new TaskdError(ErrorCode.NOT_READY, message, { retry: Retry.AFTER, retryAfterMs: pauseMs });
}
