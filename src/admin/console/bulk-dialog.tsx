import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { pathOf, send } from './api.js';
import { Dialog } from './dialog.js';
import type { BulkRunsResult } from './generated/api.js';
import { count } from './quantities.js';
import { may } from './rights.js';
import { deadStates, waitingStates } from './run-states.js';
import { type TextKey, text } from './texts.js';
import { parseLocalTime } from './times.js';

/**
 * The dialog's actions and filter fields, with their labels, for jobs and for runs. The state filter for runs is not
 * listed here, because its choices depend on the action.
 */
const kinds: Readonly<Record<'jobs' | 'runs', Record<'actions' | 'fields', Readonly<Record<string, TextKey>>>>> = {
  jobs: {
    actions: { pause: 'pause', resume: 'resume', remove: 'remove' },
    fields: { name: 'namePattern', processor: 'processor' },
  },
  runs: {
    actions: { cancel: 'cancelRuns', replay: 'replay', purge: 'purge' },
    fields: { job: 'job', processor: 'processor', key: 'key', since: 'createdSince', until: 'createdUntil' },
  },
};
const cancelStates = ['waiting', ...waitingStates, 'RUNNING'] as const;
const isTime = (name: string): boolean => name === 'since' || name === 'until';

/** The form's raw input. An empty field matches everything. */
export type BulkFields = Readonly<Record<string, string>> & { readonly action: string };

interface BulkProps {
  readonly app: string;
  readonly kind: keyof typeof kinds;
  readonly initial: BulkFields;
  readonly onChanged: () => void;
}

/** Opens a dialog that applies one action to all jobs or runs that match a filter. */
export function BulkButton(props: BulkProps): VNode | null {
  const [isOpen, setOpen] = useState(false);
  if (!may(props.kind === 'jobs' ? 'manage' : 'submit', props.app)) return null;
  return (
    <>
      <button type="button" onClick={() => setOpen(true)}>
        {text('bulk')}
      </button>
      {isOpen && <BulkDialog {...props} onClose={() => setOpen(false)} />}
    </>
  );
}

function bodyOf({ state, ...fields }: BulkFields): object {
  const given = Object.entries(fields).filter(([, value]) => value !== '');
  return {
    ...Object.fromEntries(given.map(([name, value]) => [name, isTime(name) ? parseLocalTime(value) : value])),
    ...(state ? { states: state === 'waiting' ? waitingStates : [state] } : {}),
  };
}

interface BulkDialogProps extends BulkProps {
  /** If set, the dialog counts `initial` at once, and shows `about` instead of the fields. */
  readonly fixed?: { readonly title: string; readonly about: string };
  readonly onClose: () => void;
}

