import { eachOf, type Sliced } from '../../../../../base/sliced.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Throttle } from '../../tables/apps/throttle.js';
import type { Hurried } from '../../tables/budgets/throttles.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Decisions } from '../decisions/decisions.js';
import type { NamedTimers } from '../timers/timer-sets.js';
import { Follows, type Timers } from '../timers/timers.js';

const idOf = ({ appId, scope, name }: Pick<Throttle, 'appId' | 'scope' | 'name'>): string =>
  `${appId} ${scope} ${name}`;

type State = Tables<'queues' | 'throttles' | 'ownership'>;

/** The owner's timers for the ends of throttles. */
export class ThrottleTimers {
  readonly #state: State;
  readonly #timers: Timers;
  readonly #decisions: Decisions;
  readonly #ends: NamedTimers<string, Throttle>;

  constructor(state: State, timers: Timers, decisions: Decisions) {
    this.#state = state;
    this.#timers = timers;
    this.#decisions = decisions;
    this.#ends = timers.named();
  }

  activate(): Sliced {
    return eachOf(this.#state.throttles.all(), (throttle) =>
      this.#ends.set(idOf(throttle), throttle, this.#timers.endOf(Follows.ELAPSED, throttle.sinceMs, throttle.untilMs)),
    );
  }

  prolonged(throttle: Throttle, lastsMs: number): void {
    const id = idOf(throttle);
    this.#ends.set(id, throttle, Math.max(this.#ends.dueMs(id) ?? 0, this.#timers.now(Follows.ELAPSED) + lastsMs));
  }

  ended(throttle: Throttle): void {
    this.#ends.cancel(idOf(throttle));
  }

  /** Identifies the throttle that a report would begin, and says when it ends, by `elapsedMs`: 0 if there is none. */
  lookUp(row: number, budget: string): { readonly id: string; readonly dueMs: number } {
    const { throttles, queues } = this.#state;
    const id = idOf({ appId: queues.of(row).app.id, ...throttles.targetOf(row, budget) });
    return { id, dueMs: this.#ends.dueMs(id) ?? 0 };
  }

  /** Makes a throttle due now, because an operator has ended it in another shard. */
  expire({ appId, scope, name, appendMs }: Hurried): void {
    const throttle = this.#state.throttles.ofApp(appId)?.[scope].get(name);
    if (throttle !== undefined && throttle.sinceMs <= appendMs) this.#ends.set(idOf(throttle), throttle, 0);
  }

  decide(): void {
    for (let due: Throttle | undefined; this.#decisions.room > 0 && (due = this.#ends.takeDue());) {
      const message = { epoch: this.#state.ownership.epoch, version: due.version };
      this.#decisions.add(taskd.RecordType.THROTTLE_ENDED, taskd.ThrottleEnded.encode(message).finish());
    }
  }
}
