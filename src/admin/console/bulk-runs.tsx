import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { pathOf } from './api.js';
import { BulkConditions } from './bulk-conditions.js';
import { BulkDialog, Choice, ForceSwitch, OtherApps, UndoIncompleteSwitch } from './bulk-dialog.js';
import type { BulkRunAction, BulkRunsRequest, Run } from './generated/api.js';
import { pauseByCost, useLoaded } from './loading.js';
import { plainText } from './plain-text.js';
import { may } from './rights.js';
import { LabelText } from './run-facts.js';
import { bulkBody, type RunFilter } from './run-filter.js';
import { searchRuns } from './run-search.js';
import { useAppNames } from './suggestions.js';
import { text } from './texts.js';
import { timeText } from './time-text.js';

const actions = {
  cancel: { action: 'cancelRuns', right: 'submit' },
  retry: { action: 'retryNow', right: 'submit' },
  catchUp: { action: 'catchUp', right: 'submit', warning: 'catchUpNote' },
  replay: { action: 'replay', right: 'submit' },
  purge: { action: 'purge', right: 'manage', warning: 'purgeNote' },
  erase: { action: 'erase', right: 'manage', warning: 'eraseNote' },
} as const;

/** How many of the newest matching runs are checked for other apps. */
const checkedRunsMax = 1_000;

interface BulkRunsProps {
  readonly filter: RunFilter;
  /** The listed runs. */
  readonly runs: readonly Run[];
  readonly onChanged: () => void;
}

/** Opens a dialog that applies one action to all runs of an app that match the list's filter. */
export function BulkRunsButton({ onClosed, ...props }: BulkRunsProps & { onClosed: () => void }): VNode | null {
  const [isOpen, setOpen] = useState(false);
  if (!may('submit', props.filter.app || undefined)) return null;
  const close = (): void => {
    setOpen(false);
    onClosed();
  };
  return (
    <>
      <button type="button" onClick={() => setOpen(true)}>
        {text('bulk')}
      </button>
      {isOpen && <BulkRuns {...props} onClose={close} />}
    </>
  );
}

function BulkRuns({ filter, runs, onChanged, onClose }: BulkRunsProps & { onClose: () => void }): VNode {
  const [nowMs] = useState(Date.now);
  const listedApps = [...new Set(runs.map(({ app }) => app))];
  const [app, setApp] = useState(filter.app || (listedApps.length === 1 ? listedApps[0]! : ''));
  const apps = [...new Set([...listedApps, ...useAppNames()])].filter((name) => may('submit', name)).sort();
  const offered = (Object.keys(actions) as BulkRunAction[]).filter(
    (name) => may(actions[name].right, app || undefined) && bulkBody(filter, name, nowMs) !== 'bulkNoStates',
  );
  const [chosen, setChosen] = useState<BulkRunAction>();
  const action = offered.find((name) => name === chosen) ?? offered[0];
  const body = action === undefined ? 'bulkNoStates' : bulkBody(filter, action, nowMs);
  const isReady = action !== undefined && typeof body !== 'string' && app !== '';
  const erasesJobs =
    action === 'erase' && Object.keys(body).every((name) => ['action', 'labels', 'job'].includes(name));
  const withoutMatches = erasesJobs ? 'eraseRemovedJobs' : undefined;
  const path = pathOf(['apps', app, 'bulk', 'runs']);
  const [isForced, setForced] = useState(false);
  const [withUndoIncomplete, setUndoIncomplete] = useState(false);
  const options = action === 'erase' && {
    ...(isForced && { force: true }),
    ...(withUndoIncomplete && { withUndoIncomplete }),
  };
  return (
    <BulkDialog
      title={app === '' ? text('bulk') : text('bulkRuns', app)}
      request={isReady ? { ...actions[action], path, body: { ...body, ...options }, withoutMatches } : undefined}
      countsAtOnce
      {...{ onChanged, onClose }}
    >
      {action !== undefined && (
        <>
          <div class="fields">
            <Choice
              title="action"
              value={action}
              options={offered.map((name) => [name, text(actions[name].action)])}
              onChange={setChosen}
            />
            {filter.app === '' && (
              <Choice
                title="app"
                value={app}
                options={[['', text('chooseApp')], ...apps.map((name) => [name, name] as const)]}
                onChange={setApp}
              />
            )}
          </div>
          {typeof body !== 'string' && <Conditions of={body} labels={filter.label} />}
          {action === 'erase' && <ForceSwitch {...{ isForced, setForced }} />}
          {action === 'erase' && <UndoIncompleteSwitch isOn={withUndoIncomplete} setOn={setUndoIncomplete} />}
          {isReady && action === 'erase' && !body.labels && <SearchedApps key={app} app={app} filter={filter} />}
        </>
      )}
      {typeof body === 'string' && <p class="why">{text(body)}</p>}
    </BulkDialog>
  );
}

/** Looks for matching runs in other apps. For an erasure by labels, the server does that. */
function SearchedApps({ app, filter }: { app: string; filter: RunFilter }): VNode | null {
  const { value, error } = useLoaded(JSON.stringify(filter), pauseByCost, (signal) =>
    searchRuns({ ...filter, app: '' }, { wanted: (runs) => checkedRunsMax - runs.length, signal }),
  );
  if (error) return <p class="problem">{error.message}</p>;
  const apps = new Set(value?.runs.filter((run) => run.app !== app && !run.isErased).map((run) => run.app));
  return <OtherApps apps={[...apps].sort()} />;
}

function Conditions({ of: body, labels }: { of: BulkRunsRequest; labels: readonly string[] }): VNode {
  const { since, until, endedSince, endedUntil } = body;
  const values = [
    ['job', body.job],
    ['processor', body.processor],
    ['key', body.key],
    ['textCondition', body.text],
    ['worker', body.worker],
    ['parent', body.parent],
    ['waitsForSignal', body.waitsForSignal],
    ['waitsAbout', body.waitsAbout],
    ['state', body.onlyDeadLetters ? text('deadRecords') : body.states?.map((state) => text(state)).join(', ')],
    ['createdSince', since && timeText(since)],
    ['createdUntil', until && timeText(until)],
    ['endedSince', endedSince && timeText(endedSince)],
    ['endedUntil', endedUntil && timeText(endedUntil)],
  ] as const;
  const conditions = [
    ...labels.map((label) => <LabelText key={label} of={label} />),
    ...values.flatMap(([title, value]) => (value ? `${text(title)}: ${plainText(value)}` : [])),
    ...(body.failure ? [text('oneFailure')] : []),
  ];
  return <BulkConditions title={conditions.length === 0 ? 'bulkUnfiltered' : 'bulkFiltered'} of={conditions} />;
}
