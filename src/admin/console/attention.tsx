/** The list of problems at the top of the overview. The servers decide what is in it. */
import type { ComponentChildren, VNode } from 'preact';
import { useState } from 'preact/hooks';
import { alarmTitles, causeLink, specialTitle } from './alarms.js';
import { get } from './api.js';
import { type Backlog, backlogOf, loadShares, originOf, type Shares } from './attention-causes.js';
import type { Problem, ProblemKind, ProblemList } from './generated/api.js';
import { type Column, List } from './list.js';
import { pauseByCost, useLoaded } from './loading.js';
import { percent } from './percent.js';
import { plainText, shortError } from './plain-text.js';
import { count } from './quantities.js';
import { linkTo } from './router.js';
import { RunLink } from './run-link.js';
import { messageText, reasonText, type TextKey, text } from './texts.js';
import { shownDuration } from './times.js';

const rowsMax = 8;
const linkedRunsMax = 5;
/** The list takes seconds while a server is down, which is no measure of its cost. */
const pauseMs = (tookMs: number): number => Math.min(15_000, pauseByCost(tookMs));

const titles: Readonly<Record<ProblemKind, TextKey>> = {
  ...alarmTitles,
  unchecked: 'unchecked',
  blocked: 'blockedBacklog',
  cannotFire: 'cannotFire',
  scheduleDiffers: 'scheduleDiffers',
  mismatch: 'mismatch',
  serviceStopped: 'serviceStopped',
  mixedReleases: 'mixedReleases',
  slower: 'slowProcessor',
  budgetExhausted: 'budgetExhausted',
  backlog: 'chartBacklog',
  paused: 'paused',
  undelivered: 'failingReceiver',
};

/** Nothing has failed yet in these, so they are amber. */
const mildKinds: readonly ProblemKind[] = [
  'unchecked',
  'blocked',
  'slower',
  'budgetExhausted',
  'backlog',
  'paused',
  'skipped',
  'scheduleDiffers',
  'mixedFires',
  'calendarEnded',
  'mixedReleases',
];

const columns = (shares: Shares | undefined): Column<Problem>[] => [
  {
    title: 'trouble',
    cell: (problem) => (
      <a class={`state ${mildKinds.includes(problem.kind) ? 'waiting' : 'dead'}`} href={linkOf(problem)}>
        {text(specialTitle(problem) ?? titles[problem.kind] ?? 'trouble')}
      </a>
    ),
  },
  { title: 'app', cell: ({ app }) => app },
  { title: 'name', cell: (problem) => plainText(nameOf(problem)) },
  {
    title: 'details',
    cell: (problem) => (
      <span class="cut">
        {detailsOf(problem, shares)
          .filter(Boolean)
          .flatMap((part, i) => (i > 0 ? [' · ', part] : [part]))}
      </span>
    ),
  },
];

/** Shows nothing if all is well. */
export function Attention(): VNode {
  const [showsAll, setShowsAll] = useState(false);
  const loaded = useLoaded('', pauseMs, (signal) => get<ProblemList>('/problems', signal));
  const { problems = [], omitted = 0 } = loaded.value ?? {};
  // The key leaves out the problems, so that one that comes and goes can't cause more counts.
  const shares = useLoaded(String(loaded.value !== undefined), pauseByCost, (signal) =>
    loadShares(problems, signal),
  ).value;
  return (
    <>
      {problems.length > 0 && (
        <section class="attention" aria-label={text('attention')}>
          <header class="subtitle">
            <h2>{text('attention')}</h2>
          </header>
          <List
            rows={showsAll ? problems : problems.slice(0, rowsMax)}
            nameOf={keyOf}
            empty="none"
            columns={columns(shares)}
          />
          {showsAll && omitted > 0 && <p class="quiet">{text('moreProblems', count(omitted))}</p>}
          {problems.length > rowsMax && (
            <button type="button" class="plain" aria-expanded={showsAll} onClick={() => setShowsAll(!showsAll)}>
              {showsAll ? text('showFewer') : text('showAllTroubles', count(problems.length))}
            </button>
          )}
        </section>
      )}
      {!loaded.value && !loaded.error && <p class="quiet">{text('problemsChecking')}</p>}
      {loaded.error && <p class="why">{text('problemsUnchecked', loaded.error.message)}</p>}
    </>
  );
}

function nameOf(problem: Problem): string {
  const { job, processor, budget, calendar, group, topic, service, receiver, server, worker, kind } = problem;
  if (group !== undefined) return `${group} · ${topic}`;
  return (
    job ??
    processor ??
    budget ??
    calendar ??
    service ??
    receiver ??
    server ??
    worker ??
    (kind === 'backlog' ? text('severalProcessors') : '')
  );
}

const keyOf = (problem: Problem): string =>
  JSON.stringify([problem.kind, problem.app ?? problem.text, nameOf(problem), problem.job, problem.worker]);

/** Returns a link to the page that shows the problem's cause. */
function linkOf(problem: Problem): string {
  const { kind, app = '', job = null, group, worker, runs: [run = null] = [], alarms } = problem;
  const backlog = backlogOf(problem);
  if (kind === 'unhealthy' || kind === 'unchecked') return linkTo(['servers']);
  if (kind === 'serviceStopped') return linkTo(['name-servers']);
  if (kind === 'slower') return linkTo(['apps', app, 'tasks'], { sort: 'durationMedian' });
  if (kind === 'mixedReleases') return linkTo(['apps', app, 'workers']);
  if (kind === 'budgetExhausted') return linkTo(['apps', app, 'budgets']);
  if (backlog && run === null) return readyLink(backlog);
  return alarms ? linkTo(['alarms']) : causeLink({ kind, app, job, run, group, worker });
}

const readyLink = ({ app, processor }: Backlog, label?: string): string =>
  linkTo(['apps', app, 'runs'], { state: 'READY', processor, label });

/** Parts that are false, empty or undefined are left out. */
function detailsOf(problem: Problem, shares: Shares | undefined): ComponentChildren[] {
  const { kind, reason, runs = [], worker, error, alarms } = problem;
  const backlog = backlogOf(problem);
  const linked = kind === 'undoIncomplete' || kind === 'undoFailing' ? runs : [];
  // Beside an error or a backlog, these sentences would only repeat the title.
  const isRepeated =
    (error ?? backlog ?? linked[0]) &&
    ['lastRunDead', 'runDead', 'undoIncomplete', 'unserved', 'backlog', 'budgetExhausted'].includes(reason.code);
  return [
    alarms && text('alarmCount', count(alarms)),
    worker !== nameOf(problem) && worker,
    !isRepeated && reasonText(reason, problem.text),
    ...linked.slice(0, linkedRunsMax).map((id) => <RunLink key={id} id={id} />),
    linked.length > linkedRunsMax && text('moreRuns', count(linked.length - linkedRunsMax)),
    error && shortError(messageText(error)),
    ...(backlog ? backlogParts(backlog, shares) : []),
  ];
}

function backlogParts(backlog: Backlog, shares: Shares | undefined): ComponentChildren[] {
  const { ready, waitMs } = backlog;
  const largest = shares?.get(originOf(backlog));
  return [
    ready > 0 && <a href={readyLink(backlog)}>{text('backlogOf', count(ready))}</a>,
    largest && (
      <a href={readyLink(backlog, largest.label)}>
        {text('shareOf', percent(largest.share), plainText(largest.label))}
      </a>
    ),
    waitMs >= 1_000 && text('waitingFor', shownDuration(Math.round(waitMs / 1_000) * 1_000)),
  ];
}
