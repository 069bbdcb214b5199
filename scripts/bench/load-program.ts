import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Program } from '../support/programs.js';

/** Runs a load process until it ends, and parses the JSON line that it prints. */
export async function figuresOf<T>(name: string, script: string, argv: readonly (string | number)[]): Promise<T> {
  const program = new Program(name, script, argv.map(String));
  const figures = await program.waitFor('it printed its figures', (line) =>
    line.startsWith('{"runsPerSec"') ? (JSON.parse(line) as T) : undefined,
  );
  // The load process shuts down gracefully, which needs a running server.
  await program.exited;
  return figures;
}

/** Calls `work` with a new folder, and deletes the folder afterwards. */
export async function inFolder<T>(work: (folder: string) => Promise<T>): Promise<T> {
  const folder = await mkdtemp(join(tmpdir(), 'taskd-bench-'));
  try {
    return await work(folder);
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}
