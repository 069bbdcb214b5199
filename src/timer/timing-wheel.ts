/**
 * A hierarchical timing wheel with 1 ms ticks (Varghese and Lauck, "Hashed and hierarchical timing wheels", 1987).
 *
 * The *tick* is the wheel's own time: the milliseconds since its start. The wheel has five levels of 256 slots, one
 * level for each of the five lowest bytes of the tick. To find a timer's level, compare its due time with the tick. The
 * highest byte that differs is the level:
 *
 *   | level    | highest byte that differs | a slot spans | the level spans |
 *   |----------|---------------------------|--------------|-----------------|
 *   | 0        | byte 0 (the lowest)       | 1 ms         | 256 ms          |
 *   | 1        | byte 1                    | 256 ms       | 65.5 s          |
 *   | 2        | byte 2                    | 65.5 s       | 4.7 h           |
 *   | 3        | byte 3                    | 4.7 h        | 49.7 days       |
 *   | 4        | byte 4                    | 49.7 days    | 34.8 years      |
 *   | overflow | a higher byte             | one list for all these timers  |
 *
 * The timer's slot is the value that this byte has in the due time. A timer that is already due goes to a separate
 * *late list*. Example for the tick 0x00_01_F0:
 *
 *   | due time   | highest byte that differs | added to         | what happens next                               |
 *   |------------|---------------------------|------------------|-------------------------------------------------|
 *   | 0x00_01_F7 | byte 0                    | level 0, slot F7 | it fires at tick 0x00_01_F7                     |
 *   | 0x00_03_05 | byte 1                    | level 1, slot 03 | at tick 0x00_03_00 it moves to level 0, slot 05 |
 *   | 0x02_03_05 | byte 2                    | level 2, slot 02 | at tick 0x02_00_00 it moves to level 1, slot 03 |
 *   | 0x00_01_F0 | none                      | the late list    | it fires at the next `advance`                  |
 *
 * It follows that:
 * - Adding and cancelling are O(1), and a timer moves at most four times.
 * - All timers of level k are due before all timers of level k + 1. So the next timer is in the lowest level that has
 *   timers, in its first *busy* (non-empty) slot. A bitmap of 256 bits per level finds this slot without visiting the
 *   empty ones.
 * - Timers of the same millisecond are always in the same list, so they fire in the order in which they were added.
 *
 * Memory: 28 bytes per timer, in chunks of typed arrays. Growing copies nothing, and the wheel never shrinks.
 */
import { assert } from '../base/errors.js';

const slotsPerLevel = 256;
const levels = 5;
const overflowList = levels * slotsPerLevel;
const lateList = overflowList + 1;
/** The late timers that `advance` has yet to fire. */
const firingList = overflowList + 2;
/** The timers that `advance` has yet to move to other lists. The tick stands still until this list is empty. */
const movingList = overflowList + 3;
/** Index of the first timer. The lower indexes hold the list heads. */
const firstTimer = overflowList + 4;

const chunkShift = 11;
const chunkTimers = 1 << chunkShift;
const chunkMask = chunkTimers - 1;

/** A bound for `advance` that keeps a turn of the event loop short. */
export const timerStepsMax = 2_048;
/** Firing a timer is one step. Moving one is much cheaper. */
const movesPerStep = 16;

const two32 = 2 ** 32;
/** Milliseconds that the five levels span together. */
const horizonMs = 2 ** 40;

const indexBits = 26;
const indexRange = 2 ** indexBits;
/**
 * Maximum number of armed timers. The limit exists because a handle packs two numbers into one safe integer: the
 * timer's index in the arrays, and the generation of that index (see `#words`).
 */
const armedTimersMax: number = indexRange - firstTimer;
const generationMax = 2 ** (53 - indexBits) - 1;

/**
 * The wheel rewinds if the clock jumps back by more than this. After a smaller jump, it waits for the clock to catch
 * up.
 */
const turnBackMs = 1_000;

export class TimingWheel {
  readonly #startMs: number;
  /** Milliseconds since the start. Timers in the levels are due later than this, once `advance` has finished. */
  #tick = 0;
  #tickHigh = 0;
  #tickLow = 0;
  #size = 0;
  /** A lower bound for the due times in the late list. */
  #lateDueMs = Number.POSITIVE_INFINITY;
  #isAdvancing = false;
  /** The time of the last `advance`, and the work that it may still do, in moves. */
  #nowMs = 0;
  #movesLeft = 0;

