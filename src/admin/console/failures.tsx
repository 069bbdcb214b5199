import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { get, pathOf } from './api.js';
import { BulkDialog } from './bulk-dialog.js';
import type { FailureGroup, FailureList } from './generated/api.js';
import { Answer, type Column, List } from './list.js';
import { useLoaded } from './loading.js';
import { plainText } from './plain-text.js';
import { count } from './quantities.js';
import { may } from './rights.js';
import { go, linkTo, type Place } from './router.js';
import { recentFailuresLink } from './runs.js';
import { messageText, text } from './texts.js';
import { Time } from './times.js';

const refreshMs = 3_000;

const errorOf = ({ error }: FailureGroup): string =>
  error === null ? text('noErrorText') : plainText(messageText(error));

const columns: readonly Column<FailureGroup>[] = [
  {
    title: 'error',
    cell: (group) => (
      <a class="cut failure" href={linkTo(['apps', group.app, 'runs'], { state: 'dead', failure: group.id })}>
        {errorOf(group)}
      </a>
    ),
  },
  {
    title: 'deadRuns',
    cell: (group) => (
      <span class="count dead id">{group.partial ? text('atLeast', count(group.count)) : count(group.count)}</span>
    ),
  },
  { title: 'app', cell: ({ app }) => <a href={linkTo(['apps', app])}>{app}</a> },
  {
    title: 'job',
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

/** The dead letters of all apps, grouped by job and error. */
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
      <Groups key={JSON.stringify(query)} path={pathOf(['failures'], { app: query['app'], job: query['job'] })} />
    </>
  );
}

function Groups({ path }: { path: string }): VNode {
  const loaded = useLoaded(path, refreshMs, (signal) => get<FailureList>(path, signal));
  // The dialog is not in the group's row, because that row disappears during the replay.
  const [replayed, setReplayed] = useState<FailureGroup>();
  return (
    <>
      <Answer
        of={loaded}
        show={({ groups, total, unread, problems }) => {
          const older = groups.reduce((left, group) => left - group.count, total - unread);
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
                    may('submit', group.app) && (
                      <button type="button" onClick={() => setReplayed(group)}>
                        {text('replayAll')}
                      </button>
                    )
                  }
                />
              )}
              {older > 0 && <p class="quiet">{text('olderFailures', count(older))}</p>}
            </>
          );
        }}
      />
      {replayed && (
        <BulkDialog
          title={text('replayAllOf', replayed.job ?? replayed.processor, replayed.app)}
          request={{
            path: pathOf(['apps', replayed.app, 'bulk', 'runs']),
            body: { action: 'replay', failure: replayed.id },
            action: 'replay',
          }}
          countsAtOnce
          onChanged={loaded.reload}
          onClose={() => setReplayed(undefined)}
        >
          <p class="problem">{errorOf(replayed)}</p>
        </BulkDialog>
      )}
    </>
  );
}
