/** The program of the thread that embedded/server-thread.ts starts. In a thread, `process.exit` ends only the thread. */
import { parentPort, workerData } from 'node:worker_threads';
import { nameSettingsAsOptions } from '../../base/setting-names.js';
import type { FromThread, ThreadSettings, ToThread } from '../../embedded/thread-messages.js';

nameSettingsAsOptions();

const port = parentPort!;
const send = (message: FromThread): void => port.postMessage(message);
const loaded = import('./thread-server.js').then(
  ({ ThreadServer }) => new ThreadServer(workerData as ThreadSettings, send, () => process.exit()),
);
// Deno loses a message that arrives before its listener, so the listener must not wait for the code.
port.on('message', (message: ToThread) => void loaded.then((server) => server.received(message)));
await loaded;
