import type { VNode } from 'preact';
import { useId } from 'preact/hooks';
import { readArguments } from './arguments.js';
import { jsonText } from './json.js';
import { text } from './texts.js';

interface ArgumentsFieldProps {
  readonly value: string;
  readonly rows: number;
  readonly onChange: (value: string) => void;
}

/** The input for the arguments of a job or a run. The line below it says how the text is read. */
export function ArgumentsField({ value, rows, onChange }: ArgumentsFieldProps): VNode {
  const id = useId();
  const reading = value.trim() === '' ? undefined : readArguments(value);
  const note = (): string => {
    if (reading === undefined) return text('argumentsNote');
    if (reading.form === 'broken') return text('badJson', reading.problem);
    return text(reading.form === 'json' ? 'readAsJson' : 'readAsText');
  };
  const isBroken = reading?.form === 'broken';
  return (
    <div class="arguments">
      <label>
        {text('arguments')}
        <textarea
          name="arguments"
          rows={rows}
          spellcheck={false}
          aria-describedby={id}
          aria-invalid={isBroken}
          value={value}
          onInput={(event) => onChange(event.currentTarget.value)}
        />
      </label>
      <div class="row">
        <span id={id} class={isBroken ? 'invalid' : 'quiet'}>
          {note()}
        </span>
        {reading !== undefined && (reading.form === 'broken' || typeof reading.value !== 'string') && (
          <button type="button" class="chip" onClick={() => onChange(jsonText(value))}>
            {text('useAsText')}
          </button>
        )}
      </div>
    </div>
  );
}
