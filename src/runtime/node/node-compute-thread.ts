import { availableParallelism } from 'node:os';
import { Worker as Thread } from 'node:worker_threads';
import { loggedText } from '../../base/logged-error.js';
import type { Logger } from '../../base/logger.js';
import type { Clock, Timer } from '../clock.js';
import { type Computation, type ComputeThread, computeBytesMax } from '../compute.js';
import type { ComputeRequest } from './compute-main.js';
import { NodeMemory } from './node-memory.js';
import type { NodeRuntime } from './node-runtime.js';

/** The thread starts when this much was offered within one period. Less takes about 2 % of a core in line, even for empty runs. */
const startBytes = 8 * 1024 * 1024;
/** The thread ends after a whole period without work, which frees its memory. */
const periodMs = 10_000;
/** Room for the padding that aligns the inputs. */
const paddingBytes = 256;
/** A server with a lower memory limit starts no thread, because its budget has no room for one. */
const memoryBytesMin = 512 * 1024 * 1024;

/** `memoryBytesMax` is the setting of the server's memory limit. */
export function withComputeThread(runtime: NodeRuntime, memoryBytesMax: number | undefined): NodeRuntime {
  const mayStart = (): boolean =>
    availableParallelism() > 1 && new NodeMemory(memoryBytesMax).limits().totalBytes >= memoryBytesMin;
  return { ...runtime, computeThread: new NodeComputeThread(runtime.clock, runtime.logger, mayStart) };
}

interface Running {
  readonly thread: Thread;
  /** Inputs are copied to this buffer. Sending them would allocate a buffer each time. */
  readonly shared: Uint8Array;
  isOnline: boolean;
  /** Set while the thread computes. */
  answer: ((result: Uint8Array | undefined) => void) | undefined;
}

/** Runs only while there is much work, computes one thing at a time, and has no queue. After a failure it stays off. */
export class NodeComputeThread implements ComputeThread {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #mayStart: () => boolean;
  #running: Running | undefined;
  #hasFailed = false;
  /** How much was offered since `#periodStartMs`. */
  #offeredBytes = 0;
  #periodStartMs = Number.NEGATIVE_INFINITY;
  #idleTimer: Timer | undefined;

  /** `mayStart` tells whether the process can afford a thread now. */
  constructor(clock: Clock, logger: Logger, mayStart: () => boolean) {
    this.#clock = clock;
    this.#logger = logger;
    this.#mayStart = mayStart;
  }

  async offer({ module, run }: Computation, inputs: readonly Uint8Array[]): Promise<Uint8Array | undefined> {
    const bytes = inputs.reduce((sum, { length }) => sum + length, 0);
    if (bytes > computeBytesMax || this.#hasFailed) return undefined;
    const running = this.#running;
    if (running === undefined) this.#count(bytes);
    if (!running?.isOnline || running.answer !== undefined) return undefined;
    let end = 0;
    const places = inputs.map((input) => {
      const at = 8 * Math.ceil(end / 8);
      running.shared.set(input, at);
      end = at + input.length;
      return [at, input.length] as const;
    });
    this.#idleTimer?.cancel();
    running.thread.postMessage({ module, name: run.name, places } satisfies ComputeRequest);
    return new Promise((resolve) => (running.answer = resolve));
  }

  #count(bytes: number): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#periodStartMs > periodMs) [this.#periodStartMs, this.#offeredBytes] = [nowMs, 0];
    this.#offeredBytes += bytes;
    if (this.#offeredBytes < startBytes) return;
    this.#offeredBytes = 0;
    try {
      if (this.#mayStart()) this.#start();
    } catch (error) {
      this.#failed(error);
    }
  }

  #start(): void {
    const shared = new Uint8Array(new SharedArrayBuffer(computeBytesMax + paddingBytes));
    const thread = new Thread(new URL('./compute-main.js', import.meta.url), {
      workerData: shared.buffer,
      // Without the modules that the program preloads, such as an agent for tracing.
      execArgv: [],
      env: {},
      resourceLimits: { maxYoungGenerationSizeMb: 2, codeRangeSizeMb: 16 },
    });
    const running: Running = { thread, shared, isOnline: false, answer: undefined };
    this.#running = running;
    const rest = (result?: Uint8Array): void => {
      running.isOnline = true;
      running.answer?.(result);
      running.answer = undefined;
      this.#idleTimer = this.#clock.timer(periodMs, () => {
        this.#running = undefined;
        void thread.terminate();
      });
    };
    let cause: unknown = 'it exited';
    thread.once('online', () => rest());
    thread.on('message', rest);
    thread.once('message', () => this.#logger.debug({}, 'the compute thread is working'));
    thread.on('error', (error) => (cause = error));
    thread.once('exit', () => {
      if (this.#running !== running) return;
      this.#failed(cause);
      running.answer?.(undefined);
    });
  }

  #failed(error: unknown): void {
    this.#hasFailed = true;
    this.#running = undefined;
    this.#idleTimer?.cancel();
    this.#logger.warn({ error: loggedText(error) }, 'the compute thread has failed: the main thread does its work now');
  }
}
