/**
 * Tells all receivers when this scheduler can't read or write the logs of its shards, and when it can again. Other alarms
 * are written to a topic before they are sent, so they are silent during such a stall. This one is sent directly.
 */
import type { Timer } from '../../runtime/clock.js';
import type { Runtime } from '../../runtime/runtime.js';
import type { ShardDriver } from '../shard-driver.js';
import type { AlarmMessage, AlarmOutlet } from './alarm-rules.js';

/** A stall is reported after this many checks in a row. */
const checksMin = 6;

export type WatchedShard = Pick<ShardDriver, 'isCurrent' | 'isDamaged' | 'isWriting'> & {
  readonly core: Pick<ShardDriver['core'], 'nextOffset'>;
};

export class StallAlarm {
  readonly #runtime: Runtime;
  readonly #outlet: AlarmOutlet;
  readonly #shards: readonly WatchedShard[];
  /** By shard: the end of its log at the last check. Undefined until the shard has been read once. */
  readonly #offsets: (number | undefined)[] = [];
  /** By receiver: the message that was last delivered to it. */
  readonly #told = new Map<string, AlarmMessage>();
  readonly #sending = new Set<string>();
  #message: AlarmMessage | undefined;
  #stalledChecks = 0;
  #timer: Timer | undefined;

  constructor(runtime: Runtime, outlet: AlarmOutlet, shards: readonly WatchedShard[]) {
    this.#runtime = runtime;
    this.#outlet = outlet;
    this.#shards = shards;
  }

  start(checkMs: number): void {
    this.#timer = this.#runtime.clock.timer(checkMs, () => {
      this.#check();
      this.start(checkMs);
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #check(): void {
    let isStalled = false;
    this.#shards.forEach(({ isCurrent, isDamaged, isWriting, core: { nextOffset } }, shard) => {
      const before = this.#offsets[shard];
      if (before === nextOffset && !isDamaged && (isWriting || !isCurrent)) isStalled = true;
      if (isCurrent || before !== undefined) this.#offsets[shard] = nextOffset;
    });
    this.#stalledChecks = isStalled ? this.#stalledChecks + 1 : 0;
    const isActive = this.#message?.isOver === false;
    if (isActive ? !isStalled : this.#stalledChecks >= checksMin) {
      const atMs = this.#runtime.clock.wallMs();
      const id = `stalled-${isActive ? 'over' : 'began'}-${atMs}`;
      this.#message = { id, kind: 'stalled', isOver: isActive, atMs, count: 0, alarms: [] };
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
