import { doubledMs } from '../base/doubling.js';
import type { Random } from '../runtime/random.js';

/** Initial upper bound of the backoff. The bound doubles after each failed round, up to `waitMsMax`. */
export const firstWaitMs = 500;
export const waitMsMax = 2_000;
/**
 * A session (a connection to a name server) that ends within this time counts as short. One short session has no
 * effect. Each further short session in a row doubles the upper bound of the backoff.
 */
const shortSessionMs = 10_000;
/** For this long after a server has failed, it is tried after the other servers. */
const failedMs = 30_000;

export interface ServerTry {
  /** Number of the server, from 0. */
  readonly server: number;
  /** How long to wait before the attempt. */
  readonly waitMs: number;
}

/**
 * Decides which name server to try next, and when. Pure. In each *round*, every server is tried at most once. The
 * methods are called in these sequences:
 *
 *   next ─▶ failed ─▶ next ─▶ … ─▶ failed    all servers have failed; a new round begins, with longer waits
 *   next ─▶ reached ─▶ lost                  a session was opened and has ended; a new round begins
 *
 * Each round has a random order, so that clients spread evenly over the servers, both at startup and after a server
 * fails. Servers that failed recently come later in the round, and the server whose session has just ended comes last.
 * Each wait is a random time between 0 and an upper bound (full jitter), so that the clients of a failed server don't
 * all reconnect at once.
 */
export class ServerOrder {
  readonly #count: number;
  readonly #random: Random;
  readonly #failedMs = new Map<number, number>();
  #round: number[] = [];
  #failedRounds = 0;
  #shortSessions = 0;
  #left: number | undefined;
  #reachedMs = 0;
  #isFirst = true;

  constructor(count: number, random: Random) {
    this.#count = count;
    this.#random = random;
  }

  next(nowMs: number): ServerTry {
    if (this.#round.length === 0) this.#round = this.#draw(nowMs);
    const server = this.#round.shift()!;
    // Don't wait before the first attempt, because clients start at different times anyway.
    const waitMs = this.#isFirst ? 0 : this.#random.unit() * this.#waitMsMax;
    this.#isFirst = false;
    return { server, waitMs };
  }

  /**
   * Call this if the server couldn't be reached or isn't ready. Returns true if it was the last server of the round, so
   * all of them have failed.
   */
  failed(server: number, nowMs: number): boolean {
    this.#failedMs.set(server, nowMs);
    if (this.#round.length > 0) return false;
    this.#failedRounds++;
    return true;
  }

  reached(server: number, nowMs: number): void {
    this.#failedMs.delete(server);
    this.#round = [];
    this.#failedRounds = 0;
    this.#reachedMs = nowMs;
  }

  /** Call this when the session with this server has ended. */
  lost(server: number, nowMs: number): void {
    this.#left = server;
    this.#round = [];
    this.#shortSessions = nowMs - this.#reachedMs >= shortSessionMs ? 0 : this.#shortSessions + 1;
  }

  /** Returns all servers except `server`, in random order. */
  others(server: number): number[] {
    return this.#shuffled().filter((each) => each !== server);
  }

  get #waitMsMax(): number {
    return doubledMs(firstWaitMs, waitMsMax, this.#failedRounds + Math.max(0, this.#shortSessions - 1));
  }

  #draw(nowMs: number): number[] {
    const rank = (server: number): number => {
      if (server === this.#left) return 2;
      return nowMs - (this.#failedMs.get(server) ?? Number.NEGATIVE_INFINITY) < failedMs ? 1 : 0;
    };
    // The sort is stable, so servers of equal rank stay in random order.
    const round = this.#shuffled().sort((a, b) => rank(a) - rank(b));
    this.#left = undefined;
    return round;
  }

  #shuffled(): number[] {
    const servers = Array.from({ length: this.#count }, (_, i) => i);
    for (let i = servers.length - 1; i > 0; i--) {
      const j = this.#random.below(i + 1);
      [servers[i], servers[j]] = [servers[j]!, servers[i]!];
    }
    return servers;
  }
}
