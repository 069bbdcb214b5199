import type { AdminServer, Health } from '../../admin/admin-server.js';
import type { HttpApi } from '../../admin/http/api.js';
import { lateCode } from '../../admin/late-code.js';
import { MetricSet } from '../../base/counters.js';
import { ErrorCode, isTaskdError, TaskdError } from '../../base/errors.js';
import { thrownMessage } from '../../base/thrown.js';
import type { Failure, FromThread, Question, ThreadSettings, ToThread } from '../../embedded/thread-messages.js';
import { FileError } from '../../runtime/files.js';
import { formatAddress, NetError } from '../../runtime/net.js';
import { NodeMemory } from '../../runtime/node/node-memory.js';
import { type NodeRuntime, nodeRuntime } from '../../runtime/node/node-runtime.js';
import { type LogEntry, StderrLogger } from '../../runtime/node/stderr-logger.js';
import { SkippingClock } from '../../runtime/skipping-clock.js';
import { within } from '../../runtime/waiting.js';
import { logClockJumps } from '../../server/clock-jumps.js';
import { roleNames } from '../../server/role-names.js';
import { Server, type ServerConfig } from '../../server/server.js';
import { serverDefaults, stopMsMax } from '../../server/server-defaults.js';
import { TimeSkipper } from '../../server/time-skipper.js';

const loadApi = lateCode('the HTTP API', () => import('../../admin/http/cluster-api.js'));
const host = '127.0.0.1';

/** The thread around a `Server` inside an application: its log, its admin port, and its end. */
export class ThreadServer {
  readonly #settings: ThreadSettings;
  readonly #send: (message: FromThread) => void;
  readonly #exit: () => void;
  readonly #runtime: NodeRuntime;
  readonly #metrics = new MetricSet();
  readonly #server: Server;
  #skipper: TimeSkipper | undefined;
  #admin: AdminServer | undefined;
  #api: Promise<HttpApi> | undefined;
  /** Resolves when all questions so far have their answers. */
  #answered: Promise<void> = Promise.resolve();
  #lastError = '';
  #isEnding = false;

  constructor(settings: ThreadSettings, send: (message: FromThread) => void, exit: () => void) {
    this.#settings = settings;
    this.#send = send;
    this.#exit = exit;
    const config = configOf(settings);
    const { totalBytes } = new NodeMemory(config.memoryBytesMax).limits();
    const runtime = nodeRuntime(new StderrLogger((line, entry) => this.#log(line, entry)), totalBytes);
    this.#runtime = settings.isForTests ? { ...runtime, clock: new SkippingClock(runtime.clock) } : runtime;
    logClockJumps(runtime);
    this.#server = new Server(this.#runtime, config, {
      metrics: this.#metrics,
      environment: {},
      invite() {},
      halt: () => this.#halted(),
    });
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
    const { adminPort } = this.#settings;
    const { clock, logger } = this.#runtime;
    if (adminPort !== undefined) await this.#openAdmin(adminPort);
    const roles = await this.#server.start();
    if (clock instanceof SkippingClock) this.#skipper = new TimeSkipper(clock, logger, roles.shardSet()!);
    return formatAddress(roles.address);
  }

  async #openAdmin(port: number): Promise<void> {
    const { AdminServer } = await import('../../admin/admin-server.js');
    this.#admin = new AdminServer(
      this.#metrics,
      () => this.#health(),
      () => undefined,
      () => this.#openApi(),
      { logger: this.#runtime.logger },
    );
    await this.#admin.listen({ host, port }).catch((cause: unknown) => {
      throw portError('adminPort', port, cause);
    });
  }

  #openApi(): Promise<HttpApi> | undefined {
    const { roles } = this.#server;
    if (roles === undefined) return undefined;
    this.#api ??= loadApi(this.#runtime.logger).then(({ clusterApi }) =>
      clusterApi(nodeRuntime(this.#runtime.logger, this.#runtime.memoryLimitBytes), roles.nameServers, undefined),
    );
    return this.#api;
  }

  #health(): Health {
    const roles = this.#server.roles?.states();
    const isReady = roles !== undefined && Object.values(roles).every((state) => state === 'ready');
    return { status: this.#isEnding ? 'draining' : isReady ? 'ready' : 'starting', roles: roles ?? {} };
  }

  #log(line: string, { level, fields, text }: LogEntry): void {
    // There is no other scheduler, so the only one keeps serving. These warnings would follow each restart by `node --watch`.
    if ('movesShards' in fields) return;
    if (level === 'error') this.#lastError = text;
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
    const { clock } = this.#runtime;
    const stop = async (): Promise<void> => {
      await (await this.#api?.catch(() => undefined))?.close();
      await this.#server.stop();
      this.#admin?.close();
    };
    const stopped = stop().catch((error: unknown) => this.#send({ kind: 'failed', failure: this.#explain(error) }));
    await within(clock, clock.monotonicMs() + stopMsMax, stopped);
    this.#exit();
  }

  #explain(error: unknown): Failure {
    if (error instanceof NetError) return this.#explain(portError('port', this.#settings.port, error.cause ?? error));
    if (isTaskdError(error)) return { code: error.code, message: error.message };
    if (error instanceof FileError) {
      const remedy = error.code === 'ENOSPC' ? 'free some space' : 'repair it';
      const message = `${error.path} cannot be used (${error.code}): ${remedy}, or choose another data folder`;
      return { code: ErrorCode.STORAGE_FAILED, message };
    }
    return { code: ErrorCode.INTERNAL, message: `the taskd server has failed: ${thrownMessage(error)}` };
  }
}

function configOf({ dataFolder, port, release, isForTests }: ThreadSettings): ServerConfig {
  const { shards, reserveBytesMax, scrubBytesPerSecond } = serverDefaults;
  return {
    roles: roleNames,
    listen: { host, port },
    needsTokens: false,
    dataFolder,
    hasFolder: true,
    release,
    nameServers: [],
    // With the same id on every port, a restarted server takes its shards back at once.
    nodeId: 'embedded',
    shards,
    autoCreateTopics: true,
    // Zero-copy would load a native library into the application, which hooks into its exit.
    zeroCopy: 'off',
    space: isForTests ? { reserveBytesMax: 0, minFreeBytes: 0 } : { reserveBytesMax },
    scrubBytesPerSecond,
  };
}

function portError(option: string, port: number, cause: unknown): TaskdError {
  const { code } = cause as { code?: string };
  return code === 'EADDRINUSE'
    ? new TaskdError(ErrorCode.CONFLICT, `${option} ${port} is in use: stop its process, or choose another port`)
    : new TaskdError(ErrorCode.INVALID, `${option} ${port} cannot be used (${code}): choose another port`);
}
