import type { VNode } from 'preact';
import { ArgumentsField } from './arguments-field.js';
import type { UpstreamJob } from './generated/api.js';
import { type Setting, type SettingName, settings } from './settings.js';
import { text } from './texts.js';

interface FieldProps {
  readonly value: string;
  readonly onChange: (value: string) => void;
}

interface SettingFieldProps extends FieldProps {
  readonly name: SettingName;
  /** Replaces the setting of jobs that has this name. */
  readonly setting?: Setting;
  /** Further attributes of the input element. */
  readonly more?: Readonly<Record<string, unknown>> | undefined;
}

/** The labelled input for one setting. */
export function SettingField({ name, setting = settings[name], value, onChange, more }: SettingFieldProps): VNode {
  const { title, kind, example, hint, choices } = setting;
  const { control } = kind;
  if (control === 'jobs') return <JobRows value={value} onChange={onChange} />;
  if (control === 'arguments') return <ArgumentsField value={value} rows={4} onChange={onChange} />;
  if (control === 'checkbox') {
    return (
      <label class="switch">
        <input type="checkbox" name={name} checked={value !== ''} onChange={() => onChange(value ? '' : 'true')} />
        {text(title)}
      </label>
    );
  }
  const common = {
    name,
    placeholder: hint === undefined ? example : text(hint),
    onInput: (event: { currentTarget: { value: string } }) => onChange(event.currentTarget.value),
  };
  const input = (): VNode => {
    if (choices !== undefined) {
      return (
        <select {...common} value={value || Object.keys(choices)[0]}>
          {Object.entries(choices).map(([choice, title]) => (
            <option key={choice} value={choice}>
              {title === undefined ? choice : text(title)}
            </option>
          ))}
        </select>
      );
    }
    if (control === 'lines') return <textarea {...common} rows={2} spellcheck={false} value={value} />;
    const attributes: Record<string, unknown> = { type: control, step: 1, ...more };
    return <input {...common} autocomplete="off" value={value} {...attributes} />;
  };
  return (
    // biome-ignore lint/a11y/noLabelWithoutControl: `input` returns the control.
    <label>
      {text(title)}
      {input()}
    </label>
  );
}

/**
 * Edits a list of jobs; `value` is that list as JSON. Each row has one input for the job and one for its app. A single
 * `app/job` input would be ambiguous, because both names can contain a slash.
 */
function JobRows({ value, onChange }: FieldProps): VNode {
  const references = JSON.parse(value || '[""]') as UpstreamJob[];
  const rows = references.map((each) => (typeof each === 'string' ? { app: '', job: each } : each));
  const change = (changed: typeof rows): void =>
    onChange(JSON.stringify(changed.map((row) => (row.app === '' ? row.job : row))));
  return (
    <div class="job-rows">
      {rows.map((row, i) => (
        <div class="row" key={i}>
          <input
            aria-label={text('earlierJob', i + 1)}
            placeholder={text('job')}
            required={i === 0}
            value={row.job}
            onInput={(event) => change(rows.with(i, { ...row, job: event.currentTarget.value }))}
          />
          <input
            aria-label={text('earlierApp', i + 1)}
            placeholder={text('otherApp')}
            value={row.app}
            onInput={(event) => change(rows.with(i, { ...row, app: event.currentTarget.value }))}
          />
          <button type="button" disabled={rows.length === 1} onClick={() => change(rows.toSpliced(i, 1))}>
            {text('removeRow')}
          </button>
        </div>
      ))}
      <button type="button" onClick={() => change([...rows, { app: '', job: '' }])}>
        {text('addJob')}
      </button>
    </div>
  );
}
