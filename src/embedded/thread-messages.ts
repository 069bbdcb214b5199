/** What an application and its server's thread send to each other. */

import type { ErrorCode } from '../base/errors.js';

export interface ThreadSettings {
  /** Absolute path. */
  readonly dataFolder: string;
  readonly port: number;
  readonly adminPort: number | undefined;
  /** The other settings, each with the text that its flag would have. */
  readonly flags: Readonly<Record<string, string>>;
  /** Where the relative paths in `flags` start. */
  readonly workingDirectory: string;
  /** Only such a server has a clock that can be moved. */
  readonly isForTests: boolean;
}

/** The thread answers these one by one, in order. The answer to `start` is the server's address. */
export type Question = { readonly kind: 'start' } | { readonly kind: 'advance'; readonly ms: number };

export type ToThread = Question | { readonly kind: 'close' };

export interface Failure {
  readonly code: ErrorCode;
  readonly message: string;
}

export type FromThread =
  | { readonly kind: 'answer'; readonly value: string }
  | { readonly kind: 'refusal'; readonly failure: Failure }
  | { readonly kind: 'log'; readonly line: string }
  /** Why the thread is about to end. */
  | { readonly kind: 'failed'; readonly failure: Failure };
