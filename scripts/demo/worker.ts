/**
 * A worker process of the demo: `node worker.js NAME SERVERS FOLDER STARTS`. Before it works on a run, it appends a
 * line to the file STARTS with a synchronous write, so that the line survives a kill.
 */
import { existsSync, openSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import type { TaskContext } from '../../src/worker/processors/processor.js';
import { Worker } from '../../src/worker/worker.js';
import { checkout } from './checkouts.js';
import { inspectFile } from './files.js';
import { stalledLine, victimName } from './victim.js';

const [name, servers, folder, startsPath] = process.argv.slice(2) as [string, string, string, string];
const starts = openSync(startsPath, 'a');

function noteStart(context: TaskContext): void {
  writeSync(starts, `${context.runId} ${context.leaseToken} ${Date.now()}\n`);
}

let hasStalled = false;

const worker = new Worker({
  servers,
  app: 'demo',
  workerId: name,
  slots: 32,
  processors: {
    /** The main work of the demo: reads a file and describes it. */
    inspect: (args: { readonly path: string }, context) => {
      noteStart(context);
      if (name === victimName && !hasStalled) {
        // This run never ends, so the worker still holds a lease when it is killed, however fast it is.
        hasStalled = true;
        process.stdout.write(`${stalledLine}\n`);
        return new Promise(() => {});
      }
      return inspectFile(join(folder, args.path));
    },
    /** Fired by a cron job every second. */
    tick: (_args, context) => {
      noteStart(context);
      return { due: context.dueMs };
    },
    /** Fails until the file `needs` exists. */
    mend: (args: { readonly needs: string }, context) => {
      noteStart(context);
      if (!existsSync(args.needs)) throw new Error(`${args.needs} is not there yet`);
      return 'mended';
    },
    checkout: checkout((key) => writeSync(starts, `${key} 0 ${Date.now()}\n`)),
    echo: (args: unknown, context) => {
      noteStart(context);
      return args;
    },
  },
});

process.on('SIGTERM', () => {
  void worker.drain().then(() => process.exit(0));
});
await worker.start();
process.stdout.write('working\n');
