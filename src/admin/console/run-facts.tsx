/** How lists and pages show the state, the duration and the labels of a run. */
import type { ComponentChildren, VNode } from 'preact';
import type { Run } from './generated/api.js';
import { plainText } from './plain-text.js';
import { count } from './quantities.js';
import { linkTo } from './router.js';
import { labelEntry, labelTexts } from './run-filter.js';
import { isActive, stateColours } from './run-states.js';
import { reasonsIn } from './run-tree.js';
import { type TextKey, text } from './texts.js';
import { shownDuration } from './times.js';

type HasState = Pick<Run, 'state' | 'waitReason'>;

/** A run is also SCHEDULED between its steps, and while its parts run. Only its reason tells these apart. */
function stateName({ state, waitReason }: HasState): TextKey {
  if (state !== 'SCHEDULED' || waitReason === undefined) return state;
  const has = (...codes: string[]): boolean => reasonsIn(waitReason).some(({ code }) => codes.includes(code));
  if (has('stepRetry')) return 'stepRetry';
  if (has('sleep')) return 'sleeping';
  return has('steps', 'mismatch', 'stepPaymentRetry', 'childrenStop', 'parts', 'partsStop') ? 'waiting' : 'notStarted';
}

export function State({ of: run }: { of: HasState }): VNode {
  return <span class={`state ${stateColours[run.state]}`}>{text(stateName(run))}</span>;
}

export const countText = (value: number, isLowerBound: boolean): string =>
  isLowerBound ? text('atLeast', count(value)) : count(value);

/** Shows the time from the start of the latest attempt to the end of the run, or until now while it is running. */
export function Took({ of: run }: { of: Run }): VNode {
  const { started, ended } = run;
  if (started === null || (ended === null && !isActive(run))) return <span class="quiet">–</span>;
  const ms = (ended === null ? Date.now() : Date.parse(ended)) - Date.parse(started);
  return <span class="id">{shownDuration(Math.max(0, ms))}</span>;
}

interface LabelsProps {
  readonly of: Pick<Run, 'app' | 'labels'>;
  /** The address behind a label, given as `name=value`. Default: the app's runs with that label. */
  readonly linkOf?: (label: string) => string;
  /** Further labels are only counted, and named in a tooltip. */
  readonly shownMax?: number;
}

export function Labels({ of: { app, labels }, linkOf, shownMax }: LabelsProps): VNode {
  const all = labelTexts(labels);
  const more = all.slice(shownMax ?? all.length);
  return (
    <span class="labels">
      {all.slice(0, shownMax).map((label) => (
        <a key={label} class="label" href={linkOf?.(label) ?? linkTo(['runs'], { app, label })}>
          <LabelText of={label} />
        </a>
      ))}
      {more.length > 0 && (
        <small class="quiet id" title={plainText(more.join('\n'))}>
          +{more.length}
        </small>
      )}
    </span>
  );
}

export function LabelText({ of }: { of: string }): VNode {
  const [name, value] = labelEntry(plainText(of));
  return (
    <span title={`${name}=${value}`}>
      <span class="quiet">{name}=</span>
      {value}
    </span>
  );
}

export function Pair({ title, children }: { title: string; children: ComponentChildren }): VNode {
  return (
    <div>
      <dt>{title}</dt>
      <dd>{children}</dd>
    </div>
  );
}
