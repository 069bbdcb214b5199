/** The events of a run's output, which has the values that its processor has emitted, and the options of a watch. */
import type { AbortOptions } from '../../base/abortable.js';
import { invalid } from '../../base/errors.js';
import { shown } from '../../base/options.js';

/** A value that a processor has emitted. */
export interface RunOutput<V = unknown> {
  /** Tells this event from the others that `runs.watch` yields. */
  readonly type: 'output';
  /** Decoded from JSON or by the codec. A value in another format is left as bytes. */
  readonly value: V;
  /** Pass it as `after` to go on with the next value. */
  readonly cursor: string;
  /** 1 for the first attempt. */
  readonly attempt: number;
  /** The step whose function has emitted it. Absent for code outside steps. */
  readonly step?: string;
  /** The same for the values that a `discard` would drop together, such as those of one try of a step. */
  readonly passage: number;
  /** Only with `children`: the run that has emitted it. Each run numbers its own passages. */
  readonly runId?: string;
}

/** Values don't count, for example because their step has failed. Drop all that have this `passage`. */
export interface RunDiscard {
  /** Tells this event from the others that `runs.watch` yields. */
  readonly type: 'discard';
  /** Drop each earlier `RunOutput` whose `passage` has this number. */
  readonly passage: number;
  /** Pass it as `after` to go on behind this event. */
  readonly cursor: string;
  /** Only with `children`: drop only the values that also have this `runId`. */
  readonly runId?: string;
}

/** Older output has expired. The watch goes on with what is still stored. */
export interface RunExpired {
  /** Tells this event from the others that `runs.watch` yields. */
  readonly type: 'expired';
  /** Only with `children`: the run whose output is missing. */
  readonly runId?: string;
}

/** @internal */
export type EncodedOutput = RunOutput<Uint8Array> | RunDiscard | RunExpired;

/** Where a watch begins: with what comes next, or at the run's last `restart`. */
export type WatchStart = 'latest' | 'restart';

/** The options of `runs.watch`. */
export interface WatchOptions extends AbortOptions {
  /** The `cursor` of the last output or discard that you have. Default: the output begins with its first value. */
  readonly after?: string | undefined;
  /**
   * Leaves out earlier output and log lines. `'latest'` begins with what comes next, and `'restart'` at the run's last
   * `restart`, if it has one. If you also give `after`, the output continues there.
   */
  readonly from?: WatchStart | undefined;
  /**
   * Also yields the output of the run's children and parts, and of theirs, as far as the token may see them. Each value
   * then has a `runId`, and a child's value need not have the type of the run's own. A cursor fits only a watch with the
   * same `children`. Default: false.
   */
  readonly children?: boolean | undefined;
}

/** @internal */
export function checkWatchValues({ from, children }: WatchOptions, what: string): void {
  if (from !== undefined && from !== 'latest' && from !== 'restart')
    throw invalid(`${what}: from is ${shown(from)}: give 'latest' or 'restart', or give a cursor as after`);
  if (children !== undefined && typeof children !== 'boolean')
    throw invalid(`${what}: children is ${shown(children)}: give true or false`);
}

/** Successive values, not decoded. @internal */
export interface OutputPage {
  readonly values: readonly EncodedOutput[];
  /** True if the run has ended, and no value follows. */
  readonly isComplete: boolean;
  /** The cursor behind the page. */
  readonly next: string;
  /** With `from`: the `after` for the log lines from there on. */
  readonly logsAfter?: string;
}
