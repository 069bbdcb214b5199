/**
 * Replicates the token list and the cluster's keys to the other brokers. In an *exchange*, two brokers merge their
 * token lists.
 *
 * - Each token command first exchanges lists with a majority of the brokers. A change is acknowledged only after it has
 *   reached a majority. Any two majorities overlap, so each command sees all acknowledged changes.
 * - A broker without the keys has no list, and doesn't count towards a majority. Such a broker might have lost its
 *   disk. A change that it had acknowledged might then survive on just one other broker. Before the keyless broker
 *   counts again, it must get a list with that change. So a broker sends it the keys and the list only after an
 *   exchange with every other broker.
 * - While a cluster grows, a broker with the short list counts two of three as a majority. Three of five might have
 *   none of these two. So a broker with the long list sends no keys until no broker can start with the short list.
 *   Until then the added brokers don't count, and its majority consists of all three first brokers.
 * - No request can fetch the keys, so a token is not enough to obtain them. A broker only pushes the keys, and only to
 *   the addresses in its own `--brokers`.
 */
import { ErrorCode, isTaskdError, Retry, TaskdError } from '../../base/errors.js';
import type { Caller } from '../../net/rpc/caller.js';
import { compareTokens, storeTokens } from '../../net/wire/methods.js';
import type { ClusterKeeper, TokenCopies } from './keeper.js';
import type { KeyCopy } from './key-copy.js';
import { digestOf, newerTokens, readCopies, writeCopies } from './token-copies.js';

/** Clocks that differ by less than this are close enough to date a certificate. */
const clockErrorMsMax = 86_400_000;

export interface OtherBroker {
  /** Used in error messages. */
  readonly address: string;
  readonly caller: Pick<Caller, 'call'>;
}

/**
 * The result of an exchange:
 * - merged: both brokers have the merged list, and the other broker has written it to disk.
 * - keyless: the other broker has not received the keys yet.
 * - unable: the other server can't hold the keys, because it was started without `--brokers`.
 */
type Outcome = 'merged' | 'keyless' | 'unable' | TaskdError;

export class TokenExchange implements TokenCopies {
  readonly #keeper: ClusterKeeper;
  readonly #others: readonly OtherBroker[];
  readonly #readKeys: () => Promise<KeyCopy>;
  readonly #brokersMin: () => Promise<number>;

  /** `brokersMin` resolves with the length of the shortest list of brokers with which this broker can start. */
  constructor(
    keeper: ClusterKeeper,
    others: readonly OtherBroker[],
    readKeys: () => Promise<KeyCopy>,
    brokersMin: () => Promise<number>,
  ) {
    this.#brokersMin = brokersMin;
    this.#keeper = keeper;
    this.#others = others;
    this.#readKeys = readKeys;
  }

  async gather(): Promise<void> {
    const lack = await this.#withMajority();
    if (lack === undefined) return;
    const text = `token commands need a majority of the brokers (${lack}): see "taskctl cluster health"`;
    throw new TaskdError(ErrorCode.NOT_READY, text, { retry: Retry.OTHER });
  }

  async spread(): Promise<void> {
    const lack = await this.#withMajority();
    if (lack === undefined) return;
    const text = `the change is not on a majority of the brokers yet, so it may be lost (${lack})`;
    const remedy =
      'once "taskctl cluster health" finds no problem, revoke the token. Do this even if the failed command was adding the token';
    throw new TaskdError(ErrorCode.OUTCOME_UNKNOWN, `${text}: ${remedy}`);
  }

