/** Keeps the programs that tests and benchmarks install in ~/.cache/taskd-tests. That folder can always be deleted. */
import { createHash } from 'node:crypto';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  realpathSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
} from 'node:fs';
import { homedir } from 'node:os';
import { join, resolve } from 'node:path';

const unusedMsMax = 30 * 86_400_000;

/**
 * Returns the folder that `fill` makes from `inputs`, and calls `fill` only if the cache doesn't have it. The inputs are
 * everything that decides the folder's contents, such as versions and source code.
 *
 * Several processes may fill at once, and any may be killed. So each fills its own folder, and the first to finish
 * publishes it with a link. Installed programs contain their own path, so the folder is never renamed, and the cache's
 * path is part of the key.
 */
export async function cached(
  name: string,
  inputs: readonly string[],
  fill: (folder: string) => Promise<unknown>,
): Promise<string> {
  const cache = resolve(process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'), 'taskd-tests');
  const key = createHash('sha256').update(JSON.stringify([cache, process.platform, process.arch, ...inputs]));
  const entry = join(cache, `${name}-${key.digest('hex').slice(0, 12)}`);
  const link = join(entry, 'complete');
  if (!existsSync(link)) {
    mkdirSync(cache, { recursive: true });
    removeUnused(cache);
    mkdirSync(entry, { recursive: true });
    const own = mkdtempSync(join(entry, 'in-'));
    try {
      await fill(own);
      symlinkSync(own, link, 'junction');
    } catch (error) {
      rmSync(own, { recursive: true, force: true });
      if (!existsSync(link)) throw error;
    }
  }
  utimesSync(entry, new Date(), new Date());
  return realpathSync(link);
}

function removeUnused(cache: string): void {
  for (const name of readdirSync(cache)) {
    const entry = join(cache, name);
    const usedMs = statSync(entry, { throwIfNoEntry: false })?.mtimeMs ?? Date.now();
    if (Date.now() - usedMs < unusedMsMax) continue;
    // The link goes first, so that an interrupted removal leaves nothing that looks complete.
    for (const path of [join(entry, 'complete'), entry]) rmSync(path, { recursive: true, force: true });
  }
}