  /**
   * Three numbers for each index. *Next* and *previous* link the timers of each list into a circle. The head of list n is
   * at index n. The free indexes form a singly linked list, which begins at `#free`.
   *
   * The *generation* is incremented whenever the index is allocated or released. A handle includes it in its upper bits,
   * so an old handle doesn't match a new timer at the same index. It is odd while a timer uses the index.
   */
  readonly #words: Int32Array[] = [];
  /** Two numbers for each index: the due time and the payload. */
  readonly #doubles: Float64Array[] = [];
  #free = 0;
  /** The lowest index that was never used. */
  #used: number = firstTimer;
  /** One bit per slot, set while its list isn't empty. */
  readonly #busy: Int32Array = new Int32Array((levels * slotsPerLevel) / 32);

  /** `startMs` is the wheel's initial time, and is rounded down. The wheel works with wall-clock or monotonic time. */
  constructor(startMs: number) {
    this.#startMs = Math.floor(startMs);
    this.#grow();
    for (let head = 0; head < firstTimer; head++) this.#link(head, head);
  }

  /** Number of armed timers. */
  get size(): number {
    return this.#size;
  }

  /** Size of the arrays, used or not. */
  get bytes(): number {
    return this.#words.length * chunkTimers * 28 + this.#busy.byteLength;
  }

  /**
   * Arms a timer and returns its handle, a safe integer above 0. O(1). If the due time has passed, the timer fires in
   * the next call of `advance`. This also applies to a timer that a callback adds while `advance` runs.
   */
  add(dueMs: number, payload: number): number {
    const due = Math.ceil(dueMs);
    if (!Number.isSafeInteger(due)) assert(false, `a timer's due time must be a number of milliseconds, not ${dueMs}`);
    let index = this.#free;
    if (index !== 0) {
      this.#free = this.#next(index);
    } else {
      index = this.#used;
      if ((index & chunkMask) === 0) this.#grow();
      this.#used = index + 1;
    }
    const generation = this.#nextGeneration(index);
    const doubles = this.#doubles[index >> chunkShift]!;
    doubles[2 * (index & chunkMask)] = due;
    doubles[2 * (index & chunkMask) + 1] = payload;
    this.#size++;
    this.#append(this.#listFor(due), index);
    return generation * indexRange + index;
  }

  /**
   * Disarms a timer. O(1). Returns false if the timer has already fired or was cancelled before, so an old handle does
   * no harm.
   */
  cancel(handle: number): boolean {
    const index = this.#find(handle);
    if (index === 0) return false;
    this.#unlink(index);
    this.#release(index);
    return true;
  }

  /** The payload of an armed timer. */
  payloadOf(handle: number): number | undefined {
    const index = this.#find(handle);
    return index === 0 ? undefined : this.#payload(index);
  }

