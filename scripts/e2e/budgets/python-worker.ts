import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { root } from '../../support/programs.js';

/** Runs paying-worker.py. */
export class PythonWorker {
  readonly #interpreter: string;
  readonly #argv: readonly string[];
  #process: ChildProcess | undefined;

  constructor(interpreter: string, http: string, notesFile: string) {
    this.#interpreter = interpreter;
    this.#argv = ['-B', join(root, 'scripts', 'e2e', 'budgets', 'paying-worker.py'), http, notesFile];
  }

  /** Starts the worker, after killing the one before. Doesn't wait until it is connected. */
  async restart(): Promise<void> {
    await this.kill();
    this.#process = spawn(this.#interpreter, this.#argv, { stdio: ['ignore', 'inherit', 'inherit'] });
    await once(this.#process, 'spawn');
  }

  async kill(): Promise<void> {
    if (this.#process?.kill('SIGKILL')) await once(this.#process, 'exit');
  }
}
