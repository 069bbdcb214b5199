/**
 * A source of random numbers. In production, they are safe for secrets. In the simulator and in tests, they come from a
 * seed.
 */
export interface Random {
  /** An unsigned 32-bit integer. */
  u32(): number;
  /** An integer from 0 to `bound` - 1. `bound` is at most 2^32. */
  below(bound: number): number;
  /** A number from 0 up to but not including 1. */
  unit(): number;
  /** Returns `length` random bytes. */
  bytes(length: number): Uint8Array;
}
