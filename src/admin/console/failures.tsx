import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { get, pathOf } from './api.js';
import { BulkDialog } from './bulk-dialog.js';
import type { FailureGroup, FailureList } from './generated/api.js';
import { Answer, type Column, List } from './list.js';
import { pauseByCost, useLoaded } from './loading.js';
import { plainText } from './plain-text.js';
import { count } from './quantities.js';
import { may } from './rights.js';
import { go, linkTo, type Place } from './router.js';
import { countText } from './run-facts.js';
import { recentFailuresLink } from './runs.js';
import { messageText, text } from './texts.js';
import { Time } from './times.js';

/** What can be done to a group. Each action applies to the runs that its `field` counts. */
const actions = [
  { name: 'retry', field: 'retrying', button: 'retryAll', title: 'retryAllOf', confirm: 'retryNow' },
  { name: 'cancel', field: 'retrying', button: 'cancelAll', title: 'cancelAllOf', confirm: 'cancelRuns' },
  { name: 'replay', field: 'count', button: 'replayAll', title: 'replayAllOf', confirm: 'replay' },
] as const;

const errorOf = ({ error }: FailureGroup): string =>
  error === null ? text('noErrorText') : plainText(messageText(error));

const runsLink = ({ app, id }: FailureGroup, state: '' | 'waiting' | 'dead'): string =>
  linkTo(['apps', app, 'runs'], { state, failure: id });

function countOf(group: FailureGroup, state: 'waiting' | 'dead'): VNode {
  const value = state === 'dead' ? group.count : group.retrying;
  if (!value) return <span class="quiet">–</span>;
  return (
    <a class={`count ${state} id`} href={runsLink(group, state)}>
      {countText(value, group.partial)}
    </a>
  );
}

const columns: readonly Column<FailureGroup>[] = [
  {
    title: 'error',
    cell: (group) => (
      <a class="cut failure" href={runsLink(group, group.retrying ? '' : 'dead')}>
        {errorOf(group)}
      </a>
    ),
  },
  { title: 'retryingRuns', cell: (group) => countOf(group, 'waiting') },
  { title: 'deadRuns', cell: (group) => countOf(group, 'dead') },
  { title: 'app', cell: ({ app }) => <a href={linkTo(['apps', app])}>{app}</a> },
  {
    title: 'jobOrProcessor',
    cell: ({ app, job, processor }) =>
      job === null ? <span class="quiet">{processor}</span> : <a href={linkTo(['apps', app, 'jobs', job])}>{job}</a>,
  },
  { title: 'firstFailure', cell: ({ first }) => <Time at={first} /> },
  {
    title: 'lastFailure',
    cell: ({ last, lastRun }) => (
      <a href={linkTo(['runs', lastRun])}>
        <Time at={last} />
      </a>
    ),
  },
];

/** The dead letters of all apps, and the runs that wait for a retry, grouped by job and error. */
export function Failures({ place: { parts, query } }: { place: Place }): VNode {
  return (
    <>
      <header class="title">
        <h1>{text('failures')}</h1>
      </header>
      <div class="filters">
        {(['app', 'job'] as const).map((name) => (
          <input
            key={name}
            type="search"
            placeholder={text(name)}
            aria-label={text(name)}
            value={query[name] ?? ''}
            onChange={(event) => go(parts, { ...query, [name]: event.currentTarget.value.trim() })}
          />
        ))}
        <span class="gap" />
        <a href={recentFailuresLink}>{text('recentFailures')}</a>
      </div>
      <Groups
        key={JSON.stringify(query)}
        path={pathOf(['failures'], { app: query['app'], job: query['job'], withRetries: 'true' })}
      />
    </>
  );
}

function Groups({ path }: { path: string }): VNode {
  const loaded = useLoaded(path, pauseByCost, (signal) => get<FailureList>(path, signal));
  // The dialog is not in the group's row, because that row disappears during the action.
  const [open, setOpen] = useState<{ group: FailureGroup; action: (typeof actions)[number] }>();
  return (
    <>
      <Answer
        of={loaded}
        show={({ groups, total: dead, retrying = 0, unread, problems }) => {
          const total = dead + retrying;
          const older = groups.reduce((left, group) => left - group.count - (group.retrying ?? 0), total - unread);
          return (
            <>
              {problems.map((problem) => (
                <p key={problem} class="problem">
                  {text('failuresMissing', messageText(problem))}
                </p>
              ))}
              {unread > 0 && <p class="why">{text('stillGrouping', count(total - unread), count(total))}</p>}
              {(groups.length > 0 || unread + problems.length === 0) && (
                <List
                  rows={groups}
                  nameOf={({ id, app }) => `${id} ${app}`}
                  empty="noFailures"
                  columns={columns}
                  buttons={(group) =>
                    actions
                      .filter(({ field }) => group[field] && may('submit', group.app))
                      .map((action) => (
                        <button key={action.name} type="button" onClick={() => setOpen({ group, action })}>
                          {text(action.button)}
                        </button>
                      ))
                  }
                />
              )}
              {older > 0 && <p class="quiet">{text('olderFailures', count(older))}</p>}
            </>
          );
        }}
      />
      {open && (
        <BulkDialog
          title={text(open.action.title, open.group.job ?? open.group.processor, open.group.app)}
          request={{
            path: pathOf(['apps', open.group.app, 'bulk', 'runs']),
            body: { action: open.action.name, failure: open.group.id },
            action: open.action.confirm,
            warning: open.action.name === 'cancel' ? 'cancelAllNote' : undefined,
          }}
          countsAtOnce
          onChanged={loaded.reload}
          onClose={() => setOpen(undefined)}
        >
          <p class="problem">{errorOf(open.group)}</p>
        </BulkDialog>
      )}
    </>
  );
}
