import { invalid } from '../../base/errors.js';
import { type Logger, silentLogger } from '../../base/logger.js';
import { shown } from '../../base/options.js';
import { Follower } from '../../follow/follower.js';
import { absolutePath } from '../../runtime/node/local-files.js';
import { nodeRuntime } from '../../runtime/node/node-runtime.js';
import { withSlashes } from '../../runtime/node/slashes.js';
import { wokenWithin } from '../../runtime/waiting.js';
import { parentOf } from '../../runtime/whole-file.js';
import type { TaskContext } from '../processors/processor.js';

const pollMs = 100;
/** Maximum number of lines to read in one turn of the event loop. */
const turnLines = 1_000;
/**
 * How long to keep reading, at most, after `work` ends. Reading can take that long if the file is being rotated or
 * keeps growing.
 */
const endMs = 2_000;

/**
 * Calls `work`. While it runs, copies new lines from the file at `path` into the run's log. The file need not exist
 * yet, and may be rotated. Returns the result of `work` once the last lines are copied. If `work` overwrites
 * the file, delete it first: text that is equal to that of the last run can be missed.
 *
 * ```js
 * await followLog(context, '/var/log/backup.log', () => promisify(execFile)('backup', ['--all']));
 * ```
 */
export async function followLog<T>(
  context: Pick<TaskContext, 'log'>,
  path: string,
  work: () => T,
): Promise<Awaited<T>> {
  if (typeof path !== 'string' || path === '' || typeof work !== 'function') {
    throw invalid(`followLog got ${shown(path)} and ${shown(work)}: give a path and a function`);
  }
  const file = withSlashes(absolutePath(path));
  const { clock } = nodeRuntime(silentLogger);
  const logger: Logger = Object.create(silentLogger, {
    warn: { value: (_fields: unknown, message: string) => context.log(`${file}: ${message}`) },
  });
  const follower = new Follower(clock, logger, {
    selection: { folders: () => [parentOf(file)], matches: (each) => each === file },
    beginning: { sinceMs: clock.wallMs(), skipsOld: true },
  });
  /** Copies new lines into the run's log. `isLast` means that `work` has ended. Returns true if more might follow. */
  const read = async (isLast: boolean): Promise<boolean> => {
    let count = 0;
    const sink = {
      isFull: false,
      line(_name: string, value: Uint8Array): void {
        context.log(Buffer.from(value).toString());
        sink.isFull = ++count >= turnLines;
      },
    };
    if (isLast || follower.isScanDue) await follower.scan();
    for (const { bytes, why } of follower.sources.losses.splice(0))
      context.log(`${file}: ${bytes} bytes are lost: ${why}`);
    await follower.read(sink, isLast);
    return sink.isFull || (isLast && follower.sources.all().some(({ isSought }) => isSought));
  };
  await follower.scan();
  let untilMs: number | undefined;
  let wake = (): void => {};
  const following = (async (): Promise<void> => {
    for (;;) {
      const endsMs = untilMs;
      const hasMore = await read(endsMs !== undefined);
      if (endsMs !== undefined && (!hasMore || clock.monotonicMs() > endsMs)) return;
      await wokenWithin(clock, hasMore || untilMs !== undefined ? 1 : pollMs, (resolve) => void (wake = resolve));
    }
  })().catch((error: unknown) => context.log(`${file} can't be followed: ${error}`));
  try {
    return await work();
  } finally {
    untilMs = clock.monotonicMs() + endMs;
    wake();
    await following;
    follower.close();
  }
}
