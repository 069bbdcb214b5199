import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { Action } from './actions.js';
import { get, pathOf } from './api.js';
import { type AuditRow, authorColumns, changesColumn, Gaps } from './audit-entries.js';
import type { AuditPage, Job } from './generated/api.js';
import { editNote } from './job-notes.js';
import { ActionButton, Answer, List } from './list.js';
import { useLoaded } from './loading.js';
import { may } from './rights.js';
import { linkTo } from './router.js';
import { text } from './texts.js';

const refreshMs = 10_000;
const firstRows = 10;
const rowsMax = 1_000;

interface VersionsProps {
  readonly app: string;
  readonly name: string;
  /** Undefined if it was deleted, or is not loaded yet. */
  readonly job: Job | undefined;
  readonly onRestored: () => void;
}

const versionOf = ({ before, after }: AuditRow): number | undefined =>
  (after ?? before)?.['version'] as number | undefined;

/** A job's latest changes. A deleted job has them too. */
export function JobVersions({ app, name, job, onRestored }: VersionsProps): VNode {
  const [rows, setRows] = useState(firstRows);
  const path = pathOf(['audit'], { app, name, kind: 'job', limit: String(rows) });
  const loaded = useLoaded(`${path} ${job?.version} ${job?.paused}`, refreshMs, (signal) =>
    get<AuditPage>(path, signal),
  );
  const reload = (): void => {
    loaded.reload();
    onRestored();
  };
  return (
    <section class="audit">
      <h2>{text('versions')}</h2>
      <Gaps warning={loaded.value?.warning ?? null} />
      <Answer
        of={loaded}
        show={({ entries, next }) => (
          <List
            rows={next === null ? withEarlier(entries) : entries}
            nameOf={({ id }) => id}
            empty="noVersions"
            columns={[{ title: 'version', cell: (entry) => versionOf(entry) ?? '–' }, ...authorColumns, changesColumn]}
            buttons={(entry) =>
              entry === currentIn(entries) ? (
                <span class="quiet">{text('currentVersion')}</span>
              ) : (
                may('manage', app) && (
                  <ActionButton action={restoring(job)} row={entry} name={String(versionOf(entry))} onDone={reload} />
                )
              )
            }
          />
        )}
      />
      <nav class="pages">
        {loaded.value?.next != null && rows < rowsMax && (
          <button type="button" onClick={() => setRows(10 * rows)}>
            {text('olderVersions')}
          </button>
        )}
        <a href={linkTo(['audit'], { app, name })}>{text('wholeAudit')}</a>
      </nav>
    </section>
  );
}

/** If the trail begins with a change, adds the version that this change has replaced. */
function withEarlier(entries: readonly AuditRow[]): readonly AuditRow[] {
  const first = entries.findLast((entry) => !isPause(entry));
  if (first?.action !== 'job.change' || first.valuesDropped) return entries;
  const unknown = { time: null, who: null, via: null, changes: [] };
  return [...entries, { ...first, ...unknown, id: '', action: 'earlierVersion', before: null, after: first.before }];
}

const isPause = ({ action }: AuditRow): boolean => action === 'job.pause' || action === 'job.resume';

/** The entry that has made the job's settings what they are. */
function currentIn(entries: readonly AuditRow[]): AuditRow | undefined {
  const latest = entries.find((entry) => !isPause(entry));
  return latest?.action === 'job.delete' || latest?.action === 'job.erase' ? undefined : latest;
}

/** The request fails if the job is no longer `shown`. */
const restoring = (shown: Job | undefined): Action<AuditRow> => ({
  name: 'restoreVersion',
  question: 'restoreSure',
  applies: (entry) => !isPause(entry) && !entry.valuesDropped,
  notesOn: () => [editNote(shown)],
  perform: (entry, send) =>
    send('POST', pathOf(['apps', entry.app!, 'jobs', entry.name!, 'restore']), {
      version: versionOf(entry),
      expectedVersion: shown?.version ?? 0,
    }),
});
