import type { Finding } from './draft.js';
import type { JobData } from './quartz-values.js';
import type { Row } from './row.js';

/** A job or a trigger. `row` uses the column names of Quartz's tables, even if the source is XML. */
export interface Stored {
  readonly row: Row;
  /** The job data map. Undefined if it can't be read. */
  readonly data: JobData | undefined;
  /** Differences that follow from the file's format. */
  readonly differences?: readonly Finding[];
}

export interface Trigger extends Stored {
  /** The trigger's row in the type-specific table, such as `cron_triggers`. */
  readonly schedule: Row | undefined;
}

export interface Store {
  readonly jobs: readonly Stored[];
  readonly triggers: readonly Trigger[];
}
