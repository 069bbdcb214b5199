/** The settings of an app that remove data: retention, wiping, and deleting the app. */

import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { ActionForm } from './action-form.js';
import { act } from './acts.js';
import { get, pathOf, request } from './api.js';
import { ForceSwitch, UndoIncompleteSwitch } from './bulk-dialog.js';
import { ActionDialog } from './dialog.js';
import { NotSaved, useEdits } from './edits.js';
import type { AppRetention, BulkRunsResult, Erased, WipeRequest, WipeResult } from './generated/api.js';
import { Answer } from './list.js';
import { useLoaded } from './loading.js';
import { notify } from './notices.js';
import { count } from './quantities.js';
import { may } from './rights.js';
import { goIfStillHere } from './router.js';
import { undoIncompleteText } from './run-actions.js';
import type { Send } from './sender.js';
import { parseDurationWithin } from './settings.js';
import { messageText, text } from './texts.js';
import { typedDuration } from './times.js';

const retryMs = 3_000;
const outcomes = ['succeededMs', 'failedMs'] as const;
/** As in model/erasure.ts, which the console can't import. */
const retentionMs = { min: 60_000, max: 3_650 * 86_400_000 };

export function Retention({ app }: { app: string }): VNode {
  const path = pathOf(['apps', app, 'retention']);
  // Load it only once, so that a refresh can't overwrite the user's input.
  const loaded = useLoaded(
    path,
    retryMs,
    (signal) => get<AppRetention>(path, signal),
    () => true,
  );
  return (
    <>
      <h2>{text('retention')}</h2>
      <p class="quiet">{text('retentionNote')}</p>
      <Answer of={loaded} show={(value) => <RetentionForm path={path} of={value} mayChange={may('manage', app)} />} />
    </>
  );
}

function RetentionForm({ path, of, mayChange }: { path: string; of: AppRetention; mayChange: boolean }): VNode {
  const typed = (ms: number | null | undefined): string => (ms ? typedDuration(ms) : '');
  const { stored, fields, set, save } = useEdits(of, {
    path,
    fieldsOf: (times) => ({ succeededMs: typed(times?.succeededMs), failedMs: typed(times?.failedMs) }),
    titleOf: (name) => name,
  });
  const perform = async (send: Send): Promise<void> => {
    const given = outcomes.flatMap((name) =>
      fields[name].trim() === '' ? [] : [[name, parseDurationWithin(fields[name], retentionMs)] as const],
    );
    const store = async (send: Send): Promise<void> => {
      await save((expectedVersion) => send('PUT', path, { ...Object.fromEntries(given), expectedVersion }));
      notify(text('retentionSaved'));
    };
    if (given.every(([name, ms]) => ms >= (stored![name] ?? Number.POSITIVE_INFINITY))) return store(send);
    // The question closes after a conflict, because the user must check the fields behind it.
    let conflict: NotSaved | undefined;
    const confirmed = (send: Send): Promise<void> =>
      store(send).catch((error: unknown) => {
        if (!(error instanceof NotSaved)) throw error;
        conflict = error;
      });
    await act({ title: text('saveRetention'), question: text('retentionSure'), look: 'danger', perform: confirmed });
    if (conflict) throw conflict;
  };
  return (
    <ActionForm class="limits" action={mayChange ? text('saveRetention') : undefined} perform={perform}>
      {outcomes.map((name) => (
        <label key={name}>
          {text(name)}
          <input
            autocomplete="off"
            placeholder={text(mayChange ? 'retentionHint' : 'byDefault')}
            disabled={!mayChange}
            value={fields[name]}
            onInput={(event) => set(name, event.currentTarget.value)}
          />
        </label>
      ))}
    </ActionForm>
  );
}

