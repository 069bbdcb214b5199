/**
 * Code that would delay the start, so it is loaded at its first use or by `loadLateCode`, whichever comes first. It
 * can't wait for its first use alone: installing another version replaces the files of a server that still runs.
 */

import { loggedText } from '../base/logged-error.js';
import type { Logger } from '../base/logger.js';

type Loader<T> = (logger: Logger) => Promise<T>;

const remedy = 'if taskd was installed while this server ran, restart the server; otherwise install taskd again';
const loaders: Loader<unknown>[] = [];

/**
 * Returns a function that calls `load` once, and logs its failure. Call this at the top level of a module. The result
 * is kept, because a second `import()` may look for the file again.
 */
export function lateCode<T>(name: string, load: () => Promise<T>): Loader<T> {
  let loading: Promise<T> | undefined;
  const loader: Loader<T> = (logger) => {
    loading ??= load().catch((cause: unknown) => {
      const message = `${name} can't be loaded: ${remedy}`;
      logger.error({ error: loggedText(cause) }, message);
      throw new Error(message, { cause });
    });
    return loading;
  };
  loaders.push(loader);
  return loader;
}

/** Loads all late code, including the late code that it declares itself. Never rejects. */
export async function loadLateCode(logger: Logger): Promise<void> {
  for (const loader of loaders) await loader(logger).catch(() => {});
  logger.debug({}, 'finished loading the code of the admin port');
}
