/** Asks before a form with unsaved edits is left. */
import { useLayoutEffect } from 'preact/hooks';
import { text } from './texts.js';

let hasEdits = false;

export const hasUnsavedEdits = (): boolean => hasEdits;

/** Returns true if there are no unsaved edits, or if the user agrees to discard them. */
export function mayLeave(): boolean {
  if (hasEdits && confirm(text('discardEdits'))) hasEdits = false;
  return !hasEdits;
}

/** Call this when the edits are saved, before you open another page. */
export function markSaved(): void {
  hasEdits = false;
}

/** Asks before the browser follows a link, so that a refusal leaves the browser's history as it is. */
function checkLink(event: MouseEvent): void {
  const link = event.target instanceof Element ? event.target.closest('a') : null;
  const opensTab = event.ctrlKey || event.metaKey || event.shiftKey;
  if (link?.getAttribute('href')?.startsWith('#') && !opensTab && !mayLeave()) event.preventDefault();
}

function checkUnload(event: BeforeUnloadEvent): void {
  if (hasEdits) event.preventDefault();
}

/** Guards links, reloading and closing the tab while `isEdited` is true. `usePlace` guards the Back button. */
export function useUnsavedEdits(isEdited: boolean): void {
  useLayoutEffect(() => {
    if (!isEdited) return;
    hasEdits = true;
    addEventListener('click', checkLink, true);
    addEventListener('beforeunload', checkUnload);
    return () => {
      hasEdits = false;
      removeEventListener('click', checkLink, true);
      removeEventListener('beforeunload', checkUnload);
    };
  }, [isEdited]);
}
