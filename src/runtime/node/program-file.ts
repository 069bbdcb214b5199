import { existsSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { isAbsolute } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';

/**
 * Returns the URL with which `file` can be imported. `file` is a `file:` URL or an absolute path. Throws an `Error` if
 * the path is relative or the file doesn't exist.
 */
export function programFile(file: string | URL): string {
  const text = String(file);
  const path = text.startsWith('file:') ? fileURLToPath(text) : text;
  const remedy = "give new URL('./name.js', import.meta.url), or an absolute path";
  if (!isAbsolute(path)) throw new Error(`file ${JSON.stringify(text)} is not an absolute path: ${remedy}`);
  if (!existsSync(path)) throw new Error(`there is no file ${path}: ${remedy}`);
  return pathToFileURL(path).href;
}

/** The number of threads or processes that can run at the same time. */
export function coreCount(): number {
  return availableParallelism();
}
