/** A pure function of bytes. Its module must import little, because a second thread loads it too. */
export interface Computation {
  /**
   * The URL of the module that exports `run` under the function's own name. Write it as `new URL(…, import.meta.url)`,
   * which the bundle corrects.
   */
  readonly module: string;
  /** Must not keep its inputs, nor return a view of them. Each input keeps an alignment of up to 8 bytes. */
  readonly run: (...inputs: Uint8Array[]) => Uint8Array;
}

/** The thread takes inputs of at most this total size. It holds a group of the history's runs with full payloads. */
export const computeBytesMax: number = 1_280 * 1024;

/** A second thread, which takes work off the event loop. The simulation has none, so its callers compute in line. */
export interface ComputeThread {
  /**
   * Copies the inputs, and resolves with the result. Resolves with undefined if the caller must compute it itself: the
   * thread is not running, is busy, or has failed, or the inputs are too large. Never rejects.
   */
  offer(computation: Computation, inputs: readonly Uint8Array[]): Promise<Uint8Array | undefined>;
}
