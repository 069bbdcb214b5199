import { render, type VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { Alarms } from './alarms.js';
import { hasToken, signIn, signOut, whenSignInNeeded } from './api.js';
import { AppSettings } from './app-settings.js';
import { AllWorkers, Overview } from './apps.js';
import { Charts } from './charts.js';
import { guardClicks } from './click-guard.js';
import { Servers, Workers } from './cluster.js';
import { JobGraph } from './graph.js';
import { GroupPage, Groups } from './groups.js';
import { History } from './history.js';
import { JobPage, LatestRun } from './job.js';
import { EditJob, JobForm } from './job-form.js';
import { Jobs } from './jobs.js';
import { Keys } from './keys.js';
import { NameServers } from './name-servers.js';
import { Notices } from './notices.js';
import { linkTo, type Place, usePlace } from './router.js';
import { RunPage } from './run.js';
import { Runs } from './runs.js';
import { switchLanguage, type TextKey, text } from './texts.js';
import { Tokens } from './tokens.js';
import { TopicPage, Topics } from './topics.js';

function Console(): VNode {
  const place = usePlace();
  const [, setLanguages] = useState(0);
  /**
   * The message in the sign-in form. The form is hidden while this is undefined. An empty string selects the default
   * message, for a user without a token.
   */
  const [reason, setReason] = useState<string>();
  useEffect(() => whenSignInNeeded(setReason), []);
  const [first = 'overview'] = place.parts;
  useEffect(() => {
    document.title = [...place.parts.slice(1).reverse(), 'taskd'].join(' · ');
  }, [place]);
  const leave = (): void => {
    signOut();
    setReason('');
  };
  return (
    <>
      <header class="top">
        <a class="brand" href="#/">
          taskd
        </a>
        <nav>
          {sections.map((names) => (
            <a key={names[0]} href={linkTo([names[0]])} aria-current={sectionOf(first) === names ? 'page' : undefined}>
              {text(names[0])}
            </a>
          ))}
        </nav>
        <span class="gap" />
        <Keys />
        <button
          type="button"
          class="plain"
          onClick={() => {
            switchLanguage();
            setLanguages((count) => count + 1);
          }}
        >
          {text('language')}
        </button>
        {hasToken() && reason === undefined && (
          <button type="button" class="plain" onClick={leave}>
            {text('signOut')}
          </button>
        )}
      </header>
      <main>
        {reason === undefined ? (
          <Page key={place.parts.join('\n')} place={place} />
        ) : (
          <SignIn reason={reason} onDone={() => setReason(undefined)} />
        )}
      </main>
      <Notices />
    </>
  );
}

/** The sections in the top bar. Each is a list of pages, shown as tabs, and is named after its first page. */
const sections = [
  ['overview'],
  ['jobs'],
  ['history'],
  ['alarms'],
  ['workers'],
  ['topics', 'groups'],
  ['servers', 'name-servers', 'tokens'],
] as const;
const sectionOf = (page: string): readonly TextKey[] =>
  sections.find((names) => (names as readonly string[]).includes(page)) ?? sections[0];

function Section({ page }: { page: TextKey }): VNode {
  return (
    <>
      <header class="title">
        <nav class="tabs">
          {sectionOf(page).map((name) => (
            <a key={name} href={linkTo([name])} aria-current={name === page ? 'page' : undefined}>
              {text(name)}
            </a>
          ))}
        </nav>
      </header>
      {page === 'topics' && <Topics />}
      {page === 'groups' && <Groups />}
      {page === 'servers' && <Servers />}
      {page === 'name-servers' && <NameServers />}
      {page === 'tokens' && <Tokens />}
    </>
  );
}

function Page({ place }: { place: Place }): VNode {
  const [first, second = '', third, fourth] = place.parts;
  if (first === undefined || first === 'overview' || (first === 'apps' && second === '')) return <Overview />;
  if (first === 'jobs') return <Jobs place={place} />;
  if (first === 'history') return <History place={place} />;
  if (first === 'alarms') return <Alarms />;
  if (first === 'workers') return <AllWorkers />;
  if (first === 'topics' && second !== '') return <TopicPage name={second} />;
  if (first === 'groups' && second !== '') return <GroupPage name={second} />;
  if (
    first === 'topics' ||
    first === 'groups' ||
    first === 'servers' ||
    first === 'name-servers' ||
    first === 'tokens'
  ) {
    return <Section page={first} />;
  }
  if (first === 'runs') return <RunPage id={second} place={place} />;
  if (first === 'new-job') return <JobForm app={place.query['app'] ?? ''} />;
  if (first === 'apps' && third === 'edit' && fourth !== undefined) return <EditJob app={second} name={fourth} />;
  if (first === 'apps' && third === 'log' && fourth !== undefined) return <LatestRun app={second} job={fourth} />;
  if (first === 'apps' && third === 'jobs' && fourth !== undefined) {
    return <JobPage app={second} name={fourth} place={place} />;
  }
  if (first === 'apps' && second !== '') return <App name={second} page={third ?? 'jobs'} place={place} />;
  return <p class="empty">{text('noSuchPage')}</p>;
}

const appPages = ['jobs', 'runs', 'charts', 'graph', 'workers', 'settings'] as const;

function App({ name, page, place }: { name: string; page: string; place: Place }): VNode {
  return (
    <>
      <nav class="trail">
        <a href="#/">{text('apps')}</a>
      </nav>
      <header class="title">
        <h1>{name}</h1>
        <nav class="tabs">
          {appPages.map((other) => (
            <a key={other} href={linkTo(['apps', name, other])} aria-current={other === page ? 'page' : undefined}>
              {text(other)}
            </a>
          ))}
        </nav>
      </header>
      {page === 'jobs' && <Jobs app={name} place={place} />}
      {page === 'runs' && <Runs app={name} place={place} />}
      {page === 'charts' && <Charts app={name} />}
      {page === 'graph' && <JobGraph app={name} job={place.query['job']} />}
      {page === 'workers' && <Workers app={name} />}
      {page === 'settings' && <AppSettings app={name} />}
    </>
  );
}

function SignIn({ reason, onDone }: { reason: string; onDone: () => void }): VNode {
  const [given, setGiven] = useState('');
  return (
    <form
      class="sign-in"
      onSubmit={(event) => {
        event.preventDefault();
        signIn(given);
        onDone();
      }}
    >
      <h1>{text('signIn')}</h1>
      <p>{reason || text('signInWhy')}</p>
      {reason === '' && <code>taskctl tokens add NAME --admin</code>}
      <label>
        {text('token')}
        <input
          type="password"
          autocomplete="off"
          required
          value={given}
          onInput={(event) => setGiven(event.currentTarget.value)}
        />
      </label>
      <p class="quiet">{text('tokenKept')}</p>
      <button type="submit" class="main">
        {text('signIn')}
      </button>
    </form>
  );
}

guardClicks();
render(<Console />, document.body);
