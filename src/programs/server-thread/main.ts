/** The program of the thread that embedded/server-thread.ts starts. In a thread, `process.exit` ends only the thread. */
import { parentPort, workerData } from 'node:worker_threads';
import { nameSettingsAsOptions } from '../../base/setting-names.js';
import type { FromThread, ThreadSettings, ToThread } from '../../embedded/thread-messages.js';

nameSettingsAsOptions();
const { ThreadServer } = await import('./thread-server.js');

const port = parentPort!;
const send = (message: FromThread): void => port.postMessage(message);
const server = new ThreadServer(workerData as ThreadSettings, send, () => process.exit());
port.on('message', (message: ToThread) => server.received(message));
