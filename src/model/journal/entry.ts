/** The entries of a run's journal, as its readers get them. See proto/steps.proto. */
import type { taskd } from '../../net/wire/generated/messages.js';

/** In a worker, `value` and `child.arguments` are bytes of any size: its link moves large ones to and from artifacts. */
export type Step = taskd.Step.$Properties;

/** As `StepEntry`. */
export interface JournalEntry {
  /** 0 unless a worker has stored the entry. */
  readonly id: number;
  readonly step: Step;
  readonly childRun?: string;
  /** Absent if this execution has just stored the entry. */
  readonly appendMs?: number;
  /** Set if `step` lacks its value. `JournalLink.load` gives that. */
  readonly leftOut?: ValuePlace;
}

/** A later lease may have another entry at `index`, so `id` checks it. That is the id of the entry, or of the wait that it closes. */
export interface ValuePlace {
  readonly index: number;
  readonly id: number;
}
