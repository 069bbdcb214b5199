import { LargeMap } from '../../../../../base/large-map.js';
import { isBreak } from '../../../../../base/sliced.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { OptionalColumn } from '../../containers/columns.js';
import { NamedLists } from '../../containers/named-lists.js';
import { isKeyHash, keyHash } from '../../formats/key-hash.js';
import type { LogClock } from '../log/log-clock.js';
import { RateWindow } from '../log/rate-window.js';
import { isLimiting, type LimitState, limitKeyOf } from '../tasks/applied-limits.js';
import { Gate } from './gate.js';
import type { TenantLines } from './tenant-lines.js';

interface State extends LimitState {
  readonly logClock: LogClock;
}

const recentMax = 4_096;

/** Finds, creates, removes and saves the gates of a shard. See gates.ts. */
export class GateTable {
  readonly #state: State;
  readonly #tenants: TenantLines;
  /**
   * For a run without a key whose task has another key than its name: that key's index in `#taskKeys`. So the run finds the
   * gate at which it has a place, also after a deploy has changed the key.
   */
  readonly #taskKeyOf = new OptionalColumn();
  readonly #taskKeys: string[] = [];
  readonly byName: LargeMap<string, Gate> = new LargeMap<string, Gate>();
  /** The resting runs, by the name of their gate. */
  readonly resting: NamedLists = new NamedLists();
  /** A cache of the gates of keys, by the index of a policy. A run needs its gate often, and a name is slow to build. */
  #recent: (Gate | undefined)[] | undefined;
  /** Where the next `#sweep` continues in `byName`. */
  #cursor: Iterator<Gate> = this.byName.values();
  /** Number of restored gates that no run has used yet, and whose name is still a hash. */
  #hashed = 0;

  constructor(state: State, tenants: TenantLines) {
    this.#state = state;
    this.#tenants = tenants;
  }

  /** Returns the gate for the current limits of a run that has no place at another gate. `of` finds it from now on. */
  enter(row: number): Gate {
    const { runs, queues } = this.#state;
    if (runs.policyOf(row)?.key) return this.of(row);
    const key = limitKeyOf(this.#state, row);
    if (key === '' || key === queues.of(row).processor) this.#taskKeyOf.delete(row);
    else {
      const index = this.#taskKeys.indexOf(key);
      this.#taskKeyOf.set(row, index >= 0 ? index : this.#taskKeys.push(key) - 1);
    }
    return this.of(row);
  }

  /** Returns the gate at which the run waits or has a permit. */
  of(row: number): Gate {
    const { runs, queues } = this.#state;
    const { app, index } = queues.of(row);
    const key = this.keyOf(row);
    const slot = (runs.policy.get(row) || index) % recentMax;
    const recent = (this.#recent ??= new Array(recentMax))[slot] as Gate | undefined;
    if (recent?.appId === app.id && recent.key === key) return recent;
    const gate = this.named(this.nameOf(row, key));
    if (key !== '') {
      gate.appId = app.id;
      gate.key = key;
      this.#recent[slot] = gate;
    }
    return gate;
  }

  /** `limitKeyOf`, as it was when the run came to its gate. */
  keyOf(row: number): string {
    const { runs, queues } = this.#state;
    const own = runs.policyOf(row);
    if (own !== undefined && (own.key !== '' || isLimiting(own))) return own.key;
    const index = this.#taskKeyOf.get(row);
    return index === undefined ? queues.of(row).processor : this.#taskKeys[index]!;
  }

  isAtOwnGate(row: number): boolean {
    return this.keyOf(row) === limitKeyOf(this.#state, row);
  }

  named(name: string): Gate {
    let gate = this.byName.get(name) ?? this.#restored(name);
    if (gate === undefined) {
      this.#sweep();
      this.byName.set(name, (gate = new Gate(name)));
      gate.permits = gate.resting = this.resting.count(name);
    }
    return gate;
  }

  /** Changes nothing, because the shard may be in a standstill. */
  find(name: string): Gate | undefined {
    return this.byName.get(name) ?? (this.#hashed === 0 ? undefined : this.byName.get(keyHash(name)));
  }

  /** For another shard: the places that the log shows as taken. */
  underwayAt(name: string): number {
    const gate = this.find(name);
    return gate === undefined
      ? this.resting.count(name)
      : Math.max(0, gate.leased + gate.resting - (gate.loans?.lentUnderway ?? 0));
  }

  nameOf(row: number, key: string): string {
    const { runs, queues, jobs } = this.#state;
    const { app } = queues.of(row);
    return key === '' ? `${app.id} job ${jobs.at(runs.job.get(row)).name}` : `${app.id} key ${key}`;
  }

  /** A gate outlasts the runs of its key, which may be erased. So only the hash of its name is saved. */
  *saved(): Generator<taskd.SavedWindow.$Properties | undefined> {
    let index = 0;
    for (const { name, windows } of this.byName.values()) {
      if (isBreak(index++)) yield;
      for (const window of windows) if (!window.isEmpty) yield window.saved(isKeyHash(name) ? name : keyHash(name));
    }
  }

  restore(saved: taskd.SavedWindow): void {
    const gate = this.byName.get(saved.name) ?? new Gate(saved.name);
    if (gate.windows.length === 0 && isKeyHash(saved.name)) this.#hashed++;
    const window = new RateWindow();
    window.restore(saved);
    gate.windows = gate.windows.concat(window);
    this.byName.set(saved.name, gate);
  }

  /** Gives a restored gate its name back. */
  #restored(name: string): Gate | undefined {
    const gate = this.#hashed === 0 ? undefined : this.byName.get(keyHash(name));
    if (gate === undefined) return undefined;
    this.#hashed--;
    this.byName.delete(gate.name);
    this.byName.set((gate.name = name), gate);
    return gate;
  }

  /** Checks the next few gates. */
  #sweep(): void {
    for (let i = 0; i < 3; i++) {
      const { done, value: gate } = this.#cursor.next() as IteratorResult<Gate, undefined>;
      if (done) this.#cursor = this.byName.values();
      else this.removeIfIdle(gate);
    }
  }

  /** Removes a gate that has no recent starts, and no runs but resting ones. */
  removeIfIdle(gate: Gate): void {
    if (gate.permits + gate.waiting.size + gate.rateLines.length > gate.resting) return;
    if (this.#tenants.hasAny(gate) || gate.loans?.isEmpty === false) return;
    if (gate.waitMs(this.#state.logClock.nowMs) !== Number.POSITIVE_INFINITY) return;
    this.byName.delete(gate.name);
    if (isKeyHash(gate.name)) this.#hashed--;
    gate.appId = -1;
  }
}
