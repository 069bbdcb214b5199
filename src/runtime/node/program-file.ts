import { existsSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { isAbsolute } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { ErrorCode, TaskdError } from '../../base/errors.js';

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

/**
 * Returns the URL of a script of the library. Throws INVALID if a user has bundled it, and names `feature` then.
 *
 * `locate` returns `new URL('./name.js', import.meta.url)`, because tracers of files look for this form. In a user's
 * bundle, that throws, or names no file, or a copy without its imports. So the URL must end with `path`, the script's place
 * in src/ and in taskd's own bundle.
 */
export function libraryScript(feature: string, path: string, locate: () => URL): URL {
  try {
    const url = programFile(locate());
    if (url.endsWith(`/${path}`)) return new URL(url);
  } catch {
    // The error below has the remedy.
  }
  const problem = `${feature} needs taskd's file ${path}, which a bundle lacks`;
  const remedy = 'mark taskd or taskd-client as external (in Next.js: serverExternalPackages), and deploy node_modules';
  throw new TaskdError(ErrorCode.INVALID, `${problem}: ${remedy}`);
}

/** The number of threads or processes that can run at the same time. */
export function coreCount(): number {
  return availableParallelism();
}
