/** Removes what surrounds an export that was copied from a wiki or a chat: comments before it, and a code fence. */
import { InputError } from '../../text/input-error.js';

const fenceLine = /^[ \t]*(?:```|~~~)/m;

/** Returns the export in `text`. An SQL dump keeps its comments, because they name its dialect. */
export function unwrapped(text: string, file: string): string {
  const inner = withoutFence(text, file);
  const start = endOfComments(inner);
  return /[<[{]/.test(inner.charAt(start)) ? blankedTo(inner, start) : inner;
}

function withoutFence(text: string, file: string): string {
  const start = endOfComments(text);
  const opening = /^(?:```|~~~).*/.exec(text.slice(start))?.[0];
  if (opening === undefined) return text;
  const inner = blankedTo(text, start + opening.length);
  const end = inner.search(fenceLine);
  // Text after the fence might be more jobs, so it is never ignored.
  if (end < 0 || /[^\s`~]/.test(inner.slice(end))) {
    throw new InputError(
      `${file} has a code fence that is not closed, or text outside it: keep only the export itself`,
    );
  }
  return inner.slice(0, end);
}

function endOfComments(text: string): number {
  const comment = /\s+|(?:\/\/|#|--).*|\/\*[\s\S]*?\*\/|<!--[^>]*-->/y;
  let end = 0;
  while (comment.test(text)) end = comment.lastIndex;
  return end;
}

/** Replaces the start of `text` with spaces, so that errors still name the lines of the file. */
function blankedTo(text: string, end: number): string {
  return text.slice(0, end).replace(/.+/g, (line) => ' '.repeat(line.length)) + text.slice(end);
}
