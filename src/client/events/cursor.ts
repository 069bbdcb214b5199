/**
 * The text of a cursor: numbers in base 36, in groups. The first group identifies the app, each further group is the
 * place in one shard, and the last is a checksum. Without it, a cursor that has lost a group would repeat that shard.
 */
import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { murmur2 } from '../../base/murmur2.js';
import { shown } from '../../base/options.js';
import { type App, appFields } from '../../link/schedulers.js';

/** See `EventPosition` in proto/events.proto. */
export interface Position {
  readonly cause: number;
  readonly run: number;
  readonly count: number;
}

/** A reader's place in one shard. */
export interface Place {
  readonly shard: number;
  readonly position: Position;
  /** A record of the log to which the position refers. `appendMs` is 0 until the shard has answered. */
  readonly mark: { readonly offset: number; readonly appendMs: number };
}

const group = (numbers: readonly number[]): string => numbers.map((number) => number.toString(36)).join('.');
const checksum = (text: string): string => group([murmur2(Buffer.from(text)) >>> 0]);

export const isBefore = (a: Omit<Position, 'count'>, b: Omit<Position, 'count'>): boolean =>
  a.cause < b.cause || (a.cause === b.cause && a.run < b.run);

export function formatCursor(app: App, places: Iterable<Place>): string {
  const { jobsTopicId, appId, appCreatedMs } = appFields(app);
  let text = `e${group([jobsTopicId, appId, appCreatedMs])}`;
  for (const { shard, position, mark } of places) {
    text += `_${group([shard, position.cause, position.run, position.count, mark.offset, mark.appendMs])}`;
  }
  return `${text}_${checksum(text)}`;
}

/** Throws INVALID unless `cursor` is a whole cursor. */
export function checkCursor(cursor: unknown): asserts cursor is string {
  const [, text, sum] = (typeof cursor === 'string' && /^(e[\w.]+)_([0-9a-z]+)$/.exec(cursor)) || [];
  if (text !== undefined && sum === checksum(text)) return;
  throw invalid(`after is ${shown(cursor)}, which is not a cursor: give the whole cursor of an event, unchanged`);
}

/** Returns the places of a checked cursor. Throws if it is not from this app. */
export function parseCursor(app: App, cursor: string): Place[] {
  const [identity, ...places] = cursor
    .slice(1)
    .split('_')
    .slice(0, -1)
    .map((numbers) => numbers.split('.').map((number) => Number.parseInt(number, 36)));
  const { jobsTopicId, appId, appCreatedMs } = appFields(app);
  if (identity![0] !== jobsTopicId) {
    const message = 'the cursor is from another cluster or data folder: connect to that one, or begin without a cursor';
    throw new TaskdError(ErrorCode.DATA_REPLACED, message);
  }
  if (identity![1] !== appId || identity![2] !== appCreatedMs) {
    const what = `the cursor is from another app than "${app.name}", or from before a restore that lost the app`;
    throw invalid(`${what}: keep one cursor for each app, or begin without a cursor`);
  }
  return places.map(([shard = 0, cause = 0, run = 0, count = 0, offset = 0, appendMs = 0]) => ({
    shard,
    position: { cause, run, count },
    mark: { offset, appendMs },
  }));
}
