import { ErrorCode, TaskdError } from '../../../base/errors.js';
import { limitFor, type MemoryFill } from '../../../base/memory-budget.js';
import { settingName } from '../../../base/setting-names.js';
import type { LowMemoryState } from '../../../model/state-growth.js';

const limitNames: Record<MemoryFill['source'], string> = {
  setting: settingName('--memory-max'),
  cgroup: 'the memory limit of its container or unit',
  machine: "its machine's memory",
  heap: "Node.js's heap limit, which --max-old-space-size in NODE_OPTIONS raises,",
};

export const memoryRemedy =
  'start workers, cancel runs, purge dead letters, delete jobs, wait for idempotency keys to expire, or raise that limit';

const mib = (bytes: number): string => `${Math.round(bytes / 1024 ** 2)} MiB`;

export function describeFill({ usedBytes, budgetBytes, limitBytes, source }: MemoryFill): string {
  return `${mib(usedBytes)} of ${mib(budgetBytes)} for data are in use; ${limitNames[source]} is ${mib(limitBytes)}`;
}

/** The error has the code of a full disk, because clients treat both alike: it is final. */
export function memoryRefusal(nodeId: string, fill: string, { heavyApps }: LowMemoryState): TaskdError {
  const why = heavyApps === undefined ? '' : ', and this app is among those that use most of it';
  const cause = `the memory of server ${nodeId} is nearly full (${fill})${why}`;
  return new TaskdError(
    ErrorCode.STORAGE_FULL,
    `new runs, jobs and other additions are refused, because ${cause}: ${memoryRemedy}; then try again`,
  );
}

export function appRefusal(nodeId: string, apps: number, fill: string): TaskdError {
  const cause = `there are ${apps}, and the memory of server ${nodeId} is short (${fill})`;
  return new TaskdError(
    ErrorCode.STORAGE_FULL,
    `new apps are refused, because ${cause}: use an existing app, or raise that limit`,
  );
}

export function tooLargeText({ source, limitBytes }: MemoryFill, neededBytes: number): string {
  const cause = `the stored runs and keys don't fit into this server's memory: ${limitNames[source]} is ${mib(limitBytes)}`;
  return `${cause}, and they need about ${mib(limitFor(neededBytes, source))}. Raise that limit and start again; no data is lost`;
}
