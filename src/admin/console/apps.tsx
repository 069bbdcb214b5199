import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { get, pathOf } from './api.js';
import { Attention } from './attention.js';
import { Charts } from './charts.js';
import { workerColumns } from './cluster.js';
import type { AppList, AppStats, ProcessorList } from './generated/api.js';
import { Answer, List } from './list.js';
import { type Loaded, pauseByCost, useLoaded } from './loading.js';
import { PauseBadge, PauseButton } from './pauses.js';
import { Slowest } from './processors.js';
import { may } from './rights.js';
import { linkTo } from './router.js';
import { recentFailuresLink } from './runs.js';
import { type TextKey, text } from './texts.js';
import { ThrottleBadge } from './throttles.js';
import { WorkerButtons } from './worker-pauses.js';

const refreshMs = 5_000;
/** Maximum number of apps shown, because each app costs one request. Users can filter to find the remaining apps. */
const shownMax = 30;

interface Row {
  readonly name: string;
  readonly stats: AppStats;
}

interface FoundApps {
  readonly rows: readonly Row[];
  /** Number of apps that match the filter. */
  readonly found: number;
}

async function loadApps(filter: string, signal: AbortSignal): Promise<FoundApps> {
  const { apps } = await get<AppList>('/apps', signal);
  const found = apps.filter(({ name }) => name.toLowerCase().includes(filter));
  const load = async ({ name }: { name: string }): Promise<Row> => ({
    name,
    stats: await get<AppStats>(pathOf(['apps', name]), signal),
  });
  return { rows: await Promise.all(found.slice(0, shownMax).map(load)), found: found.length };
}

/** Returns the apps that match the filter, the filter's input field, and the apps without a filter. */
function useApps(): [found: Loaded<FoundApps>, field: VNode, all: Loaded<FoundApps>] {
  const [filter, setFilter] = useState('');
  const wanted = filter.trim().toLowerCase();
  const all = useLoaded('', refreshMs, (signal) => loadApps('', signal));
  const some = useLoaded(wanted, refreshMs, async (signal) => (wanted === '' && all.value) || loadApps(wanted, signal));
  const field = (
    <input
      type="search"
      placeholder={text('filterApps')}
      aria-label={text('filterApps')}
      value={filter}
      onInput={(event) => setFilter(event.currentTarget.value)}
    />
  );
  return [wanted === '' ? all : some, field, all];
}

/** The page that lists workers across apps. It covers the first `shownMax` apps that match the filter. */
export function AllWorkers(): VNode {
  const [loaded, filter] = useApps();
  return (
    <>
      <header class="title">
        <h1>{text('workers')}</h1>
        {filter}
      </header>
      <Answer
        of={loaded}
        show={({ rows, found }) => (
          <>
            <List
              rows={rows.flatMap(({ name, stats }) =>
                stats.workers.map((worker) => ({
                  ...worker,
                  app: name,
                  paused: stats.pausedWorkers,
                  appPauses: stats.paused,
                })),
              )}
              nameOf={({ app, workerId }) => `${app}/${workerId}`}
              empty="noWorkersAtAll"
              columns={[
                {
                  title: 'app',
                  cell: ({ app }) => <a href={linkTo(['apps', app, 'runs'], { state: 'running' })}>{app}</a>,
                },
                ...workerColumns,
              ]}
              buttons={(row) => <WorkerButtons app={row.app} worker={row} paused={row.paused} onDone={loaded.reload} />}
            />
            {found > rows.length && <p class="quiet">{text('someApps', rows.length, found)}</p>}
          </>
        )}
      />
    </>
  );
}

/** Worker and run totals, whatever the filter. */
function Totals({ of: { rows, found } }: { of: FoundApps }): VNode {
  const tile = (title: TextKey, colour: string, of: (stats: AppStats) => number, link: string): VNode => {
    const sum = rows.reduce((sum, { stats }) => sum + of(stats), 0);
    return (
      <li>
        {text(title)}
        <a class={sum > 0 ? `count ${colour}` : 'count'} href={link}>
          {found > rows.length && '≥ '}
          {sum.toLocaleString()}
        </a>
      </li>
    );
  };
  return (
    <ul class="totals">
      {tile('workers', '', ({ workers }) => workers.length, linkTo(['workers']))}
      {tile('waiting', 'waiting', waiting, linkTo(['runs'], { state: 'waiting' }))}
      {tile('RUNNING', 'running', ({ running }) => running, linkTo(['runs'], { state: 'running' }))}
      {tile('deadRecords', 'dead', ({ dead }) => dead, linkTo(['failures']))}
    </ul>
  );
}

/** The overview page: what needs attention, and the numbers of workers and runs for up to `shownMax` apps. */
export function Overview(): VNode {
  const figures = useLoaded('', pauseByCost, (signal) => get<ProcessorList>('/processors', signal));
  const [loaded, filter, all] = useApps();
  return (
    <>
      <header class="title">
        <h1>{text('overview')}</h1>
        <span class="gap" />
        <a class="button" href={recentFailuresLink}>
          {text('recentFailures')}
        </a>
        {may('manage') && (
          <a class="button main" href={linkTo(['new-job'])}>
            {text('newJob')}
          </a>
        )}
      </header>
      <Attention />
      {all.value && <Totals of={all.value} />}
      <Charts />
      <header class="subtitle">
        <h2>{text('apps')}</h2>
        {filter}
      </header>
      <Answer
        of={loaded}
        show={({ rows, found }) => (
          <>
            <List
              rows={rows}
              nameOf={({ name }) => name}
              empty={loaded === all ? 'noApps' : 'noAppsFound'}
              buttons={({ name, stats }) => (
                <PauseButton app={name} isPaused={stats.paused?.app === true} onDone={loaded.reload} />
              )}
              columns={[
                {
                  title: 'app',
                  cell: ({ name, stats }) => (
                    <>
                      <a href={linkTo(['apps', name, 'jobs'])}>{name}</a> <PauseBadge of={stats.paused} />{' '}
                      <ThrottleBadge app={name} of={stats.throttles} />
                    </>
                  ),
                },
                {
                  title: 'workers',
                  cell: ({ name, stats }) => <Count app={name} page="workers" is={stats.workers.length} />,
                },
                {
                  title: 'waiting',
                  cell: ({ name, stats }) => <Count app={name} state="waiting" is={waiting(stats)} />,
                },
                {
                  title: 'RUNNING',
                  cell: ({ name, stats }) => <Count app={name} state="running" is={stats.running} />,
                },
                { title: 'deadRecords', cell: ({ name, stats }) => <Count app={name} state="dead" is={stats.dead} /> },
                { title: 'SUCCEEDED', cell: ({ stats }) => stats.succeededTotal.toLocaleString() },
                {
                  title: 'slowestProcessor',
                  cell: ({ name }) => (
                    <Slowest of={figures.value?.processors.filter(({ app }) => app === name) ?? []} />
                  ),
                },
              ]}
            />
            {found > rows.length && <p class="quiet">{text('someApps', rows.length, found)}</p>}
          </>
        )}
      />
    </>
  );
}

const waiting = ({ scheduled, ready, retryWait }: AppStats): number => scheduled + ready + retryWait;

/** A count that links to the list of the counted runs or workers. */
function Count({ app, page = 'runs', state, is }: { app: string; page?: string; state?: string; is: number }): VNode {
  if (is === 0) return <span class="quiet">0</span>;
  return (
    <a class={`count ${state ?? ''}`} href={linkTo(['apps', app, page], { state })}>
      {is.toLocaleString()}
    </a>
  );
}
