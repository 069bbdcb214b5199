import { ErrorCode, Retry, TaskdError } from '../../../base/errors.js';

/** The content of an object that is too large for memory. */
export interface Streamed {
  readonly size: number;
  /** Each try iterates again, and must get all chunks. If the iteration throws, the object is not stored. */
  readonly chunks: AsyncIterable<Uint8Array>;
}

export interface ByteRange {
  readonly offset: number;
  readonly length: number;
}

/**
 * The objects below one prefix of an object store. Keys are relative to the prefix. Every operation has a time limit,
 * and fails with a `bucketProblem`.
 */
export interface Bucket {
  /** Such as `s3://BUCKET/PREFIX`. */
  readonly name: string;
  /** Resolves once the object is durable, and every reader sees it. An object never appears in part. */
  put(key: string, content: Uint8Array | Streamed): Promise<void>;
  /** Passes the object's bytes to `take`, or those of them that are in `range`. False if there is no such object. */
  get(key: string, take: (chunk: Uint8Array) => void, range?: ByteRange): Promise<boolean>;
  /** Does nothing if there is no such object. */
  remove(key: string): Promise<void>;
  /** Yields the keys that begin with `prefix`, a page at a time. */
  list(prefix: string): AsyncIterable<readonly string[]>;
}

/** Clients retry after this error, and workers don't count it against a run. */
export function bucketProblem(message: string): TaskdError {
  return new TaskdError(ErrorCode.NOT_READY, message, { retry: Retry.OTHER });
}
