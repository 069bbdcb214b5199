/** The field `counted` of a bulk action's next step. It lists what remains, so that no server has to remember that. */
import { z } from 'zod';
import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { gunzip, gzip } from '../../base/gzip.js';
import type { Counted } from '../../client/jobs/bulk.js';
import { formatRunId, parseRunId } from '../../model/run-id.js';
import { settingsBytesMax } from './json-body.js';

/** The rest of a body is for the filter. */
const lengthMax = settingsBytesMax - 192 * 1024;
const jsonBytesMax = 16 * 1024 * 1024;

export type CountedKind = 'jobs' | 'runs';

/** The missed tasks, and the names of jobs or the pairs of numbers from `differencesOf`. */
type Content = [missedTasks: string[], items: string[] | number[]];

/** Throws TOO_LARGE if a request couldn't carry the result. */
export function formatCounted(kind: CountedKind, { ids, missedTasks }: Counted): string {
  const json = Buffer.from(JSON.stringify([missedTasks, kind === 'runs' ? differencesOf(ids) : ids]));
  const text = Buffer.from(gzip(json)).toString('base64url');
  if (text.length <= lengthMax && json.length <= jsonBytesMax) return text;
  const remedy = 'narrow the filter, for example with since and until, or use taskctl';
  throw new TaskdError(ErrorCode.TOO_LARGE, `${ids.length} ${kind} are too many for one action over HTTP: ${remedy}`);
}

/** Throws INVALID. */
export function parseCounted(kind: CountedKind, text: string): Counted {
  const content = contentOf(text);
  const isItem = kind === 'runs' ? Number.isSafeInteger : (item: unknown) => typeof item === 'string';
  const [tasks, items] = Array.isArray(content) ? content : [];
  if (!z.array(z.string()).safeParse(tasks).success || !Array.isArray(items) || !items.every(isItem))
    throw invalid('counted is damaged: send the "next" of the previous answer unchanged');
  const [missedTasks, listed] = content as Content;
  return { missedTasks, ids: kind === 'runs' ? idsOf(listed as number[]) : (listed as string[]) };
}

function contentOf(text: string): unknown {
  const json = gunzip(Buffer.from(text, 'base64url'), jsonBytesMax);
  try {
    return typeof json === 'string' ? undefined : JSON.parse(Buffer.from(json).toString());
  } catch {
    return undefined;
  }
}

/** For each run: its shard, and its distance from the shard's previous run. Such small numbers compress well. */
function differencesOf(ids: readonly string[]): number[] {
  const last: number[] = [];
  const numbers: number[] = [];
  for (const { shard, run } of ids.map(parseRunId).sort((a, b) => a.shard - b.shard)) {
    numbers.push(shard, run - (last[shard] ?? 0));
    last[shard] = run;
  }
  return numbers;
}

function idsOf(numbers: readonly number[]): string[] {
  const last = new Map<number, number>();
  const ids: string[] = [];
  for (let i = 0; i + 1 < numbers.length; i += 2) {
    const shard = numbers[i]!;
    last.set(shard, (last.get(shard) ?? 0) + numbers[i + 1]!);
    ids.push(formatRunId(shard, last.get(shard)!));
  }
  return ids;
}
