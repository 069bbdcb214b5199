import type { OwnReason } from '../../../../base/reason-sentences.js';
import type { ProblemBacklog, ProblemKind } from '../../../../model/problem.js';
import type { RunError } from '../derived/run-error.js';

/**
 * Something that is wrong in a shard now. The list of problems shows findings, and an alarm is a finding that has lasted
 * and matches a rule. A finding is computed from the state each time, so it ends with its cause.
 */
export interface Finding {
  readonly kind: ProblemKind;
  readonly appId: number;
  readonly job?: string;
  readonly processor?: string;
  readonly budget?: string;
  readonly calendar?: string;
  readonly worker?: string;
  /** Newest first. */
  readonly runs?: readonly number[];
  readonly sinceMs?: number;
  readonly reason: OwnReason;
  readonly backlog?: ProblemBacklog;
  /** Where its error is stored. Without `shard`, that is in the finding's own shard. */
  readonly failure?: RunError & { readonly shard?: number };
  /** The error of `failure`, if it is in memory. */
  readonly error?: string;
  /** How long it has lasted, if the state tells. Otherwise its alarm counts from the first check that has found it. */
  readonly lastedMs?: number;
  /** For `slow`: the lease. */
  readonly token?: number;
  /** The limit of its rule, if that depends on the finding. */
  readonly limit?: number;
  /** For `budgetExhausted`: the number of runs and steps that wait. */
  readonly waiting?: number;
  /** The list leaves it out: it is too young, or another finding says the same. */
  readonly isUnlisted?: boolean;
  /** It keeps an active alarm from ending, but begins none. */
  readonly isMild?: boolean;
}

/** The key of the finding's alarm. Active alarms are stored, so a key must not change between releases. */
export function alarmKeyOf(finding: Omit<Finding, 'reason'>, app: string): string {
  const { kind, appId, job = '', processor = '', calendar = '', worker, runs, token } = finding;
  switch (kind) {
    case 'cannotFire':
      return `skipped/after/${appId}/${job}`;
    case 'skipped':
      return `skipped/${appId}/${job}`;
    case 'slow':
      return `slow/${runs![0]}/${token}`;
    case 'badWorker':
      return `badWorker/${JSON.stringify([appId, worker, processor])}`;
    case 'queueLength':
    case 'queueAge':
      return `${kind}/${appId}`;
    case 'failing':
      return job === '' ? `failing/${appId}/${processor}` : `failing/${appId}\n${job}`;
    case 'paused':
      return worker === undefined ? `paused/${appId}/${processor}` : `paused/${appId}\n${worker}`;
    case 'noWorker':
    case 'undoFailing':
      return `${kind}/${appId}/${processor}`;
    default:
      return `${kind}/${app}\n${job}${calendar}`;
  }
}
