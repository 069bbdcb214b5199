/** A W3C traceparent has 55 characters. The limit leaves room for future versions. */
const lengthMax = 200;
const runsMax = 100_000;
const fromUtf8 = new TextDecoder();

/** Trace contexts of unfinished runs. Holds at most `runsMax` contexts, and ignores new ones when full. */
export class Traces {
  readonly byRun: Map<number, string> = new Map<number, string>();

  /** Like `offer`, for the context in `bytes` from `start` to `end`. */
  add(run: number, bytes: Uint8Array, { start, end }: { readonly start: number; readonly end: number }): void {
    if (start === end || end - start > lengthMax || this.byRun.size >= runsMax) return;
    this.offer(run, fromUtf8.decode(bytes.subarray(start, end)));
  }

  /** Stores the run's context, unless it has one. Ignores an empty or overlong context. */
  offer(run: number, traceparent: string): void {
    if (traceparent === '' || traceparent.length > lengthMax || this.byRun.size >= runsMax) return;
    if (!this.byRun.has(run)) this.byRun.set(run, traceparent);
  }

  /** The run's trace context, or an empty string. */
  of(run: number): string {
    return this.byRun.size === 0 ? '' : (this.byRun.get(run) ?? '');
  }

  ended(run: number): void {
    if (this.byRun.size > 0) this.byRun.delete(run);
  }
}
