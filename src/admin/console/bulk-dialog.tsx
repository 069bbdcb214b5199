import type { ComponentChildren, VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { type ActionFormProps, stay } from './action-form.js';
import { ApiError, request as ask } from './api.js';
import { ActionDialog } from './dialog.js';
import type { BulkJobsResult, BulkRunsResult } from './generated/api.js';
import { dependentsNote } from './job-notes.js';
import { Answer } from './list.js';
import { useLoaded } from './loading.js';
import { count } from './quantities.js';
import { undoIncompleteText } from './run-actions.js';
import type { Send } from './sender.js';
import { type TextKey, text } from './texts.js';

const retryMs = 3_000;

export interface BulkRequest {
  readonly path: string;
  readonly body: object;
  /** Names the button that applies the action. */
  readonly action: TextKey;
  /** Set for an action that can't be undone. */
  readonly warning?: TextKey | undefined;
  /** Set for a request that can be sent although nothing matches. Says what it does then. */
  readonly withoutMatches?: TextKey | undefined;
}

interface BulkDialogProps {
  readonly title: string;
  /** Undefined while the fields allow none. */
  readonly request: BulkRequest | undefined;
  /** True if the dialog counts without being asked. */
  readonly countsAtOnce?: boolean;
  /** The fields that make the request. */
  readonly children: ComponentChildren;
  readonly onChanged: () => void;
  readonly onClose: () => void;
}

type Counts = Pick<
  BulkRunsResult,
  'done' | 'skipped' | 'remaining' | 'undoIncomplete' | 'unpreparedTasks' | 'otherApps'
>;

/** What has happened to one request. */
interface Outcome {
  readonly counted?: BulkRunsResult & Pick<BulkJobsResult, 'dependents'>;
  readonly progress?: Counts;
}

/** Counts the jobs or runs that match a request, and applies its action to them in steps when the user agrees. */
export function BulkDialog({ title, request, countsAtOnce, children, onChanged, onClose }: BulkDialogProps): VNode {
  const key = JSON.stringify(request);
  const currentKey = useRef(key);
  currentKey.current = key;
  const [latest, setLatest] = useState<Outcome & { key: string }>();
  // The count of an earlier request must never stand on the button of this one.
  const { counted, progress }: Outcome = latest?.key === key ? (latest ?? {}) : {};
  const show = (outcome: Outcome): void => void (currentKey.current === key && setLatest({ ...outcome, key }));
  const [isApplying, setApplying] = useState(false);
  const [mayLackWork, setMayLackWork] = useState(false);
  const [wasIncomplete, setIncomplete] = useState(false);
  const isStopped = useRef(false);
  const stop = (): void => {
    isStopped.current = true;
  };
  useEffect(() => stop, []);

  const countMatches = async (): Promise<typeof stay> => {
    const { path, body } = request!;
    show({ counted: await ask<BulkRunsResult>('POST', path, { body: { ...body, dryRun: true } }) });
    return stay;
  };
  const apply = async (send: Send): Promise<typeof stay> => {
    isStopped.current = false;
    setApplying(true);
    setIncomplete(false);
    let progress: Counts = { ...counted!, done: 0, skipped: 0 };
    show({ progress });
    const add = (step: Counts): void => {
      progress = {
        ...step,
        done: progress.done + step.done,
        skipped: progress.skipped + step.skipped,
        undoIncomplete: [...(progress.undoIncomplete ?? []), ...(step.undoIncomplete ?? [])],
      };
      show({ progress });
    };
    try {
      for (let step = counted!; step.next !== null && !isStopped.current;) {
        step = await send<BulkRunsResult>('POST', request!.path, step.next).finally(onChanged);
        add(step);
      }
    } catch (error) {
      // A step that has left runs has still changed others.
      if (error instanceof ApiError && 'done' in error.details) {
        add(error.details as Counts);
        setIncomplete(true);
      }
      throw error;
    } finally {
      setApplying(false);
      setMayLackWork(send.mayLackWork === true);
    }
    return stay;
  };
  const note = counted?.matched === 0 ? request?.withoutMatches : request?.warning;
  const mayCount = !countsAtOnce || wasIncomplete || Boolean(progress?.remaining);
  const form: Pick<ActionFormProps, 'action' | 'look' | 'perform'> =
    counted?.next && request
      ? {
          action: `${text(request.action)} (${count(counted.matched)})`,
          look: request.warning ? 'danger' : 'main',
          perform: apply,
        }
      : { action: mayCount ? text('countMatches') : undefined, perform: countMatches };
  const buttons = (
    <>
      {isApplying && (
        <button type="button" onClick={stop}>
          {text('stop')}
        </button>
      )}
      <button type="button" onClick={onClose}>
        {text('close')}
      </button>
    </>
  );
  return (
    <ActionDialog {...form} isDisabled={request === undefined} isDiscardable {...{ title, buttons, onClose }}>
      {children}
      {countsAtOnce && request && !counted && !progress && <Counting key={key} count={countMatches} />}
      {counted && <Matches of={counted} />}
      {counted && note && <p class="why">{text(note)}</p>}
      {counted?.dependents?.[0] && <p class="why">{dependentsNote(counted.dependents)}</p>}
      {progress && <Progress {...progress} />}
      {progress && mayLackWork && <p class="why">{text('uncounted')}</p>}
      <MissedRuns tasks={(counted ?? progress)?.unpreparedTasks} />
      <OtherApps apps={(counted ?? progress)?.otherApps} />
      {progress?.undoIncomplete?.[0] && <p class="problem">{undoIncompleteText(progress.undoIncomplete)}</p>}
    </ActionDialog>
  );
}

function Counting({ count }: { count: () => Promise<unknown> }): VNode {
  return <Answer of={useLoaded('', retryMs, count, () => true)} show={() => null} />;
}

interface ChoiceProps<T> {
  readonly title: TextKey;
  readonly value: T;
  readonly options: readonly (readonly [value: T, shown: string])[];
  readonly onChange: (value: T) => void;
}

export function Choice<T extends string>({ title, value, options, onChange }: ChoiceProps<T>): VNode {
  return (
    <label>
      {text(title)}
      <select value={value} onChange={(event) => onChange(event.currentTarget.value as T)}>
        {options.map(([value, shown]) => (
          <option key={value} value={value}>
            {shown}
          </option>
        ))}
      </select>
    </label>
  );
}

/** Names the tasks whose runs a filter with labels or a key may miss. */
export function MissedRuns({ tasks = [] }: { tasks: readonly string[] | undefined }): VNode | null {
  return tasks.length === 0 ? null : <p class="problem">{text('unpreparedTasks', tasks.join(', '))}</p>;
}

/** Lets an erasure cut undoings off. */
export function ForceSwitch({ isForced, setForced }: { isForced: boolean; setForced: (is: boolean) => void }): VNode {
  return (
    <label class="switch">
      <input type="checkbox" checked={isForced} onChange={() => setForced(!isForced)} />
      {text('eraseForced')}
    </label>
  );
}

/** Lets an erasure take the runs that have ended with an incomplete undoing. */
export function UndoIncompleteSwitch({ isOn, setOn }: { isOn: boolean; setOn: (is: boolean) => void }): VNode {
  return (
    <label class="switch">
      <input type="checkbox" checked={isOn} onChange={() => setOn(!isOn)} />
      {text('eraseUndoIncomplete')}
    </label>
  );
}

/** An erasure covers one app, so this names the others that have matching runs. */
export function OtherApps({ apps = [] }: { apps: readonly string[] | undefined }): VNode | null {
  return apps.length === 0 ? null : <p class="why">{text('eraseOtherApps', apps.join(', '))}</p>;
}

function Matches({ of: { matched, sample } }: { of: BulkRunsResult }): VNode {
  return (
    <p role="status">
      <strong>{text('matches', count(matched))}</strong>{' '}
      <span class="quiet">{[...sample, ...(matched > sample.length ? ['…'] : [])].join(', ')}</span>
    </p>
  );
}

function Progress({ done, skipped, remaining }: Counts): VNode {
  return (
    <p role="status">
      <progress aria-label={text('progress')} max={done + skipped + remaining} value={done + skipped} />
      {text('bulkProgress', count(done), count(skipped), count(remaining))}
    </p>
  );
}
