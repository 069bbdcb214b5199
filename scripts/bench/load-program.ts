import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Program } from '../support/programs.js';
import { interruptible } from './interruption.js';

/** Runs a load process until it ends, and parses the JSON line that it prints. */
export async function figuresOf<T>(name: string, script: string, argv: readonly (string | number)[]): Promise<T> {
  // The certificate of a running cluster may need these authorities.
  const { NODE_EXTRA_CA_CERTS } = process.env;
  const program = new Program(name, script, argv.map(String), NODE_EXTRA_CA_CERTS ? { NODE_EXTRA_CA_CERTS } : {});
  try {
    const printed = program.waitFor('it printed its figures', (line) =>
      line.startsWith('{"runsPerSec"') ? (JSON.parse(line) as T) : undefined,
    );
    // The load process shuts down gracefully, which needs a running server.
    const [figures] = await interruptible(Promise.all([printed, program.exited]));
    return figures;
  } finally {
    await program.stop('SIGKILL');
  }
}

/** Calls `work` with a new folder, and deletes the folder afterwards. */
export async function inFolder<T>(work: (folder: string) => Promise<T>): Promise<T> {
  const folder = await mkdtemp(join(tmpdir(), 'taskd-bench-'));
  try {
    return await work(folder);
  } finally {
    await rm(folder, { recursive: true, force: true, maxRetries: 5 });
  }
}
