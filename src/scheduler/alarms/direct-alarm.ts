/**
 * An alarm about the cluster itself. Other alarms are written to a topic before they are sent, and need a rule. This one is
 * sent directly to all receivers, when a condition begins and when it ends.
 */
import type { Timer } from '../../runtime/clock.js';
import type { Runtime } from '../../runtime/runtime.js';
import type { AlarmMessage, AlarmOutlet, DirectAlarmKind } from './alarm-rules.js';

/** The condition is reported after this many checks in a row. */
const checksMin = 6;
/** It is over after this many good checks in a row. A full disk can accept a few records, as after a restart. */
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
  /** By receiver: the message that was last delivered to it. */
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

  /** The message that announced the alarm, while the alarm is active. */
  get active(): AlarmMessage | undefined {
    return this.#message?.isOver === false ? this.#message : undefined;
  }

  /** Does nothing if the alarm is already started. */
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

  /** Sends the current message, unless the receiver knows it. After a failure, the next check tries again. */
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
