/** The text that a consumer stores with a committed offset: `CRASHES;HOLD;RETRIES`. The broker reads only `hold`. */

/**
 * Why the offset stands still, if a retry in place is the reason:
 * - 'retry': its record waits for the next attempt, and other keys continue.
 * - 'full': the consumer has stopped reading, because it is too far ahead of a failed record.
 */
export type Hold = '' | 'retry' | 'full';

export interface OffsetNote {
  /** See `client/consumer/crash-guard.ts`. */
  readonly crashes: string;
  readonly hold: Hold;
  /** See `client/consumer/saved-retries.ts`. */
  readonly retries: string;
}

export const noNote: OffsetNote = { crashes: '', hold: '', retries: '' };

export function writeOffsetNote({ crashes, hold, retries }: OffsetNote): string {
  return hold === '' && retries === '' ? crashes : `${crashes};${hold};${retries}`;
}

export function readOffsetNote(text: string): OffsetNote {
  if (text === '') return noNote;
  const [crashes = '', hold, retries = ''] = text.split(';', 3);
  return { crashes, hold: hold === 'retry' || hold === 'full' ? hold : '', retries };
}
