import type { taskd } from '../net/wire/generated/messages.js';
import { type Labels, labelsIn } from './labels.js';
import { referenceName } from './policy-rules.js';
import { formatRunId } from './run-id.js';

/** Identifies a part: its parent run, and its index among the parent's parts. */
export interface PartOf {
  /** The id of the parent. */
  readonly parent: string;
  /** From 0 to `total - 1`. */
  readonly index: number;
  /** Number of parts that the parent has, including this one. */
  readonly total: number;
}

/** Counts a run's parts, and their outcomes so far. */
export interface PartCounts {
  /** Number of parts that the run has, ended or not. */
  readonly total: number;
  /** Parts that ended as SUCCEEDED. */
  readonly succeeded: number;
  /** Parts that ended in a state other than SUCCEEDED. */
  readonly failed: number;
}

/** A run's key, labels, scheduled time and related runs. Each property is absent if it doesn't apply. */
export interface RunLinks {
  /** The setting `key`, which groups related runs for fairness, limits and order. It is not the idempotency key. */
  readonly key?: string | undefined;
  /** The run's names with values, by which `runs.search` finds it. Absent if it has none. */
  readonly labels?: Labels | undefined;
  /**
   * The planned time of the fire, if a job's schedule created the run or the run is a backfill. Retries and replays of
   * such a run keep this time.
   */
  readonly fireMs?: number | undefined;
  /** Set if the run is a part. Its parent is then a map, a broadcast, or a run with the setting `parts`. */
  readonly part?: PartOf | undefined;
  /** Set if the run has parts. */
  readonly parts?: PartCounts | undefined;
  /** Set if another run has submitted this one with `call`: the id of that run. */
  readonly caller?: string | undefined;
}

/** @internal */
export function linksOf(
  shard: number,
  message: taskd.RunLinks.$Properties,
  links: { -readonly [K in keyof RunLinks]: RunLinks[K] } = {},
): RunLinks {
  const { key, fireMs, parent, part: index, caller, callerShard } = message as taskd.RunLinks;
  const parts = message.parts as taskd.PartCounts | null | undefined;
  if (key) links.key = key;
  if (message.labels?.length) links.labels = labelsIn(message.labels);
  if (fireMs != null) links.fireMs = fireMs;
  if (parent != null) links.part = { parent: formatRunId(shard, parent), index, total: parts?.total ?? 0 };
  else if (parts != null) links.parts = { total: parts.total, succeeded: parts.succeeded, failed: parts.failed };
  if (caller != null) links.caller = formatRunId(callerShard ?? shard, caller);
  return links;
}

/** Calls `of` for each upstream run (see the job setting `after`), and returns the results by job name. @internal */
export function byInput<T>(
  message: taskd.RunLinks.$Properties,
  of: (runId: string, input: taskd.Input) => T,
): Record<string, T> {
  const inputs = (message.inputs ?? []) as taskd.Input[];
  return Object.fromEntries(
    inputs.map((input) => [referenceName(input.of!), of(formatRunId(input.shard, input.run), input)]),
  );
}
