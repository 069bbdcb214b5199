/**
 * An alarm about the health of the cluster. It is sent directly to all receivers when its condition begins and ends.
 * Unlike other alarms, it needs no alarm rule and isn't written to the alarms topic first.
 */
import type { Timer } from '../../runtime/clock.js';
import type { Runtime } from '../../runtime/runtime.js';
import type { AlarmMessage, AlarmOutlet, DirectAlarmKind } from './alarm-rules.js';

/** Consecutive bad checks needed to raise the alarm. */
const checksMin = 6;
/**
 * Consecutive good checks needed to clear the alarm. A single good check isn't enough: a full disk may briefly accept
 * records, for example after a restart.
 */
const goodChecksMin = 3;
const checkMs = 5_000;

export type Finding = 'bad' | 'good' | 'unknown';

export class DirectAlarm {
  /** The node id of this scheduler. */
  server = '';
  readonly #runtime: Runtime;
  readonly #outlet: AlarmOutlet;
  readonly #kind: DirectAlarmKind;
  readonly #find: () => Finding;
  /** The last message delivered to each receiver. */
  readonly #told = new Map<string, AlarmMessage>();
  readonly #sending = new Set<string>();
  #message: AlarmMessage | undefined;
  #badChecks = 0;
  #goodChecks = 0;
  #timer: Timer | undefined;

  constructor(runtime: Runtime, outlet: AlarmOutlet, kind: DirectAlarmKind, find: () => Finding) {
    this.#runtime = runtime;
    this.#outlet = outlet;
    this.#kind = kind;
    this.#find = find;
  }

  /** The message that raised the alarm, or undefined if the alarm isn't raised now. */
  get active(): AlarmMessage | undefined {
    return this.#message?.isOver === false ? this.#message : undefined;
  }

  /** Starts the periodic checks. Does nothing if they have already been started. */
  start(): void {
    if (this.#timer !== undefined) return;
    this.#timer = this.#runtime.clock.timer(checkMs, () => {
      this.#check();
      this.#timer = undefined;
      this.start();
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #check(): void {
    const finding = this.#find();
    this.#badChecks = finding === 'bad' ? this.#badChecks + 1 : 0;
    this.#goodChecks = finding === 'good' ? this.#goodChecks + 1 : 0;
    const isActive = this.active !== undefined;
    if (isActive ? this.#goodChecks >= goodChecksMin : this.#badChecks >= checksMin) {
      const atMs = this.#runtime.clock.wallMs();
      const id = `${this.#kind}-${isActive ? 'over' : 'began'}-${atMs}`;
      this.#message = { id, kind: this.#kind, server: this.server, isOver: isActive, atMs, count: 0, alarms: [] };
    }
    for (const receiver of this.#outlet.settings.receivers) this.#tell(receiver);
  }

  /** Sends the current message, unless the receiver is already up to date. The next check retries a failed send. */
  #tell(receiver: string): void {
    const message = this.#message;
    if (message === undefined || this.#sending.has(receiver)) return;
    if ((this.#told.get(receiver)?.isOver ?? true) === message.isOver) return;
    this.#sending.add(receiver);
    this.#outlet
      .send(receiver, message)
      .then(
        () => this.#told.set(receiver, message),
        () => {},
      )
      .finally(() => this.#sending.delete(receiver));
  }
}