  /**
   * Exchanges lists with all brokers, and sends the keys to brokers that lack them. Rejects if a broker returns an
   * error. A broker that is down is not an error.
   */
  async repair(): Promise<void> {
    const counts: number[] = [];
    const exchangeAll = (): Promise<Outcome[]> =>
      Promise.all(this.#others.map((other) => this.#exchange(other, counts)));
    const first = await exchangeAll();
    // If a broker has no keys, exchange with all brokers again, because the first round can miss a change. Example: we
    // read the list of broker A. Then A and B store a change, and B loses its disk. Then B tells us that it has no
    // keys. Only a second exchange with A gives us that change.
    const outcomes = first.includes('keyless') && !first.some(isFailure) ? await exchangeAll() : first;
    if (first.includes('keyless') && !outcomes.some(isFailure) && (await this.#haveOneList(counts))) {
      const keyless = this.#others.filter((_, i) => first[i] === 'keyless' && outcomes[i] === 'keyless');
      outcomes.push(...(await Promise.all(keyless.map((other) => this.#sendKeys(other)))));
    }
    const refusal = outcomes.find((outcome) => isFailure(outcome) && !isDown(outcome));
    if (refusal !== undefined) throw refusal;
  }

  /** True if the clocks of a majority of the brokers, counting this one, are close to `nowMs`. */
  async isRightTime(nowMs: number): Promise<boolean> {
    const digest = digestOf(this.#keeper.tokens.all);
    const agree = await Promise.all(
      this.#others.map(({ caller }) =>
        caller.call(compareTokens, { digest }).then(
          ({ message: { wallMs } }) => Math.abs(wallMs - nowMs) < clockErrorMsMax,
          () => false,
        ),
      ),
    );
    return agree.filter(Boolean).length >= this.#others.length / 2;
  }

  /** False while a broker may have a shorter list than this one. `counts` has the answers of the other brokers. */
  async #haveOneList(counts: readonly number[]): Promise<boolean> {
    return Math.min(await this.#brokersMin(), ...counts) > this.#others.length;
  }

  /**
   * Exchanges lists with all brokers. Resolves with undefined as soon as a majority of the brokers, counting this one,
   * has the merged list. Otherwise resolves with a text that gives the reason for each failed exchange.
   */
  #withMajority(): Promise<string | undefined> {
    let needed = Math.ceil(this.#others.length / 2);
    return new Promise((resolve) => {
      const lacks = this.#others.map(async (other) => {
        const outcome = await this.#exchange(other);
        if (outcome !== 'merged') return [lackOf(other, outcome)];
        if (--needed === 0) resolve(undefined);
        return [];
      });
      void Promise.all(lacks).then((all) => resolve(all.flat().join('; ')));
    });
  }

  /** Adds the other broker's `brokersMin` to `counts`. */
  async #exchange(other: OtherBroker, counts?: number[]): Promise<Outcome> {
    const { tokens } = this.#keeper;
    try {
      const { message } = await other.caller.call(compareTokens, { digest: digestOf(tokens.all) });
      counts?.push(message.brokersMin);
      if (!message.hasKeys) return 'keyless';
      if (message.isSame) return 'merged';
      const theirs = readCopies(message.tokens);
      this.#keeper.merge(theirs);
      const newer = newerTokens(tokens.all, theirs);
      if (newer.length > 0) await other.caller.call(storeTokens, { tokens: writeCopies(newer) });
      return 'merged';
    } catch (error) {
      return isTaskdError(error, ErrorCode.UNKNOWN_METHOD) ? 'unable' : failureAt(other, error);
    }
  }

  async #sendKeys(other: OtherBroker): Promise<Outcome> {
    const keys = await this.#readKeys();
    return other.caller.call(storeTokens, { ...keys, tokens: writeCopies(this.#keeper.tokens.all) }).then(
      () => 'merged',
      (error: unknown) => failureAt(other, error),
    );
  }
}

function failureAt({ address }: OtherBroker, cause: unknown): TaskdError {
  const { code, message } = isTaskdError(cause) ? cause : { code: ErrorCode.INTERNAL, message: String(cause) };
  return new TaskdError(code, `the broker at ${address}: ${message}`, { cause });
}

function isFailure(outcome: Outcome): outcome is TaskdError {
  return typeof outcome !== 'string';
}

function isDown(error: TaskdError): boolean {
  const { NOT_SENT, CONNECTION_LOST, DEADLINE, DRAINING } = ErrorCode;
  return isTaskdError(error, NOT_SENT, CONNECTION_LOST, DEADLINE, DRAINING);
}

function lackOf({ address }: OtherBroker, outcome: Exclude<Outcome, 'merged'>): string {
  if (outcome === 'keyless') return `${address} gets the keys once all brokers are running`;
  if (outcome === 'unable') return `${address} was started without --brokers`;
  return isDown(outcome) ? `${address} does not answer` : outcome.message;
}
