import { checkedLabels, type Labels } from '../../model/labels.js';
import { encodePayload, type PayloadFormat } from '../../model/payload.js';
import { checkedTraceparent } from '../../model/trace-option.js';
import type { taskd } from '../../net/wire/generated/messages.js';

interface StartOptions {
  readonly arguments?: unknown;
  readonly labels?: Labels | undefined;
  readonly traceparent?: string | undefined;
}

/** @internal */
export interface StartFields {
  /** Null: the run takes those of its job or dead letter. */
  readonly arguments: Uint8Array | null;
  readonly labels: taskd.Label.$Properties[];
  readonly traceparent: string | null;
}

/** Checks the options that `jobs.run`, `jobs.backfill` and `dead.replay` share, and returns their fields. @internal */
export function startFields(options: StartOptions, format: PayloadFormat): StartFields {
  return {
    traceparent: checkedTraceparent(options.traceparent) || null,
    arguments: options.arguments === undefined ? null : encodePayload(options.arguments, 'the arguments', format),
    labels: options.labels === undefined ? [] : checkedLabels(options.labels),
  };
}
