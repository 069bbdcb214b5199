import { ErrorCode, isTaskdError, TaskdError } from '../../base/errors.js';
import { thrownMessage } from '../../base/thrown.js';
import type { Failure, FromThread, Question, ThreadSettings, ToThread } from '../../embedded/thread-messages.js';
import { FileError } from '../../runtime/files.js';
import { formatAddress, NetError } from '../../runtime/net.js';
import { NodeClock } from '../../runtime/node/node-clock.js';
import { NodeMemory } from '../../runtime/node/node-memory.js';
import { nodeRuntime } from '../../runtime/node/node-runtime.js';
import { type LogEntry, StderrLogger } from '../../runtime/node/stderr-logger.js';
import { SkippingClock } from '../../runtime/skipping-clock.js';
import { within } from '../../runtime/waiting.js';
import { logClockJumps } from '../../server/clock-jumps.js';
import { PluginError } from '../../server/plugins.js';
import { TimeSkipper } from '../../server/time-skipper.js';
import { ConfigError, type HostConfig, readConfig } from '../hosting/config.js';
import { AdminPortError, HostedServer, SettingsFileError, stopMsMax } from '../hosting/hosted-server.js';

/** The thread around a `HostedServer` inside an application: its log and its end. */
export class ThreadServer {
  readonly #settings: ThreadSettings;
  readonly #send: (message: FromThread) => void;
  readonly #exit: () => void;
  #server: HostedServer | undefined;
  #skipper: TimeSkipper | undefined;
  /** Resolves when all questions so far have their answers. */
  #answered: Promise<void> = Promise.resolve();
  #lastError = '';
  #isEnding = false;

  constructor(settings: ThreadSettings, send: (message: FromThread) => void, exit: () => void) {
    this.#settings = settings;
    this.#send = send;
    this.#exit = exit;
  }

  received(message: ToThread): void {
    if (message.kind === 'close') void this.#end();
    else this.#answered = this.#answered.then(() => this.#answer(message));
  }

  async #answer(question: Question): Promise<void> {
    try {
      if (question.kind === 'advance') await this.#skipper!.advance(question.ms);
      const value = question.kind === 'start' ? await this.#start() : '';
      if (!this.#isEnding) this.#send({ kind: 'answer', value });
    } catch (error) {
      if (question.kind === 'start') await this.#end(this.#explain(error));
      else if (!this.#isEnding) this.#send({ kind: 'refusal', failure: this.#explain(error) });
    }
  }

  async #start(): Promise<string> {
    const config = configOf(this.#settings);
    const { totalBytes } = new NodeMemory(config.memoryBytesMax).limits();
    const logger = new StderrLogger((line, entry) => this.#log(line, entry, config));
    const runtime = nodeRuntime(logger, totalBytes);
    const clock = this.#settings.isForTests ? new SkippingClock(runtime.clock) : runtime.clock;
    logClockJumps(runtime);
    this.#server = new HostedServer({ ...runtime, clock }, config, { invite() {}, halt: () => this.#halted() });
    const roles = await this.#server.start();
    if (clock instanceof SkippingClock) this.#skipper = new TimeSkipper(clock, logger, roles.shardSet()!);
    return formatAddress(roles.address);
  }

  #log(line: string, { level, fields, text }: LogEntry, { logLevel }: HostConfig): void {
    // There is no other scheduler, so the only one keeps serving. These warnings would follow each restart by `node --watch`.
    if ('movesShards' in fields) return;
    if (level === 'error') this.#lastError = text;
    if (logLevel === 'silent' || (logLevel === 'error' && level !== 'error')) return;
    this.#send({ kind: 'log', line });
  }

  /** The code that halts has just logged why. */
  #halted(): void {
    const message = `the taskd server has stopped, and takes no calls until it is started again: ${this.#lastError}`;
    void this.#end({ code: ErrorCode.STORAGE_FAILED, message });
  }

  async #end(failure?: Failure): Promise<void> {
    if (failure !== undefined) this.#send({ kind: 'failed', failure });
    if (this.#isEnding) return;
    this.#isEnding = true;
    const clock = new NodeClock();
    const stopped = Promise.resolve(this.#server?.stop()).catch((error: unknown) =>
      this.#send({ kind: 'failed', failure: this.#explain(error) }),
    );
    await within(clock, clock.monotonicMs() + stopMsMax, stopped);
    this.#exit();
  }

  #explain(error: unknown): Failure {
    if (error instanceof NetError) return this.#explain(portError('port', this.#settings.port, error.cause ?? error));
    if (error instanceof AdminPortError)
      return this.#explain(portError('adminPort', this.#settings.adminPort!, error.cause));
    if (error instanceof ConfigError || error instanceof SettingsFileError || error instanceof PluginError) {
      return { code: ErrorCode.INVALID, message: error.message };
    }
    if (isTaskdError(error)) return { code: error.code, message: error.message };
    if (error instanceof FileError) {
      const remedy = error.code === 'ENOSPC' ? 'free some space' : 'repair it';
      const message = `${error.path} cannot be used (${error.code}): ${remedy}, or choose another data folder`;
      return { code: ErrorCode.STORAGE_FAILED, message };
    }
    return { code: ErrorCode.INTERNAL, message: `the taskd server has failed: ${thrownMessage(error)}` };
  }
}

/** The variables TASKD_… are for `taskd`, so they are not read. */
function configOf({
  dataFolder,
  port,
  adminPort = 0,
  flags,
  workingDirectory,
  isForTests,
}: ThreadSettings): HostConfig {
  const fixed = {
    port: String(port),
    adminPort: String(adminPort),
    // With the same id on every port, a restarted server takes its shards back at once.
    nodeId: 'embedded',
    // Zero-copy would load a native library into the application, which hooks into its exit.
    zeroCopy: 'off',
  };
  const config = { ...readConfig('standalone', { ...flags, ...fixed }, {}, workingDirectory), dataFolder };
  return isForTests ? { ...config, space: { reserveBytesMax: 0, minFreeBytes: 0 } } : config;
}

function portError(option: string, port: number, cause: unknown): TaskdError {
  const { code } = cause as { code?: string };
  return code === 'EADDRINUSE'
    ? new TaskdError(ErrorCode.CONFLICT, `${option} ${port} is in use: stop its process, or choose another port`)
    : new TaskdError(ErrorCode.INVALID, `${option} ${port} cannot be used (${code}): choose another port`);
}
