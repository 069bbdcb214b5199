/**
 * The memory of HTTP requests. A request reserves from the pools in the order in which `HttpPools` lists them, so no two
 * requests wait for each other.
 */
import type { Socket } from 'node:net';
import { MemoryPool, Pace, paceCheckMs, type Reservation } from '../../base/memory-pool.js';
import { isAmple, type MemoryLimited, poolBytes } from '../../base/pool-sizes.js';
import { settingName } from '../../base/setting-names.js';
import type { Clock } from '../../runtime/clock.js';
import { HttpProblem } from './problems.js';

/** What a waiting request costs: its connection, and up to two reads of its body. */
const connectionBytes = 16 * 1024;
const readAheadBytes = 112 * 1024;

const contents = {
  smallBodies: 'request bodies up to 1 MiB',
  largeBodies: 'request bodies above 1 MiB',
  parsedBodies: 'the values in request bodies',
  pages: 'lists and searches',
};

export class HttpPools {
  readonly smallBodies: MemoryPool;
  readonly largeBodies: MemoryPool;
  readonly parsedBodies: MemoryPool;
  readonly pages: MemoryPool;
  readonly answerPayloads: MemoryPool;
  readonly server: MemoryLimited;
  waitingBytes = 0;

  constructor(server: MemoryLimited) {
    this.server = server;
    this.smallBodies = new MemoryPool(poolBytes(server, 'smallBodies'));
    this.largeBodies = new MemoryPool(poolBytes(server, 'largeBodies'));
    this.parsedBodies = new MemoryPool(poolBytes(server, 'parsedBodies'));
    this.pages = new MemoryPool(poolBytes(server, 'pages'));
    this.answerPayloads = new MemoryPool(poolBytes(server, 'answerPayloads'));
  }
}

/** The reservations of one request. */
export class RequestMemory {
  readonly pools: HttpPools;
  /** True for the requests of workers, because finishing runs frees memory. They go first, and are never refused. */
  isUrgent = false;
  /** Called when the request begins to wait. */
  onWait: (() => void) | undefined;
  readonly #clock: Clock;
  readonly #gone: Pick<AbortController, 'signal'>;
  readonly #reservations: Reservation[] = [];

  constructor(pools: HttpPools, clock: Clock, gone: Pick<AbortController, 'signal'>) {
    this.pools = pools;
    this.#clock = clock;
    this.#gone = gone;
  }

  /** True if the request holds memory that others may soon wait for. It must then not wait for long itself. */
  get isScarce(): boolean {
    return this.#reservations.length > 0 && !isAmple(this.pools.server);
  }

  /** Waits for room. Rejects with the status 429 if too many requests wait. */
  async reserve(name: keyof typeof contents, bytes: number, unreadBytes = 0): Promise<Reservation> {
    const { pools } = this;
    this.#gone.signal.throwIfAborted();
    let wake = (): void => {};
    const reservation = pools[name].reserve(bytes, () => wake(), this.isUrgent);
    this.#reservations.push(reservation);
    if (reservation.isGranted) return reservation;
    const isPatient = this.isUrgent || isAmple(pools.server);
    const cost = connectionBytes + Math.min(unreadBytes, readAheadBytes);
    if (isPatient || pools.waitingBytes + cost <= poolBytes(pools.server, 'waitingRequests')) {
      const woken = new Promise<void>((resolve) => (wake = resolve));
      this.#gone.signal.addEventListener('abort', wake);
      pools.waitingBytes += cost;
      this.onWait?.();
      await woken;
      pools.waitingBytes -= cost;
      if (reservation.isGranted) return reservation;
    }
    reservation.release();
    const cause = `this server's memory limit leaves ${pools[name].bytesMax} bytes for ${contents[name]}, and they are in use`;
    throw new HttpProblem(
      429,
      'BUSY',
      `${cause}: try again, send fewer requests at once, or raise ${settingName('--memory-max')}`,
    );
  }

  /** Closes the connection if it is too slow while others wait for `pool`. Returns a function that ends the watch. */
  watch(socket: Socket, pool: MemoryPool): () => void {
    // A worker would lose an attempt. The time limits of bodies and answers apply to it.
    if (this.isUrgent || isAmple(this.pools.server)) return () => {};
    const pace = new Pace();
    const check = (): void => {
      if (pace.isTooSlow(socket.bytesRead + socket.bytesWritten, pool)) socket.destroy();
      else timer = this.#clock.timer(paceCheckMs, check);
    };
    let timer = this.#clock.timer(paceCheckMs, check);
    return () => timer.cancel();
  }

  /** Call this when the answer is written. A request whose caller has left needs its memory until its handler ends. */
  release(): void {
    for (const reservation of this.#reservations) reservation.release();
  }
}
