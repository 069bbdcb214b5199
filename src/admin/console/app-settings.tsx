import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { get, pathOf, send } from './api.js';
import { Calendars } from './calendars.js';
import { Dialog } from './dialog.js';
import type { Job } from './generated/api.js';
import { Answer } from './list.js';
import { useLoaded } from './loading.js';
import { attempt, notify } from './notices.js';
import { Pauses } from './pauses.js';
import { may } from './rights.js';
import { goIfStillHere } from './router.js';
import { Pair } from './run.js';
import { SettingField } from './setting-field.js';
import { fieldsOf, parseField } from './settings.js';
import { text } from './texts.js';

const limitNames = ['concurrency', 'rate'] as const;
type Limits = Pick<Job, (typeof limitNames)[number]>;

/** An app's settings page: pauses, limits, calendars, and a button that deletes the app. */
export function AppSettings({ app }: { app: string }): VNode {
  const [isAsking, setAsking] = useState(false);
  const path = pathOf(['apps', app, 'limits']);
  // Load the limits only once, so that a refresh can't overwrite the user's input.
  const limits = useLoaded(
    path,
    1_000,
    (signal) => get<Limits>(path, signal),
    () => true,
  );
  return (
    <div class="settings">
      <Pauses app={app} />
      <h2>{text('appLimits')}</h2>
      <Answer of={limits} show={(value) => <LimitsForm path={path} of={value} mayChange={may('manage', app)} />} />
      <Calendars app={app} />
      {may('manage', app) && (
        <>
          <h2>{text('removeApp')}</h2>
          <p class="quiet">{text('removeAppNote')}</p>
          <button type="button" class="danger" onClick={() => setAsking(true)}>
            {text('removeApp')}
          </button>
        </>
      )}
      {isAsking && <RemoveDialog app={app} onClose={() => setAsking(false)} />}
    </div>
  );
}

function LimitsForm({ path, of, mayChange }: { path: string; of: Limits; mayChange: boolean }): VNode {
  const [fields, setFields] = useState(fieldsOf(of));
  const save = (event: Event): Promise<void> => {
    event.preventDefault();
    return attempt(async () => {
      await send('PUT', path, Object.fromEntries(limitNames.map((name) => [name, parseField(name, fields[name])])));
      notify(text('limitsSaved'));
    });
  };
  if (!mayChange) {
    return (
      <dl>
        {limitNames.map((name) => (
          <Pair key={name} title={text(name)}>
            {fields[name] || text('noLimit')}
          </Pair>
        ))}
      </dl>
    );
  }
  return (
    <form class="limits" onSubmit={save}>
      {limitNames.map((name) => (
        <SettingField
          key={name}
          name={name}
          value={fields[name]}
          onChange={(value) => setFields({ ...fields, [name]: value })}
        />
      ))}
      <button type="submit" class="main">
        {text('saveLimits')}
      </button>
    </form>
  );
}

function RemoveDialog({ app, onClose }: { app: string; onClose: () => void }): VNode {
  const [typed, setTyped] = useState('');
  const [problem, setProblem] = useState('');
  const go = goIfStillHere();
  const remove = async (event: Event): Promise<void> => {
    event.preventDefault();
    try {
      await send('DELETE', pathOf(['apps', app]));
      notify(text('appRemoved', app));
      go([]);
    } catch (error) {
      setProblem((error as Error).message);
    }
  };
  return (
    <Dialog title={text('removeApp')} onClose={onClose}>
      <form class="stack" onSubmit={remove}>
        <p class="why">{text('removeAppNote')}</p>
        <label>
          {text('typeName', app)}
          <input autocomplete="off" value={typed} onInput={(event) => setTyped(event.currentTarget.value)} />
        </label>
        {problem && <p class="problem">{problem}</p>}
        <div class="row end">
          <button type="button" onClick={onClose}>
            {text('back')}
          </button>
          <button type="submit" class="danger" disabled={typed !== app}>
            {text('remove')}
          </button>
        </div>
      </form>
    </Dialog>
  );
}
