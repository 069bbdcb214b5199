/** A run's id begins with its shard, which replay doesn't depend on. So a refusal has a placeholder until it leaves the core. */
import { formatRunId } from '../../../../model/run-id.js';

export const runMention = (run: number): string => `\0${run}\0`;

export const withRunIds = (shard: number, text: string): string =>
  text.replace(/\0(\d+)\0/g, (_, run: string) => formatRunId(shard, Number(run)));