  /**
   * Returns when to call `advance` next, or undefined if no timer is armed. If the next timer is in level 0, the result
   * is its exact due time. Otherwise the result may be earlier, but never later.
   */
  nextDueMs(): number | undefined {
    if (this.#size === 0) return undefined;
    const slot = this.#firstBusySlot();
    const next = slot < 0 ? Number.POSITIVE_INFINITY : this.#startMs + this.#slotTick(slot);
    const late = this.#isEmpty(lateList) ? Number.POSITIVE_INFINITY : this.#lateDueMs;
    if (!this.#isEmpty(firingList) || !this.#isEmpty(movingList)) return Math.min(next, late, this.#nowMs);
    const soonest = Math.min(next, late);
    return soonest === Number.POSITIVE_INFINITY ? this.#startMs + this.#nextHorizon() : soonest;
  }

  /**
   * Moves the wheel's time to `nowMs` and calls `fire` for each timer that is due by then. Timers that were already due
   * when they were added come first, in insertion order. The rest follow by due time, with ties in insertion order.
   *
   * The callback `fire` may add and cancel timers. A new timer fires in the same call of `advance` only if its due time
   * is later than the wheel's current tick, and no later than `nowMs`. Other new timers wait for a later call, so
   * `advance` always terminates. If the callback throws, the current timer does not fire again, and the others stay
   * armed.
   *
   * `nowMs` may be lower than in the previous call. If it is lower by at most a second, the wheel keeps its tick until
   * `nowMs` has caught up. Otherwise the wheel rewinds to `nowMs` and reinserts every timer, which is O(size).
   *
   * The call ends after `stepsMax` steps. If work is left, `nextDueMs()` is at most `nowMs`, and the next call continues it.
   */
  advance(
    nowMs: number,
    fire: (payload: number, dueMs: number) => void,
    stepsMax: number = Number.POSITIVE_INFINITY,
  ): void {
    assert(!this.#isAdvancing, 'advance was called from within fire');
    const now = Math.floor(nowMs);
    if (!Number.isSafeInteger(now)) assert(false, `the time must be a number of milliseconds, not ${nowMs}`);
    const target = now - this.#startMs;
    if (target < this.#tick - turnBackMs) this.#turnBack(target);
    this.#isAdvancing = true;
    this.#nowMs = now;
    this.#movesLeft = stepsMax * movesPerStep;
    try {
      if (!this.#spread()) return;
      // Late timers that `fire` adds wait for the next call.
      if (this.#lateDueMs <= now) this.#takeLate(firingList);
      if (this.#tick <= target && !this.#fireList(this.#tickLow & 255, fire)) return;
      if (!this.#fireList(firingList, fire)) return;
      for (;;) {
        const slot = this.#firstBusySlot();
        const tick = slot < 0 ? this.#nextHorizon() : this.#slotTick(slot);
        if (tick > target || (slot < 0 && this.#isEmpty(overflowList))) break;
        this.#setTick(tick);
        const isLowest = slot >= 0 && slot < slotsPerLevel;
        if (!isLowest) this.#moveAll(slot < 0 ? overflowList : slot, movingList);
        if (!(isLowest ? this.#fireList(slot, fire) : this.#spread())) return;
      }
      if (target > this.#tick) this.#setTick(target);
    } finally {
      this.#isAdvancing = false;
    }
  }

  /** Returns false if the steps have run out. `fire` adds nothing to the list: what is due goes to the late list. */
  #fireList(list: number, fire: (payload: number, dueMs: number) => void): boolean {
    for (let index = this.#next(list); index !== list; index = this.#next(list)) {
      if (this.#movesLeft <= 0) return false;
      this.#movesLeft -= movesPerStep;
      const dueMs = this.#dueMs(index);
      this.#unlink(index);
      if (dueMs > this.#nowMs) this.#append(this.#listFor(dueMs), index);
      else {
        this.#release(index);
        fire(this.#payload(index), dueMs);
      }
    }
    return true;
  }

  /**
   * Moves the timers of the moving list to their levels. Returns false if the steps have run out. It takes the last timer
   * first, and puts each at the front of its list, so that they stay before timers that are added between two calls.
   */
  #spread(): boolean {
    for (let index = this.#previous(movingList); index !== movingList; index = this.#previous(movingList)) {
      if (this.#movesLeft-- <= 0) return false;
      this.#unlink(index);
      const dueMs = this.#dueMs(index);
      const list = dueMs - this.#startMs === this.#tick ? this.#tickLow & 255 : this.#listFor(dueMs);
      this.#insert(list, list, index, this.#next(list));
    }
    return true;
  }

  #turnBack(target: number): void {
    for (let list = 0; list <= overflowList; list++) this.#moveAll(list, movingList);
    this.#moveAll(firingList, movingList);
    this.#takeLate(movingList);
    this.#setTick(target);
  }

  #takeLate(to: number): void {
    this.#moveAll(lateList, to);
    this.#lateDueMs = Number.POSITIVE_INFINITY;
  }

  /** Returns the list to which a timer must be added. For the late list, also lowers `#lateDueMs`. */
  #listFor(dueMs: number): number {
    const due = dueMs - this.#startMs;
    if (due <= this.#tick) {
      if (dueMs < this.#lateDueMs) this.#lateDueMs = dueMs;
      return lateList;
    }
    const low = due >>> 0;
    const high = Math.floor(due / two32);
    if (high !== this.#tickHigh) return high >> 8 === this.#tickHigh >> 8 ? (4 << 8) | (high & 255) : overflowList;
    const level = (31 - Math.clz32(low ^ this.#tickLow)) >> 3;
    return (level << 8) | ((low >>> (level << 3)) & 255);
  }

  #append(list: number, index: number): void {
    this.#insert(list, this.#previous(list), index, list);
  }

  #insert(list: number, previous: number, index: number, next: number): void {
    this.#link(previous, index);
    this.#link(index, next);
    if (list < overflowList) this.#busy[list >> 5]! |= 1 << (list & 31);
  }

  #unlink(index: number): void {
    const next = this.#next(index);
    const previous = this.#previous(index);
    this.#link(previous, next);
    if (next === previous && next < overflowList) this.#busy[next >> 5]! &= ~(1 << (next & 31));
  }

  #moveAll(from: number, to: number): void {
    if (this.#isEmpty(from)) return;
    this.#link(this.#previous(to), this.#next(from));
    this.#link(this.#previous(from), to);
    this.#link(from, from);
    if (from < overflowList) this.#busy[from >> 5]! &= ~(1 << (from & 31));
  }

  #isEmpty(list: number): boolean {
    return this.#next(list) === list;
  }

  /** Returns the first non-empty slot of the lowest level that has timers, or -1 if all levels are empty. */
  #firstBusySlot(): number {
    // Slots before the current tick are empty, so the lowest busy slot of a level is also the next one due.
    for (let word = 0; word < this.#busy.length; word++) {
      const bits = this.#busy[word]!;
      if (bits !== 0) return (word << 5) | (31 - Math.clz32(bits & -bits));
    }
    return -1;
  }

  /** The tick at which a slot begins. */
  #slotTick(slot: number): number {
    const level = slot >> 8;
    const byte = slot & 255;
    if (level === 4) return ((this.#tickHigh >> 8) * 256 + byte) * two32;
    const shift = level << 3;
    // Keep the tick's bytes above the slot's level and clear those below. Level 3 is a special case, because it would
    // need a shift by 32, which does nothing in JavaScript.
    const above = level === 3 ? 0 : (this.#tickLow >>> (shift + 8)) << (shift + 8);
    return this.#tickHigh * two32 + ((above | (byte << shift)) >>> 0);
  }

  #nextHorizon(): number {
    return (Math.floor(this.#tick / horizonMs) + 1) * horizonMs;
  }

  #setTick(tick: number): void {
    this.#tick = tick;
    this.#tickHigh = Math.floor(tick / two32);
    this.#tickLow = tick >>> 0;
  }

  #find(handle: number): number {
    const index = handle % indexRange;
    if (!(index >= firstTimer && index < this.#used && Number.isInteger(index))) return 0;
    return this.#generation(index) === Math.floor(handle / indexRange) ? index : 0;
  }

  #release(index: number): void {
    this.#size--;
    const generation = this.#nextGeneration(index);
    // Never reuse an index that has reached the highest generation, because its handles would repeat.
    if (generation >= generationMax) return;
    this.#words[index >> chunkShift]![3 * (index & chunkMask)] = this.#free;
    this.#free = index;
  }

  #grow(): void {
    assert(this.#used < indexRange, `no more than ${armedTimersMax} timers can be armed`);
    this.#words.push(new Int32Array(3 * chunkTimers));
    this.#doubles.push(new Float64Array(2 * chunkTimers));
  }

  #link(previous: number, next: number): void {
    this.#words[previous >> chunkShift]![3 * (previous & chunkMask)] = next;
    this.#words[next >> chunkShift]![3 * (next & chunkMask) + 1] = previous;
  }

  #next(index: number): number {
    return this.#words[index >> chunkShift]![3 * (index & chunkMask)]!;
  }

  #previous(index: number): number {
    return this.#words[index >> chunkShift]![3 * (index & chunkMask) + 1]!;
  }

  #generation(index: number): number {
    return this.#words[index >> chunkShift]![3 * (index & chunkMask) + 2]!;
  }

  #nextGeneration(index: number): number {
    return ++this.#words[index >> chunkShift]![3 * (index & chunkMask) + 2]!;
  }

  #dueMs(index: number): number {
    return this.#doubles[index >> chunkShift]![2 * (index & chunkMask)]!;
  }

  #payload(index: number): number {
    return this.#doubles[index >> chunkShift]![2 * (index & chunkMask) + 1]!;
  }
}
