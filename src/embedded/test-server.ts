import { rmSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { checkInteger, integerIn } from '../base/option-values.js';
import { checkOptions } from '../base/options.js';
import { type Duration, durationInMs } from '../base/time-options.js';
import { aheadMsMax } from '../model/job-definition.js';
import { flagsOf, type ServerOptions } from './server-options.js';
import { ServerThread } from './server-thread.js';

/** A server whose time a test can move, as `startTestServer` returns it. */
export interface TestServer {
  /** The option `servers` of clients and workers. */
  readonly servers: string[];
  /**
   * Moves the server's time ahead by `ms`, through every moment at which something is due: a job's fire, a delay, a
   * retry, a debounced run, a deadline to start, a sleep, a rate limit. Before each move, and before it resolves, it
   * waits until the connected workers have finished all that they can take. So `advance(0)` only waits for that. Real
   * time passes in addition.
   *
   * Time never moves during an attempt, so no attempt times out and no lease is lost by it. If attempts are still
   * running after 30 s of real time at one moment, this rejects with DEADLINE and names one. A due run for which
   * no worker is connected keeps waiting, and a warning names it.
   *
   * `Date.now()` in your process doesn't move.
   */
  advance(duration: Duration): Promise<void>;
  /** Stops the server, and removes its folder. Stop workers and clients first. The process's exit removes it too. */
  close(): Promise<void>;
}

/** The folders of the servers that are not closed. */
const folders = new Set<string>();

function removeFolders(): void {
  for (const folder of folders) {
    try {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    } catch {
      // The server's thread is still writing. A leftover folder must not change the exit code of the tests.
    }
  }
}

/**
 * Starts a real server whose time a test can move. It has a temporary folder and a free port on 127.0.0.1. It runs on a
 * thread of its own, where fake timers don't apply. Its retries have no jitter. With `adminPort`, it also serves the
 * HTTP API. `localUsers` is that of `startServer`.
 */
export async function startTestServer(
  options: { readonly adminPort?: number; readonly localUsers?: ServerOptions['localUsers'] } = {},
): Promise<TestServer> {
  const remedy = 'for a fixed folder or port, use startServer';
  checkOptions(
    options,
    'the argument of startTestServer',
    { adminPort: true, localUsers: true },
    { data: remedy, port: remedy },
  );
  const { adminPort, localUsers } = options;
  checkInteger(adminPort, 'adminPort', 1, 65_535);
  const flags = flagsOf({ data: '', localUsers });
  const dataFolder = await mkdtemp(join(tmpdir(), 'taskd-test-'));
  const thread = new ServerThread({
    dataFolder,
    port: 0,
    adminPort,
    flags,
    workingDirectory: dataFolder,
    isForTests: true,
  });
  if (folders.size === 0) process.on('exit', removeFolders);
  folders.add(dataFolder);
  const remove = async (): Promise<void> => {
    await rm(dataFolder, { recursive: true, force: true });
    folders.delete(dataFolder);
    if (folders.size === 0) process.off('exit', removeFolders);
  };
  const address = await thread.ask({ kind: 'start' }).catch(async (error: unknown) => {
    await remove();
    throw error;
  });
  return {
    servers: [address],
    async advance(duration) {
      const ms = durationInMs(duration, 'the time of advance');
      await thread.ask({ kind: 'advance', ms: integerIn(ms, 'the time of advance, in milliseconds,', 0, aheadMsMax) });
    },
    close: () => thread.close().finally(remove),
  };
}
