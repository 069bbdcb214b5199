/**
 * Looks into the schedulers, to tell which sliced work has reached a break. It also checks the rules of a standstill whose
 * breach clients would rarely notice.
 */

import type { Sliced } from '../../../src/base/sliced.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { copyRoomOf } from '../../../src/roles/scheduler/core/containers/freeze.js';
import { LogRewrite } from '../../../src/roles/scheduler/shard/log-rewrite.js';
import { ShardDriver } from '../../../src/roles/scheduler/shard/shard-driver.js';
import type { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import type { CommittedBatch } from '../../../src/storage/state-machine/task-log.js';
import type { WholeLog } from './whole-log.js';

const { RecordType } = taskd;

/** In a `checkpoint`, the shard stands still. It goes on in an `encoding`, and in a `copying`, whose room is too small. */
export const workKinds = [
  'checkpoint',
  'removal',
  'erasure',
  'takeover',
  'load',
  'expiry',
  'reclaiming',
  'encoding',
  'copying',
] as const;
export type WorkKind = (typeof workKinds)[number];

const recordKinds = new Map<number, WorkKind>([
  [RecordType.ACQUIRE, 'takeover'],
  [RecordType.APP_DELETE, 'removal'],
  [RecordType.RUN_ERASE, 'erasure'],
  [RecordType.RUNS_EXPIRED, 'expiry'],
]);
const kindOf = ({ records }: CommittedBatch) => records.map(({ type }) => recordKinds.get(type)).find(Boolean);

export interface Break {
  readonly kind: WorkKind | undefined;
  readonly driver: ShardDriver;
}

/** The memory of the schedulers, which no small shard would fill. */
export interface Room {
  /** For unwritten pieces. */
  readonly bufferBytes: number | undefined;
  /** With `little`, a few copies end a freeze. */
  readonly copies: 'ample' | 'little' | 'none';
}

export class WorkWatch {
  /** The appends of pieces whose checkpoint was still being encoded. */
  earlyWrites = 0;
  /** Ends the watch. */
  readonly close: () => void;
  readonly #world: SimWorld;
  readonly #log: WholeLog;
  readonly #copies: Room['copies'];
  readonly #drivers = new Set<ShardDriver>();
  #last: (Break & { readonly event: number }) | undefined;

  constructor(world: SimWorld, log: WholeLog, { bufferBytes, copies }: Room) {
    this.#copies = copies;
    this.#world = world;
    this.#log = log;
    const { start } = ShardDriver.prototype;
    const { takeCheckpoint } = LogRewrite.prototype;
    const watch = (driver: ShardDriver): void => this.#watch(driver);
    ShardDriver.prototype.start = function () {
      watch(this);
      start.call(this);
    };
    LogRewrite.prototype.takeCheckpoint = function (bytes, needed) {
      return takeCheckpoint.call(this, Number.isFinite(bytes) ? (bufferBytes ?? bytes) : bytes, needed);
    };
    this.close = () => {
      ShardDriver.prototype.start = start;
      LogRewrite.prototype.takeCheckpoint = takeCheckpoint;
    };
  }

  /** Call this from `SimWorld.breakMs`. Undefined if the break belongs to other work, such as a scan. */
  takeBreak(): Break | undefined {
    const last = this.#last;
    this.#last = undefined;
    return last?.event === this.#world.events ? last : undefined;
  }

  #watch(driver: ShardDriver): void {
    if (this.#drivers.has(driver)) return;
    this.#drivers.add(driver);
    const { core, log, standstill } = driver;
    const { checkpoints } = core;
    const changes: string[] = [];
    for (const name of ['replay', 'replaying', 'preview', 'decide'] as const)
      before(core, name, () => changes.push(name));
    const watched =
      <A extends unknown[], T>(method: (...args: A) => Sliced<T>, kind: (first: A[0]) => WorkKind | undefined) =>
      (...args: A) =>
        this.#watched(method(...args), { kind: kind(args[0]), driver }, changes);
    core.replaying = watched(core.replaying.bind(core), kindOf);
    const freeze = checkpoints.freeze.bind(checkpoints);
    checkpoints.freeze = (reading, given) => {
      const rooms = { ample: given, little: given && copyRoomOf(150_000), none: undefined };
      const frozen = freeze(reading, rooms[this.#copies]);
      const kindFor = (kind: WorkKind) => (reading.add === undefined ? log.pressure && 'reclaiming' : kind);
      const later = kindFor(this.#copies === 'little' ? 'copying' : 'encoding');
      const afterwards = frozen.afterwards.bind(frozen);
      frozen.whileStill = watched(frozen.whileStill.bind(frozen), () => kindFor('checkpoint'));
      frozen.afterwards = () => this.#watched(afterwards(), { kind: later, driver }, []);
      return frozen;
    };
    checkpoints.loading = watched(checkpoints.loading.bind(checkpoints), () => 'load');
    checkpoints.forgettable = watched(checkpoints.forgettable.bind(checkpoints), () => log.pressure && 'reclaiming');
    before(log, 'append', ([first]) => {
      if (first?.type === RecordType.CHECKPOINT_PIECE && standstill.isOn) this.earlyWrites++;
    });
    before(log, 'trimBefore', (offset) => {
      if (offset > this.#log.nextOffset) throw new Error("the world's reader still needs these records");
    });
    this.#watchPongs(driver);
  }

  /** `changes` gets the name of each call that may change the state. */
  *#watched<T>(work: Sliced<T>, at: Break, changes: readonly string[]): Sliced<T> {
    const { kind = 'record', driver } = at;
    for (;;) {
      const step = work.next();
      if (step.done) return step.value;
      const [count, event] = [changes.length, this.#world.events];
      this.#last = { ...at, event };
      yield;
      this.#last = undefined;
      if (changes.length > count) this.#fail(`${changes[count]} was called in the middle of a ${kind}`);
      const isLost = driver.state !== 'active' || driver.standstill.isAcquireAhead;
      if (['checkpoint', 'encoding', 'copying'].includes(kind) && isLost && this.#world.events > event)
        this.#fail('a scheduler encodes a checkpoint, and knows that it has lost the shard');
    }
  }

  /** A pong lets a worker start runs, so no ping may get one that has arrived after another scheduler's Acquire. */
  #watchPongs({ core }: ShardDriver): void {
    const epochs = new Map<string, number>();
    before(core, 'ping', (sessionId, sentMs) => epochs.set(`${sessionId} ${sentMs}`, this.#log.epoch));
    const drain = core.drain.bind(core);
    core.drain = (perform) =>
      drain((effect) => {
        if (effect.kind === 'pong' && epochs.get(`${effect.sessionId} ${effect.sentMs}`)! > effect.epoch)
          this.#fail('a former owner has answered a ping');
        perform(effect);
      });
  }

  #fail(text: string): void {
    this.#world.fail(new Error(text));
  }
}

/** Calls `see` before each call of a method. */
function before<K extends string, T extends Record<K, (...args: never[]) => unknown>>(
  owner: T,
  name: K,
  see: (...args: Parameters<T[K]>) => unknown,
): void {
  const method = owner[name];
  owner[name] = ((...args: Parameters<T[K]>) => {
    see(...args);
    return method.apply(owner, args);
  }) as T[K];
}
