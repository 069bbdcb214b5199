import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { pathOf, send } from './api.js';
import type { Awaited } from './awaited-signals.js';
import { Dialog, FormEnd } from './dialog.js';
import { parseJson } from './json.js';
import { notify } from './notices.js';
import { plainText } from './plain-text.js';
import { text } from './texts.js';

/** Maximum number of values that a field offers at a time. */
const offeredMax = 100;

interface SignalDialogProps {
  /** The id of the run. */
  readonly id: string;
  /** The signals that the run waits for. */
  readonly awaited: readonly Awaited[];
  readonly onSent: () => void;
  readonly onClose: () => void;
}

/** Asks for the name and value of a signal, and sends it. */
export function SignalDialog({ id, awaited, onSent, onClose }: SignalDialogProps): VNode {
  const names = [...new Set(awaited.map((each) => each.name))];
  const [name, setName] = useState(names.length === 1 ? names[0]! : '');
  const [about, setAbout] = useState(awaited.length === 1 ? (awaited[0]!.about ?? '') : '');
  const abouts = awaited.flatMap((each) => (each.name === name ? (each.about ?? '') : []));
  const [given, setGiven] = useState('');
  const [problem, setProblem] = useState('');
  const [isSending, setSending] = useState(false);
  // With this key, the same signal can be sent again after a request without an answer.
  const [idempotencyKey, setKey] = useState(newKey);
  const submit = async (event: Event): Promise<void> => {
    event.preventDefault();
    let value: unknown;
    try {
      if (given.trim() !== '') value = parseJson(given);
    } catch (error) {
      setProblem(text('badJson', (error as Error).message));
      return;
    }
    setSending(true);
    try {
      await send('POST', pathOf(['runs', id, 'signals']), { name, ...(about && { about }), value, idempotencyKey });
    } catch (error) {
      setProblem((error as Error).message);
      setSending(false);
      return;
    }
    notify(text('signalSent', plainText(name)));
    onClose();
    onSent();
  };
  return (
    <Dialog title={text('signalTo', id)} onClose={onClose}>
      <form class="stack" onSubmit={submit} onInput={() => setKey(newKey())}>
        <label>
          {text('name')}
          <input required list="awaited" value={name} onInput={(event) => setName(event.currentTarget.value)} />
        </label>
        <Offers id="awaited" all={names} typed={name} />
        <label>
          {text('signalAbout')}
          <input list="abouts" value={about} onInput={(event) => setAbout(event.currentTarget.value)} />
        </label>
        <Offers id="abouts" all={abouts} typed={about} />
        {name !== '' && !abouts.includes(about) && <p class="quiet">{text('notAwaited')}</p>}
        <label>
          {text('signalValue')}
          <textarea
            rows={5}
            spellcheck={false}
            value={given}
            onInput={(event) => setGiven(event.currentTarget.value)}
          />
        </label>
        <FormEnd problem={problem} onClose={onClose}>
          <button type="submit" class="main" disabled={isSending}>
            {text('send')}
          </button>
        </FormEnd>
      </form>
    </Dialog>
  );
}

function Offers({ id, all, typed }: { id: string; all: readonly string[]; typed: string }): VNode {
  return (
    <datalist id={id}>
      {all
        .filter((each) => each !== '' && each.includes(typed))
        .slice(0, offeredMax)
        .map((each) => (
          <option key={each} value={each} />
        ))}
    </datalist>
  );
}

function newKey(): string {
  return `console-${crypto.getRandomValues(new Uint32Array(4)).join('-')}`;
}
