/** Entry point `taskd/server`: a server inside the application's process. */

import { resolve } from 'node:path';
import { invalid } from '../base/errors.js';
import { checkInteger } from '../base/option-values.js';
import { checkOptions, shown } from '../base/options.js';
import { parseRelease } from '../model/releases.js';
import { startOwnServer } from './own-servers.js';

/** The options of `startServer`. Only `data` is required. */
export interface ServerOptions {
  /**
   * The data folder. It is created if it is missing. A relative path starts at the working directory. Only one server
   * can use a folder at a time. `taskd standalone --data` opens the same folder.
   */
  readonly data: string;
  /** The port on 127.0.0.1 for clients, workers and `taskctl`, whose default is 7400. Default: a free port. */
  readonly port?: number | undefined;
  /** The port on 127.0.0.1 for the console, the HTTP API and `/metrics`. Default: none. */
  readonly adminPort?: number | undefined;
  /**
   * An earlier release, such as `'0.3.0'`. The server writes only what that release reads, so that you can go back to it.
   * Default: none.
   */
  readonly compatibleWith?: string | undefined;
}

/** A server that runs in this process, as `startServer` returns it. */
export interface EmbeddedServer {
  /** The option `servers` of clients and workers. */
  readonly servers: string[];
  /**
   * Stops the server, and frees its folder and ports. Stop workers and clients first. If the server has already had to
   * stop, for example because its disk failed, rejects with the reason.
   */
  close(): Promise<void>;
}

const optionNames = { data: true, port: true, adminPort: true, compatibleWith: true } as const;

/**
 * Starts the server of `taskd standalone` on a thread of this process, and resolves when it accepts calls. It keeps the
 * process alive until `close`. It handles no signal, never exits the process, and writes only warnings and errors, to
 * standard error. Everything that it has acknowledged is on disk, so the process may end without `close`.
 *
 * Rejects with CONFLICT if the folder or a port is in use, also by an earlier call in this process. For modules that
 * a development server reloads, see docs/guide/embedded.md.
 */
export async function startServer(options: ServerOptions): Promise<EmbeddedServer> {
  checkOptions(options, 'the argument of startServer', optionNames);
  const { data, port = 0, adminPort, compatibleWith } = options;
  if (typeof data !== 'string' || data.trim() === '' || data.includes('\0')) {
    throw invalid(`data is ${shown(data)}: give the path of the server's folder, such as './taskd-data'`);
  }
  checkInteger(port, 'port', 0, 65_535);
  checkInteger(adminPort, 'adminPort', 1, 65_535);
  if (port === adminPort) throw invalid(`port and adminPort are both ${port}: give two different ports`);
  const release = compatibleWith === undefined ? undefined : parseRelease(String(compatibleWith));
  if (typeof release === 'string') throw invalid(`compatibleWith is ${shown(compatibleWith)}, but ${release}`);
  const settings = { dataFolder: resolve(data), port, adminPort, release, isForTests: false };
  const { thread, address } = await startOwnServer(settings);
  return { servers: [address], close: () => thread.close() };
}
