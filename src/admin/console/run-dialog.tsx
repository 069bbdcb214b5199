import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { type Startable, startRun } from './actions.js';
import { get, pathOf } from './api.js';
import { argumentsText } from './arguments.js';
import { ArgumentsField } from './arguments-field.js';
import { Dialog, FormEnd } from './dialog.js';
import type { Job } from './generated/api.js';
import { attempt } from './notices.js';
import { goIfStillHere } from './router.js';
import { Labels } from './run-facts.js';
import { SettingField } from './setting-field.js';
import { fieldsOf, parseArguments, parseField } from './settings.js';
import { text } from './texts.js';

type Arguments = Pick<Job, 'arguments' | 'argumentsBase64' | 'argumentsArtifact'>;

const textOf = (of: Arguments): string => (of.arguments === null ? '' : argumentsText(of.arguments));

function isSame(a: Arguments, b: Arguments): boolean {
  // Compare artifacts by digest, because lists omit their content.
  if (a.argumentsArtifact || b.argumentsArtifact) return a.argumentsArtifact === b.argumentsArtifact;
  return textOf(a) === textOf(b) && a.argumentsBase64 === b.argumentsBase64;
}

interface RunDialogProps {
  /** What to start. `job` is null for a one-off run. For "Run again", `id` is the original run's id. */
  readonly of: Startable & Arguments & { id?: string };
  readonly onClose: () => void;
}

/** Asks for the arguments of one run, starts it, and opens its page. */
export function RunDialog({ of, onClose }: RunDialogProps): VNode {
  const [stored, setStored] = useState<Arguments>(of);
  const before = textOf(stored);
  const [given, setGiven] = useState(before);
  const storedLabels = fieldsOf(of.labels === undefined ? {} : { labels: of.labels }).labels;
  const [labels, setLabels] = useState(storedLabels);
  const [problem, setProblem] = useState('');
  const [isStarting, setStarting] = useState(false);
  const go = goIfStillHere();
  /** Checks that the job still has the arguments in the dialog. If not, shows its new ones. */
  const isCurrent = async (): Promise<boolean> => {
    const job = await attempt(() => get<Job>(pathOf(['apps', of.app, 'jobs', of.job!])));
    if (job === undefined) return false;
    if (isSame(job, stored)) return true;
    setStored(job);
    setGiven(textOf(job));
    setProblem(text('argumentsChanged'));
    return false;
  };
  const start = async (event: Event): Promise<void> => {
    event.preventDefault();
    setProblem('');
    // For a job, send empty input as null. Omitting `arguments` would make the job use its stored arguments.
    const none = of.job === null ? undefined : null;
    let changed: { arguments?: unknown; labels?: unknown } = {};
    try {
      // Send the arguments, unless they are the job's stored arguments and the user hasn't edited them. The server
      // already has those, and they might not be JSON. For "Run again", always send the arguments: they come from the
      // original run, and can differ from the job's.
      if (given !== before || of.job === null || of.id !== undefined)
        changed = { arguments: given.trim() === '' ? none : parseArguments(given) };
      if (labels !== storedLabels) changed.labels = parseField('labels', labels);
    } catch (error) {
      setProblem((error as Error).message);
      return;
    }
    setStarting(true);
    const id = 'arguments' in changed || (await isCurrent()) ? await startRun(of, changed) : undefined;
    setStarting(false);
    if (id === undefined) return;
    onClose();
    go(['runs', id]);
  };
  return (
    <Dialog title={text('runOnce', of.job ?? of.processor)} onClose={onClose}>
      <form class="stack" onSubmit={start}>
        <ArgumentsField value={given} rows={8} onChange={setGiven} />
        {before === '' && stored.argumentsArtifact !== undefined && (
          <p class="quiet digest">{text('keepArtifact', stored.argumentsArtifact)}</p>
        )}
        {of.job === null && <SettingField name="labels" value={labels} onChange={setLabels} />}
        {of.job !== null && of.id === undefined && of.labels !== undefined && <Labels of={of} />}
        <p class="quiet">{text(of.job === null ? 'runAgainNote' : 'runOnceNote')}</p>
        <FormEnd problem={problem} onClose={onClose}>
          <button type="submit" class="main" disabled={isStarting}>
            {text('runNow')}
          </button>
        </FormEnd>
      </form>
    </Dialog>
  );
}
