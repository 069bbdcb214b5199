/** `Worker.run`: connects a worker to the signals of its process, and to a readiness probe. */
import { ErrorCode, invalid, TaskdError } from '../base/errors.js';
import type { Logger } from '../base/logger.js';
import { checkInteger } from '../base/option-values.js';
import { checkOptions, type OptionNames, shown } from '../base/options.js';
import { type Duration, inMs } from '../base/time-options.js';
import { serveReadiness } from '../runtime/node/readiness-server.js';
import { onStopSignals } from '../runtime/node/stop-signals.js';
import type { WorkerDriver } from './worker-driver.js';

/** The options of `worker.run`: how it ends, and where it answers readiness probes. */
export interface WorkerRunOptions {
  /**
   * This long after the first signal, the attempts that still run are aborted and handed back. Choose at least 3 s less
   * than the time after which the process is killed. Default: 25,000, which fits the 30 s of Kubernetes.
   */
  readonly drainTimeoutMs?: Duration | undefined;
  /** On this port, `GET /readyz` answers 200 while `isConnected` is true, and otherwise 503. Default: no port. */
  readonly readinessPort?: number | undefined;
  /** The address on which `readinessPort` is opened. Default: all addresses, because probes come from outside. */
  readonly readinessHost?: string | undefined;
}

const names: OptionNames<WorkerRunOptions> = { drainTimeoutMs: true, readinessPort: true, readinessHost: true };

/**
 * The handlers are installed before the first `await`, because process 1 ignores a signal that has no handler. The port
 * is opened before the worker starts, so that no run is taken if that fails.
 * @internal
 */
export async function runUntilStopped(driver: WorkerDriver, logger: Logger, options: WorkerRunOptions): Promise<void> {
  check(options);
  const isIdle = (): boolean => driver.state === 'idle';
  if (!isIdle())
    throw invalid('a worker can be started only once, and run() starts it: remove start(), or create a new worker');
  const { drainTimeoutMs = 25_000 } = inMs(options);
  let signals = 0;
  const removeHandlers = onStopSignals((signal) => {
    const isFirst = ++signals === 1;
    const text = isFirst ? 'the worker is draining; a second signal hands its runs back' : 'handing the runs back';
    logger.info({ signal, running: driver.runningCount }, text);
    // `driver.stopped` has the error too.
    (isFirst ? driver.drain(drainTimeoutMs) : driver.handBack()).catch(() => {});
  });
  let closePort: (() => void) | undefined;
  try {
    if (options.readinessPort !== undefined)
      closePort = await openPort(driver, options.readinessPort, options.readinessHost);
    const started = isIdle() ? driver.start() : Promise.resolve();
    await started.finally(() => driver.stopped());
  } finally {
    closePort?.();
    await removeHandlers();
  }
}

function check(options: WorkerRunOptions): void {
  const {
    drainTimeoutMs,
    readinessPort,
    readinessHost: host,
  } = checkOptions(options, 'worker.run', names, { timeoutMs: 'did you mean drainTimeoutMs?' });
  checkInteger(drainTimeoutMs, 'drainTimeoutMs', 0, Number.MAX_SAFE_INTEGER);
  checkInteger(readinessPort, 'readinessPort', 1, 65_535);
  if (host !== undefined && (typeof host !== 'string' || host === '')) {
    throw invalid(`readinessHost is ${shown(host)}: give an address of this machine, such as 127.0.0.1`);
  }
}

function openPort(driver: WorkerDriver, port: number, host: string | undefined): Promise<() => void> {
  return serveReadiness(port, host, () => driver.isConnected).catch(async ({ message }: Error) => {
    await driver.stop();
    const text = `readinessPort ${port} can't be opened (${message}): give each worker a free port`;
    throw new TaskdError(ErrorCode.NOT_READY, text);
  });
}
