import { taskd } from '../net/wire/generated/messages.js';

const { RecordType } = taskd;

/** True if a client's record of this type creates a run. A broker refuses such records while its disk is low. */
export function createsRun(type: number | undefined): boolean {
  return type === RecordType.RUN_SUBMIT || type === RecordType.JOB_RUN || type === RecordType.RUN_REPLAY;
}
