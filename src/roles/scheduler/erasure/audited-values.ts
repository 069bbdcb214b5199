/**
 * Tells a wipe which values of an app the audit trail has, although no erasure of a run removes them. An entry about a run
 * loses its values with that run, so it is never named.
 */
import { eachOf, type Sliced } from '../../../base/sliced.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { type AuditTrail, bytesOf } from '../core/tables/log/audit-trail.js';

const namedMax = 10;

/** Returns sentences for `WipeResponse.left`. They have the names of jobs and budgets, but no values. */
export function* auditedValues(audit: AuditTrail, appId: number): Sliced<string[]> {
  const [jobs, budgets] = [new Set<string>(), new Set<string>()];
  const entries = [...audit.series()].flatMap((series) =>
    series.appId === appId && !series.isBare ? series.entries : [],
  );
  yield* eachOf(entries, (entry) => {
    if (entry.run >= 0) return;
    const { before, after } = taskd.AuditEntry.decode(bytesOf(entry));
    if (hasJobValues(before) || hasJobValues(after)) jobs.add(entry.name);
    if (before?.budgetValue || after?.budgetValue) budgets.add(entry.name);
  });
  const left: string[] = [];
  if (jobs.size > 0) {
    const remedy = "To erase them there, remove the job, and then erase the runs by the job's name.";
    left.push(
      `The audit trail has arguments, labels or keys of these jobs, or of their earlier versions: ${listed(jobs)}. ${remedy}`,
    );
  }
  if (budgets.size > 0) {
    const until = 'They stay until newer entries push them out.';
    left.push(
      `The audit trail has the values that were given their own limits in these budgets: ${listed(budgets)}. ${until}`,
    );
  }
  return left;
}

function hasJobValues(value: taskd.AuditValue.$Properties | null | undefined): boolean {
  if (value?.job == null) return false;
  const { argumentsArtifact, policy } = value.job;
  return Boolean(
    value.payload?.length || value.omittedBytes || argumentsArtifact || policy?.labels?.length || policy?.key,
  );
}

function listed(names: ReadonlySet<string>): string {
  const named = [...names].sort().slice(0, namedMax).join(', ');
  return names.size > namedMax ? `${named}, and ${names.size - namedMax} more` : named;
}
