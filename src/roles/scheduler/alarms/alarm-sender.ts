import { doubledMs } from '../../../base/doubling.js';
import { loggedText } from '../../../base/logged-error.js';
import { thrownMessage } from '../../../base/thrown.js';
import type { AlarmMessage, AlarmOutlet } from '../../../model/alarm-rules.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { Runtime } from '../../../runtime/runtime.js';
import type { AlarmTable, Outbox, WaitingChange } from './alarm-table.js';

/**
 * Minimum interval between two messages to one receiver about the same alarm kind. Messages about beginnings and
 * messages about ends are limited separately.
 */
const collectMs = 60_000;
const retryMsMin = 5_000;
const retryMsMax = 10 * 60_000;
/** Stop retrying a change once it is this old. */
export const giveUpMs: number = 24 * 3_600_000;
/** Maximum number of alarms that a message describes in detail. The rest are only counted. */
const describedMax = 20;
const errorLengthMax = 300;

/** A message in flight. It is retried unchanged until it is delivered or its oldest changes are given up. */
interface Attempt {
  readonly outbox: Outbox;
  readonly message: AlarmMessage;
  readonly waiting: readonly WaitingChange[];
  isDelivered: boolean;
}

interface Receiver {
  attempt: Attempt | undefined;
  isBusy: boolean;
  failures: number;
  /** When the next message may be sent. Monotonic clock. */
  retryMs: number;
  /**
   * The earliest time at which the next message may be sent, on the monotonic clock. There is one entry for the
   * beginnings of each alarm kind, and one for its ends (see `keyOf`). Until that time, changes accumulate in the
   * outbox.
   */
  readonly quietMs: Map<string, number>;
}

/**
 * Notifies receivers of *changes*: the beginnings and ends of alarms. For each alarm kind, the unsent beginnings are
 * combined into one message, and the unsent ends into another. Each receiver gets one message at a time. Failed
 * messages are retried with exponential backoff, from 5 s to 10 min.
 *
 * Each delivery is recorded in the alarms topic. If this process ends after a delivery but before its record is
 * written, the scheduler that takes over sends the message again.
 */
export class AlarmSender {
  readonly #runtime: Runtime;
  readonly #outlet: AlarmOutlet;
  readonly #table: AlarmTable;
  readonly #write: (change: taskd.AlarmRecord.$Properties) => Promise<void>;
  readonly #receivers = new Map<string, Receiver>();
  readonly #tries = new Set<Promise<void>>();

  /** `write` adds a record to the alarms topic. It resolves once `table` has applied the record. */
  constructor(
    runtime: Runtime,
    outlet: AlarmOutlet,
    table: AlarmTable,
    write: (change: taskd.AlarmRecord.$Properties) => Promise<void>,
  ) {
    this.#runtime = runtime;
    this.#outlet = outlet;
    this.#table = table;
    this.#write = write;
  }

  /**
   * Sends the messages that are due. Only one scheduler sends alarms (see alarms.ts). That scheduler calls this
   * periodically and whenever alarms change.
   */
  send(): void {
    for (const name of this.#outlet.settings.receivers) {
      let receiver = this.#receivers.get(name);
      if (receiver === undefined) {
        receiver = { attempt: undefined, isBusy: false, failures: 0, retryMs: 0, quietMs: new Map() };
        this.#receivers.set(name, receiver);
      }
      if (receiver.isBusy || this.#runtime.clock.monotonicMs() < receiver.retryMs) continue;
      receiver.attempt ??= this.#next(name, receiver);
      if (receiver.attempt === undefined) continue;
      receiver.isBusy = true;
      const tried = this.#try(name, receiver, receiver.attempt).finally(() => this.#tries.delete(tried));
      this.#tries.add(tried);
    }
  }

  /** Resolves when no message is being sent. */
  async ended(): Promise<void> {
    await Promise.all(this.#tries);
  }

  /**
   * Forgets the pending retries and send times of all receivers, except those to which a message is being sent now.
   * Call this instead of `send` while this scheduler is not the one that sends alarms.
   */
  pause(): void {
    for (const [name, { isBusy }] of this.#receivers) if (!isBusy) this.#receivers.delete(name);
  }

  #next(name: string, { quietMs }: Receiver): Attempt | undefined {
    const nowMs = this.#runtime.clock.monotonicMs();
    const outbox = this.#table
      .outboxesOf(name)
      .find((each) => nowMs >= (quietMs.get(keyOf(each)) ?? 0) && this.#table.sendable(each).length > 0);
    if (outbox === undefined) return undefined;
    const { kind, isOver } = outbox;
    const waiting = this.#table.sendable(outbox);
    const first = waiting[0]!;
    const last = waiting.at(-1)!;
    const message = {
      // Include the time, so that clusters that share a receiver don't produce the same id.
      id: `${kind}-${isOver ? 'over' : 'began'}-${first.atMs}-${first.offset}-${last.offset}`,
      kind,
      isOver,
      atMs: first.atMs,
      count: countOf(waiting),
      alarms: waiting.slice(0, describedMax).map(({ change }) => change),
    };
    return { outbox, message, waiting, isDelivered: false };
  }

  async #try(name: string, receiver: Receiver, attempt: Attempt): Promise<void> {
    const { clock, logger } = this.#runtime;
    const { outbox, message, waiting } = attempt;
    const { kind, isOver: over } = outbox;
    const sent = { receiver: name, kind, over, next: waiting.at(-1)!.offset + 1 };
    try {
      const error = attempt.isDelivered ? undefined : await this.#deliver(name, message);
      const nowMs = clock.monotonicMs();
      if (error === undefined) {
        attempt.isDelivered = true;
        receiver.failures = 0;
        receiver.quietMs.set(keyOf(outbox), nowMs + collectMs);
        await this.#write({ sent });
        receiver.attempt = undefined;
        return;
      }
      receiver.retryMs = nowMs + doubledMs(retryMsMin, retryMsMax, receiver.failures++);
      const known = this.#table.failureOf(name);
      if (known?.error !== error) {
        logger.warn({ receiver: name, error }, 'an alarm was not delivered: retrying for up to a day');
        await this.#write({ failed: { receiver: name, error, sinceMs: known?.sinceMs ?? clock.wallMs() } });
      }
      // Give up only the old changes. The others go into the next message.
      const young = waiting.findIndex(({ atMs, newestMs = atMs }) => clock.wallMs() - newestMs < giveUpMs);
      if (young === 0) return;
      const old = young < 0 ? waiting : waiting.slice(0, young);
      logger.error(
        { receiver: name, error, alarms: countOf(old), kind },
        'alarms were not delivered for a day: giving up',
      );
      await this.#write({ sent: { ...sent, next: old.at(-1)!.offset + 1, givenUp: true } });
      receiver.attempt = undefined;
    } catch (error) {
      logger.warn({ receiver: name, error: loggedText(error) }, 'the state of an alarm receiver could not be recorded');
      receiver.retryMs = clock.monotonicMs() + retryMsMin;
    } finally {
      receiver.isBusy = false;
    }
  }

  /** Sends a message once. Resolves with undefined if it was delivered, and otherwise with the error text. */
  async #deliver(name: string, message: AlarmMessage): Promise<string | undefined> {
    try {
      await this.#outlet.send(name, message);
      return undefined;
    } catch (error) {
      return thrownMessage(error).slice(0, errorLengthMax);
    }
  }
}

function countOf(changes: readonly WaitingChange[]): number {
  return changes.reduce((sum, { count }) => sum + count, 0);
}

function keyOf({ kind, isOver }: Outbox): string {
  return `${kind} ${isOver}`;
}
