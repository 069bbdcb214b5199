import type { ComponentChildren, VNode } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { text } from './texts.js';

interface DialogProps {
  readonly title: string;
  readonly onClose: () => void;
  readonly children: ComponentChildren;
}

/** A modal dialog. The browser traps the focus and closes the dialog when the user presses Escape. */
export function Dialog({ title, onClose, children }: DialogProps): VNode {
  const element = useRef<HTMLDialogElement>(null);
  useEffect(() => element.current?.showModal(), []);
  return (
    <dialog ref={element} onClose={onClose} aria-label={title}>
      <h2>{title}</h2>
      {children}
    </dialog>
  );
}

interface FormEndProps {
  /** Why the last submit failed, or empty. */
  readonly problem: string;
  readonly onClose: () => void;
  /** The button that submits the form. */
  readonly children: ComponentChildren;
}

/** The end of a form in a dialog: its error, a button that closes the dialog, and the form's own button. */
export function FormEnd({ problem, onClose, children }: FormEndProps): VNode {
  return (
    <>
      {problem && <p class="problem">{problem}</p>}
      <div class="row end">
        <button type="button" onClick={onClose}>
          {text('back')}
        </button>
        {children}
      </div>
    </>
  );
}