export function BulkDialog({ app, kind, initial, fixed, onChanged, onClose }: BulkDialogProps): VNode {
  const [fields, setFields] = useState(initial);
  const [counted, setCounted] = useState<BulkRunsResult>();
  const [progress, setProgress] = useState<Pick<BulkRunsResult, 'done' | 'skipped' | 'remaining'>>();
  const [problem, setProblem] = useState('');
  const [isBusy, setBusy] = useState(false);
  const isStopped = useRef(false);
  const stop = (): void => {
    isStopped.current = true;
  };
  useEffect(() => stop, []);
  const path = pathOf(['apps', app, 'bulk', kind]);
  const actionTitle = text(kinds[kind].actions[fields.action]!);

  const countMatches = async (): Promise<void> => {
    setProgress(undefined);
    setCounted(await send<BulkRunsResult>('POST', path, { ...bodyOf(fields), dryRun: true }));
  };
  const apply = async (first: BulkRunsResult): Promise<void> => {
    isStopped.current = false;
    setCounted(undefined);
    let [step, done, skipped] = [first, 0, 0];
    setProgress({ done, skipped, remaining: step.remaining });
    while (step.next !== null && !isStopped.current) {
      step = await send<BulkRunsResult>('POST', path, step.next).finally(onChanged);
      done += step.done;
      skipped += step.skipped;
      setProgress({ done, skipped, remaining: step.remaining });
    }
  };
  const busyWith = async (work: () => Promise<void>): Promise<void> => {
    setBusy(true);
    setProblem('');
    await work().catch((error: Error) => setProblem(error.message));
    setBusy(false);
  };
  useEffect(() => {
    if (fixed) void busyWith(countMatches);
  }, []);
  const change = (changed: Record<string, string>): void => {
    setFields({ ...fields, ...changed });
    setCounted(undefined);
    setProgress(undefined);
  };
  const select = (name: 'action' | 'state', options: readonly (readonly [string, TextKey])[]): VNode => (
    <label>
      {text(name)}
      <select
        value={fields[name] ?? ''}
        // Reset the state filter when the action changes, because each action applies to different states.
        onChange={(event) => change({ state: '', [name]: event.currentTarget.value })}
      >
        {options.map(([value, title]) => (
          <option key={value} value={value}>
            {text(title)}
          </option>
        ))}
      </select>
    </label>
  );
  const actions = Object.entries(kinds[kind].actions).filter(([action]) => action !== 'purge' || may('manage', app));
  const states: readonly TextKey[] = fields.action === 'cancel' ? cancelStates : deadStates;
  return (
    <Dialog title={fixed?.title ?? text(kind === 'jobs' ? 'bulkJobs' : 'bulkRuns', app)} onClose={onClose}>
      <form
        class="stack"
        onSubmit={(event) => {
          event.preventDefault();
          void busyWith(countMatches);
        }}
      >
        {fixed && <p class="problem">{fixed.about}</p>}
        {!fixed && fields['failure'] && <p class="why">{text('oneFailure')}</p>}
        {fixed && isBusy && !progress && <p class="quiet">{text('loading')}</p>}
        {!fixed && (
          <fieldset class="fields" disabled={isBusy}>
            {select('action', actions)}
            {kind === 'runs' && select('state', [['', 'anyState'], ...states.map((state) => [state, state] as const)])}
            {Object.entries(kinds[kind].fields).map(([name, title]) => (
              <label key={name}>
                {text(title)}
                <input
                  {...(isTime(name) ? { type: 'datetime-local' } : { type: 'text' })}
                  value={fields[name] ?? ''}
                  onInput={(event) => change({ [name]: event.currentTarget.value })}
                />
              </label>
            ))}
          </fieldset>
        )}
        {counted && <Matches of={counted} />}
        {counted?.next && fields.action === 'remove' && <p class="why">{text('removeJobsNote')}</p>}
        {counted?.next && fields.action === 'purge' && <p class="why">{text('purgeNote')}</p>}
        {progress && <Progress {...progress} />}
        {problem && <p class="problem">{problem}</p>}
        <div class="row end">
          <button type="button" onClick={isBusy && progress ? stop : onClose}>
            {text(isBusy && progress ? 'stop' : 'close')}
          </button>
          {(!fixed || problem) && (
            <button type="submit" class={counted?.next ? undefined : 'main'} disabled={isBusy}>
              {text('countMatches')}
            </button>
          )}
          {counted?.next && (
            <button type="button" class="main" disabled={isBusy} onClick={() => busyWith(() => apply(counted))}>
              {`${actionTitle} (${count(counted.matched)})`}
            </button>
          )}
        </div>
      </form>
    </Dialog>
  );
}

function Matches({ of: { matched, sample } }: { of: BulkRunsResult }): VNode {
  return (
    <p role="status">
      <strong>{text('matches', count(matched))}</strong>{' '}
      <span class="quiet">{[...sample, ...(matched > sample.length ? ['…'] : [])].join(', ')}</span>
    </p>
  );
}

function Progress({ done, skipped, remaining }: Pick<BulkRunsResult, 'done' | 'skipped' | 'remaining'>): VNode {
  return (
    <p role="status">
      <progress aria-label={text('progress')} max={done + skipped + remaining} value={done + skipped} />
      {text('bulkProgress', count(done), count(skipped), count(remaining))}
    </p>
  );
}