export function Wipe({ app }: { app: string }): VNode {
  const [outcome, setOutcome] = useState<{ isBusy?: boolean; left?: readonly string[] }>({});
  const isGone = useRef(false);
  useEffect(
    () => () => {
      isGone.current = true;
    },
    [],
  );
  const perform = async (send: Send): Promise<void> => {
    for (let next: WipeRequest | null = {}; next !== null && !isGone.current;) {
      const step: WipeResult = await send('POST', pathOf(['apps', app, 'wipe']), next);
      if (step.left !== null) setOutcome({ left: step.left });
      next = step.next;
    }
  };
  const wipe = async (): Promise<void> => {
    setOutcome({ isBusy: true });
    await act({ title: text('wipeNow'), perform });
    setOutcome((old) => ({ ...old, isBusy: false }));
  };
  const { isBusy = false, left } = outcome;
  return (
    <>
      <h2>{text('wipe')}</h2>
      <p class="quiet">{text('wipeNote')}</p>
      {left && (
        <div class={left.length > 0 ? 'why' : 'why good'} role="status">
          {text(left.length > 0 ? 'wipedExcept' : 'wiped')}
          {left.map((place) => (
            <p key={place}>{messageText(place)}</p>
          ))}
        </div>
      )}
      <button type="button" disabled={isBusy} onClick={wipe}>
        {text(isBusy ? 'wiping' : 'wipeNow')}
      </button>
    </>
  );
}

export function RemoveApp({ app }: { app: string }): VNode {
  const [isAsking, setAsking] = useState(false);
  return (
    <>
      <h2>{text('removeApp')}</h2>
      <p class="quiet">{text('removeAppNote')}</p>
      <button type="button" class="danger" onClick={() => setAsking(true)}>
        {text('removeApp')}
      </button>
      {isAsking && <RemoveDialog app={app} onClose={() => setAsking(false)} />}
    </>
  );
}

function RemoveDialog({ app, onClose }: { app: string; onClose: () => void }): VNode {
  const [typed, setTyped] = useState('');
  const [erases, setErases] = useState(false);
  const [isForced, setForced] = useState(false);
  const [withUndoIncomplete, setUndoIncomplete] = useState(false);
  const go = goIfStillHere();
  const perform = async (send: Send): Promise<void> => {
    const query = {
      erase: erases ? 'true' : '',
      force: isForced ? 'true' : '',
      withUndoIncomplete: erases && withUndoIncomplete ? 'true' : '',
    };
    const erased = await send<Erased | undefined>('DELETE', pathOf(['apps', app], query));
    const warning = undoIncompleteText(erased?.undoIncomplete);
    go([]);
    notify(`${text(erases ? 'appErased' : 'appRemoved', app)} ${warning}`.trim(), warning !== '');
  };
  return (
    <ActionDialog
      title={text('removeApp')}
      action={text(erases ? 'removeAndErase' : 'remove')}
      look="danger"
      isDisabled={typed.trim() !== app.trim()}
      isDiscardable
      {...{ perform, onClose }}
    >
      <p class="why">{text('removeAppNote')}</p>
      <label class="switch">
        <input type="checkbox" checked={erases} onChange={() => setErases(!erases)} />
        {text('eraseAll')}
      </label>
      <ForceSwitch {...{ isForced, setForced }} />
      {erases && <UndoIncompleteSwitch isOn={withUndoIncomplete} setOn={setUndoIncomplete} />}
      {erases ? <ErasedCount app={app} /> : <p class="quiet">{text('keepsRunsNote')}</p>}
      <label>
        {text('typeName', app)}
        <input autocomplete="off" value={typed} onInput={(event) => setTyped(event.currentTarget.value)} />
      </label>
    </ActionDialog>
  );
}

function ErasedCount({ app }: { app: string }): VNode {
  // An erasure needs a condition, even to count.
  const body = { action: 'erase', until: '9999-01-01T00:00:00Z', dryRun: true };
  const load = () => request<BulkRunsResult>('POST', pathOf(['apps', app, 'bulk', 'runs']), { body });
  const loaded = useLoaded(app, retryMs, load, () => true);
  return (
    <Answer
      of={loaded}
      show={({ matched }) => (
        <p class="why" role="status">
          <strong>{text('runsToErase', count(matched))}</strong> {text('eraseNote')}
        </p>
      )}
    />
  );
}
