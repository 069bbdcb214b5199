import { Mutex } from '../../base/mutex.js';
import type { Files } from '../../runtime/files.js';
import { readFile, replaceFile } from '../../runtime/whole-file.js';
import { healthAlarmName } from '../../storage/log/data-folder.js';

const bytesMax = 64 * 1024;

/**
 * Keeps the keys of the announced problems in a file, one in each line. Many remedies include a restart, and the
 * receivers must still hear that the trouble is over. Failures are ignored: they cost or repeat one message at most.
 */
export class AlarmMemory {
  readonly #files: Files;
  readonly #path: string;
  readonly #writing = new Mutex();

  constructor(files: Files, dataFolder: string) {
    this.#files = files;
    this.#path = `${dataFolder}/${healthAlarmName}`;
  }

  async load(): Promise<string[]> {
    const bytes = await readFile(this.#files, this.#path, bytesMax).catch(() => undefined);
    return new TextDecoder().decode(bytes).split('\n').filter(Boolean);
  }

  store(keys: readonly string[]): void {
    const bytes = new TextEncoder().encode(keys.join('\n'));
    void this.#writing.run(() =>
      keys.length > 0 ? replaceFile(this.#files, this.#path, bytes) : this.#files.remove(this.#path),
    );
  }

  /** Resolves when no write is in progress. */
  idle(): Promise<void> {
    return this.#writing.idle();
  }
}
