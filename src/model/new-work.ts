import { taskd } from '../net/wire/generated/messages.js';

const { RecordType } = taskd;

/** True if a client's record of this type creates a run. Such records are refused while disk space or memory is low. */
export function createsRun(type: number | undefined): boolean {
  return type === RecordType.RUN_SUBMIT || type === RecordType.JOB_RUN || type === RecordType.RUN_REPLAY;
}

/** Knows whether the schedulers have memory for new runs. */
export interface RunAdmission {
  /** Throws if they have none. `newRuns` counts the runs in a request, and is called only if the count matters. */
  admit(newRuns: () => number): void;
}
