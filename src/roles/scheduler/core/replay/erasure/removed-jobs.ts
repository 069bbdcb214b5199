/** Erases what is left of removed jobs. See RemovedJobs in proto/erasure.proto. */
import { eachOf, type Sliced } from '../../../../../base/sliced.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Unrelayed } from '../../tables/ended/erasures.js';
import { datedDigestsIn } from '../../tables/ended/mentions.js';
import { bytesOf, type KeptEntry } from '../../tables/log/audit-trail.js';
import type { Tables } from '../../tables/shard-state.js';

type Selector = taskd.RemovedJobs.$Properties;

/** Returns the audit entries of each selected job that still has values there. */
export function removedJobsIn(
  { audit, jobs }: Tables<'jobs' | 'audit'>,
  appId: number,
  selector: Selector,
): KeptEntry[][] {
  const entries = [...audit.series()]
    .flatMap((series) => (series.appId === appId ? series.entries : []))
    .filter(({ action }) => action.startsWith('job.'))
    .sort((a, b) => a.sequence - b.sequence);
  // A name can be used again, so a deletion ends the entries of one job.
  const removed: KeptEntry[][] = [];
  const open = new Map<string, KeptEntry[]>();
  for (const entry of entries) {
    const own = open.get(entry.name) ?? [];
    open.set(entry.name, own);
    own.push(entry);
    if (entry.action === 'job.delete' && open.delete(entry.name)) removed.push(own);
  }
  // The trail may have dropped a deletion to make room.
  for (const [name, own] of open) if (!jobs.find(appId, name)?.isInForce) removed.push(own);
  const isSelected = (entry: KeptEntry): boolean => {
    const { before, after } = taskd.AuditEntry.decode(bytesOf(entry));
    return [before?.job, after?.job].some((put) => put != null && matches(selector, entry.name, put));
  };
  return removed.filter((own) => own.some(isSelected));
}

export function* eraseRemovedJobs(
  state: Tables<'jobs' | 'audit' | 'rules'>,
  erasure: Unrelayed,
  selector: Selector,
): Sliced {
  const { jobs } = state;
  const { appId } = erasure;
  const entries = new Set(removedJobsIn(state, appId, selector).flat());
  yield* dropJobEntries(state, erasure, (entry) => entries.has(entry));
  // A deleted or retired job stays as long as the shard has one of its runs, and needs no values.
  yield* eachOf(jobs.all(), (job) => job.appId === appId && !job.isInForce && jobs.dropValues(job, state.rules));
}

/** Drops the values of audit entries, and releases their artifacts: nothing else knows those of a job's old versions. */
export function* dropJobEntries(
  { audit }: Tables<'audit'>,
  { appId, digests }: Unrelayed,
  isChosen: (entry: KeptEntry) => boolean,
): Sliced {
  const entries = [...audit.series()].flatMap((series) => (series.appId === appId ? series.entries : []));
  yield* eachOf(entries.filter(isChosen), (entry) => digests.push(...datedDigestsIn(bytesOf(entry), entry.timeMs)));
  yield* audit.dropValues(appId, isChosen);
}

function matches(selector: Selector, name: string, { policy }: taskd.JobPut.$Properties): boolean {
  const labels = selector.labels ?? [];
  if (selector.name ? selector.name !== name : labels.length === 0) return false;
  return labels.every((wanted) =>
    policy?.labels?.some((own) => own.name === wanted.name && own.value === wanted.value),
  );
}
