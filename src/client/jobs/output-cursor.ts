/**
 * The text of a cursor: rows of numbers, and a checksum that includes the watched run. A cursor with children has the prefix
 * `c`. Browsers send cursors back, and can forge the checksum, so no number may be the id of a run.
 */
import { crc32 } from '../../base/crc32.js';
import { invalid } from '../../base/errors.js';
import { shown } from '../../base/options.js';
import type { Run } from '../../model/run.js';

type Rows = readonly (readonly number[])[];

const ownForm = /^\d{1,10}-\d{1,15}(-[12])?$/;
const rowForm = /^(\d{1,10}-){4}\d{1,15}-[012]$/;

/** @internal */
export function cursorText({ id, createdMs }: Run, rows: Rows, hasChildren: boolean): string {
  const text = `${hasChildren ? 'c' : ''}${rows.map((row) => row.join('-')).join('_')}`;
  return `${text}-${crc32(Buffer.from(`${id} ${createdMs} ${text.replaceAll('-', ' ')}`)).toString(36)}`;
}

/** Throws INVALID unless `after` is a cursor of this run, for this kind of watch. @internal */
export function readCursor(run: Run, after: unknown, hasChildren: boolean): Rows {
  const text = typeof after === 'string' ? after : '';
  const isOfChildren = text.startsWith('c');
  const texts = text.slice(Number(isOfChildren), text.lastIndexOf('-')).split('_');
  const rows = texts.map((row) => row.split('-').map(Number));
  const isWellFormed = texts.every((row) => (isOfChildren ? rowForm : ownForm).test(row));
  if (!isWellFormed || text !== cursorText(run, rows, isOfChildren))
    throw invalid(`after is ${shown(after)}, which is no cursor of run ${run.id}: give one from its output, or none`);
  if (isOfChildren === hasChildren) return rows;
  const kind = isOfChildren ? 'with' : 'without';
  throw invalid(`after is the cursor of a watch ${kind} children: go on ${kind} children, or begin without the cursor`);
}
