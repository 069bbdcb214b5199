/**
 * The worker's side of payments.proto, for steps, batches and `used`. A worker has one channel, on the session of its
 * app's home shard. A payment is identified by its first lease and its name.
 *
 * The requests of one turn are sent together. Those without a final answer are sent again on each new session.
 */
import { ErrorCode } from '../../base/errors.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { payments } from '../../net/wire/methods.js';
import type { Clock } from '../../runtime/clock.js';
import type { DispatchedLease } from '../attempts/dispatched-lease.js';
import type { PayAnswer, Refusal, Uses } from '../steps/journal-link.js';

const { PaymentAction } = taskd;

/** So many requests fit into a frame, even if each has the leases of a full batch. */
const requestsMax = 32;
const numberMax = 0xffff_ffff;

export const leaseEnded: Refusal = { code: ErrorCode.CONFLICT, message: 'the lease has ended' };

export type Payer = Pick<DispatchedLease, 'shard' | 'run' | 'token' | 'folder'>;
type Fields = Pick<taskd.PaymentRequest.$Properties, 'name' | 'uses' | 'isBatch' | 'enclosing'>;

/** What the channel uses of an `OwnerSession`. */
interface HomeSession {
  readonly connection: { send(method: typeof payments, requests: taskd.PaymentRequests.$Properties): void } | undefined;
  readonly location: { readonly shard: number } | undefined;
  /** Undefined until the session's claim is answered. */
  readonly logTarget: unknown;
}

interface Request {
  readonly number: number;
  readonly action: taskd.PaymentAction;
  readonly payers: readonly Payer[];
  readonly fields: Fields;
  readonly answered?: (answer: PayAnswer) => void;
}

export class PaymentChannel {
  readonly #clock: Clock;
  readonly #session: HomeSession;
  readonly #isCurrent: (payer: Payer) => boolean;
  /** By number, in the order of sending. */
  readonly #unanswered = new Map<number, Request>();
  #unsent: Request[] = [];
  /** The PAY of each payment, until its final answer. It is held back while its key is in `#ending`. */
  readonly #asks = new Map<string, Request>();
  /** The payments whose END or WITHDRAW has no answer. */
  readonly #ending = new Set<string>();
  #lastNumber = 0;

  /** `isCurrent` is false for a lease from another data folder, whose token means nothing to the owner. */
  constructor(clock: Clock, session: HomeSession, isCurrent: (payer: Payer) => boolean) {
    this.#clock = clock;
    this.#session = session;
    this.#isCurrent = isCurrent;
  }

  /** Calls `answered` with the final answer, and before that each time the owner says that the payment waits. */
  pay(payers: readonly Payer[], fields: Fields, answered: (answer: PayAnswer) => void): void {
    const key = keyOf(payers[0]!, fields.name!);
    const request = this.#request(PaymentAction.PAYMENT_ACTION_PAY, payers, fields, (answer) => {
      if (!answer.isWaiting) this.#asks.delete(key);
      answered(answer);
    });
    this.#asks.set(key, request);
    if (!this.#ending.has(key)) this.#enqueue(request);
  }

  begin(payer: Payer, name: string): void {
    this.#enqueue(this.#request(PaymentAction.PAYMENT_ACTION_BEGIN, [payer], { name }));
  }

  correct(payer: Payer, name: string, used: Uses): Promise<Refusal | undefined> {
    return new Promise((resolve) => {
      const answered = ({ refusal }: PayAnswer): void => resolve(refusal);
      this.#enqueue(this.#request(PaymentAction.PAYMENT_ACTION_CORRECT, [payer], { name, uses: [...used] }, answered));
    });
  }

  /** Ends the payment, or withdraws it if its call has not begun. Its PAY gets no further answer. */
  end(payer: Payer, name: string, hasBegun: boolean): void {
    const key = keyOf(payer, name);
    this.#unanswered.delete(this.#asks.get(key)?.number ?? 0);
    this.#asks.delete(key);
    if (this.#ending.has(key)) return;
    this.#ending.add(key);
    const action = hasBegun ? PaymentAction.PAYMENT_ACTION_END : PaymentAction.PAYMENT_ACTION_WITHDRAW;
    const answered = (): void => {
      this.#ending.delete(key);
      const next = this.#asks.get(key);
      if (next !== undefined) this.#enqueue(next);
    };
    this.#enqueue(this.#request(action, [payer], { name }, answered));
  }

  /** Call this when the claim of a new session is answered. */
  claimed(): void {
    this.#unsent = [...this.#unanswered.values()];
    this.flush();
  }

  received(answers: readonly taskd.PaymentAnswer[]): void {
    for (const { number, isWaiting, code, message } of answers) {
      const request = this.#unanswered.get(number);
      if (request === undefined) continue;
      if (isWaiting) request.answered?.({ isWaiting });
      else this.#settle(request, code === 0 ? undefined : { code: code as ErrorCode, message });
    }
  }

  /** Gives all requests this final answer. */
  refuseAll(refusal: Refusal): void {
    this.#unsent = [];
    for (const request of this.#unanswered.values()) this.#settle(request, refusal);
  }

  /** Sends now what would be sent at the end of the turn. Call this before reports are sent, which end leases. */
  readonly flush = (): void => {
    if (this.#unsent.length === 0) return;
    const { connection, location, logTarget } = this.#session;
    if (logTarget === undefined) return;
    const requests: taskd.PaymentRequest.$Properties[] = [];
    for (const request of this.#unsent.splice(0)) {
      const { number, action, payers, fields, answered } = request;
      if (!this.#unanswered.has(number)) continue;
      if (!this.#isCurrent(payers[0]!)) this.#settle(request, leaseEnded);
      else {
        const leases = payers.map(({ shard, run, token }) => ({ shard, run, token }));
        requests.push({ number, action, leases, ...fields });
        if (answered === undefined) this.#unanswered.delete(number);
      }
    }
    const { shard } = location!;
    while (requests.length > 0) connection!.send(payments, { shard, requests: requests.splice(0, requestsMax) });
  };

  #request(
    action: Request['action'],
    payers: Request['payers'],
    fields: Fields,
    answered?: Request['answered'],
  ): Request {
    this.#lastNumber = (this.#lastNumber % numberMax) + 1;
    return { number: this.#lastNumber, action, payers, fields, ...(answered && { answered }) };
  }

  #enqueue(request: Request): void {
    this.#unanswered.set(request.number, request);
    if (this.#unsent.push(request) === 1) this.#clock.defer(this.flush);
  }

  #settle({ number, answered }: Request, refusal: Refusal | undefined): void {
    this.#unanswered.delete(number);
    answered?.(refusal === undefined ? {} : { refusal });
  }
}

function keyOf({ shard, token }: Payer, name: string): string {
  return `${shard} ${token} ${name}`;
}
