import { AdminServer, type Health } from '../../admin/admin-server.js';
import type { FileOutlet } from '../../admin/alarms/file-outlet.js';
import type { HttpApi } from '../../admin/http/api.js';
import { lateCode } from '../../admin/late-code.js';
import type { ProviderSettings } from '../../admin/sign-in/provider-file.js';
import { MetricSet } from '../../base/counters.js';
import type { Logger } from '../../base/logger.js';
import { thrownMessage } from '../../base/thrown.js';
import { formatAddress, isLoopback } from '../../runtime/net.js';
import { withComputeThread } from '../../runtime/node/node-compute-thread.js';
import { NodeMemory } from '../../runtime/node/node-memory.js';
import type { NodeRuntime } from '../../runtime/node/node-runtime.js';
import { nodeRuntime } from '../../runtime/node/node-runtime.js';
import { logClockJumps } from '../../server/clock-jumps.js';
import type { RunningRoles } from '../../server/roles.js';
import { type Invitation, Server } from '../../server/server.js';
import { stopMsMax } from '../../server/server-defaults.js';
import { ExitCode } from '../exit-codes.js';
import type { DaemonConfig } from './config.js';
import { endByHangup, onHangup } from './hangup.js';
import { openLog } from './logs.js';
import { AdminPortError, explainStart, readSettingsFile } from './start-errors.js';

const loadApi = lateCode('the HTTP API', () => import('../../admin/http/cluster-api.js'));

/**
 * The process around a `Server`: its log, its admin port, signals and exit codes.
 *
 * ```
 * starting ──roles are ready──► ready ──signal──► draining ──► exit 0
 *    │ error: one line, exit 8, 9 or 1            │ second signal, or 15 s: exit immediately
 * ```
 */
export class Daemon {
  readonly #config: DaemonConfig;
  readonly #memoryLimitBytes: number;
  readonly #log: Logger;
  readonly #metrics: MetricSet = new MetricSet();
  readonly #admin: AdminServer;
  #status: Health['status'] = 'starting';
  #server: Server | undefined;
  #api: Promise<HttpApi> | undefined;
  #isTerminalClosed = false;
  #alarms: FileOutlet | undefined;
  #provider: ProviderSettings | undefined;

  constructor(config: DaemonConfig) {
    this.#config = config;
    this.#memoryLimitBytes = new NodeMemory(config.memoryBytesMax).limits().totalBytes;
    this.#log = openLog(config);
    this.#admin = new AdminServer(
      this.#metrics,
      () => this.#health(),
      () => this.#server?.protection?.access,
      () => this.#openApi(),
      { identity: () => this.#server?.protection?.identity, publicUrl: config.publicUrl, logger: this.#log },
    );
  }

  async run(): Promise<void> {
    process.on('uncaughtException', (error) => this.#crash(error));
    process.on('unhandledRejection', (error) => this.#crash(error));
    const config = this.#config;
    const runtime = withComputeThread(nodeRuntime(this.#log, this.#memoryLimitBytes), config.memoryBytesMax);
    runtime.process.onStop((signal) => this.#onSignal(signal));
    logClockJumps(runtime);
    onHangup({
      closed: () => {
        this.#isTerminalClosed = true;
        this.#onSignal('SIGHUP');
      },
      received: () => this.#reload(),
    });
    const roles = await this.#start(runtime).catch((error: unknown) => {
      const { line, exitCode } = explainStart(error, config);
      process.stderr.write(`taskd: ${line}\n`);
      this.#log.debug({ error }, 'the start failed');
      process.exit(exitCode);
    });
    this.#status = 'ready';
    this.#log.info(
      {
        listen: formatAddress(roles.address),
        admin: adminUrl(config),
        dataFolder: config.hasFolder ? config.dataFolder : 'none',
        roles: config.roles,
        nodeId: roles.nodeId,
        pid: process.pid,
      },
      'taskd is ready',
    );
  }

  async #start(runtime: NodeRuntime): Promise<RunningRoles> {
    const { adminListen, staticInstancesFile, alarmsFile, signInFile } = this.#config;
    if (adminListen !== undefined) {
      await this.#admin.listen(adminListen).catch((cause: unknown) => {
        throw new AdminPortError(`the admin port can't be ${formatAddress(adminListen)}`, { cause });
      });
    }
    const staticInstances =
      staticInstancesFile === undefined
        ? []
        : await import('./static-instances.js').then(({ readStaticInstances }) =>
            readSettingsFile(() => readStaticInstances(staticInstancesFile)),
          );
    if (staticInstancesFile !== undefined && staticInstances.length === 0) {
      this.#log.warn({ file: staticInstancesFile }, 'the --static-instances file is empty: it lists no instances');
    }
    if (alarmsFile !== undefined) {
      const { FileOutlet } = await import('../../admin/alarms/file-outlet.js');
      const consoleUrl = (): string | undefined => this.#server?.consoleUrl;
      this.#alarms = readSettingsFile(() => new FileOutlet(alarmsFile, process.env, this.#log, consoleUrl));
    }
    if (signInFile !== undefined) {
      const { readProviderFile } = await import('../../admin/sign-in/provider-file.js');
      this.#provider = readSettingsFile(() => readProviderFile(signInFile, process.env));
    }
    const config = { ...this.#config, staticInstances };
    this.#server = new Server(runtime, config, {
      metrics: this.#metrics,
      environment: process.env,
      alarms: this.#alarms,
      invite: printInvitation,
      halt: (cause) => runtime.process.halt(cause),
    });
    return this.#server.start();
  }

  /** Returns the HTTP API, or undefined until the roles have started. Loading it earlier would delay the start. */
  #openApi(): Promise<HttpApi> | undefined {
    const { roles, protection } = this.#server ?? {};
    if (roles === undefined) return undefined;
    this.#api ??= loadApi(this.#log).then(({ clusterApi }) =>
      clusterApi(nodeRuntime(this.#log, this.#memoryLimitBytes), roles.nameServers, protection, {
        provider: this.#provider,
      }),
    );
    return this.#api;
  }

  #reload(): void {
    const { certificateFiles, alarmsFile } = this.#config;
    if (certificateFiles === undefined && alarmsFile === undefined) {
      this.#log.info({}, 'SIGHUP has no effect: there are no --tls-cert, --tls-key or --alarms files to reload');
    }
    if (certificateFiles !== undefined) void this.#server?.protection?.reload();
    this.#alarms?.reload();
  }

  #health(): Health {
    const roles =
      this.#server?.roles?.states() ?? Object.fromEntries(this.#config.roles.map((role) => [role, 'starting']));
    const isReady = this.#status === 'ready' && Object.values(roles).every((state) => state === 'ready');
    return { status: this.#status === 'ready' && !isReady ? 'starting' : this.#status, roles };
  }

  #onSignal(signal: string): void {
    if (this.#status === 'draining') {
      this.#log.warn({ signal }, 'stopped immediately by a second signal');
      this.#exit(signal === 'SIGINT' ? 130 : 143);
    }
    if (this.#status === 'starting') {
      // Exit immediately: no client uses this process yet, and data on disk is always valid.
      this.#log.info({ signal }, 'stopped while starting');
      this.#exit(ExitCode.OK);
    }
    this.#log.info({ signal }, 'taskd is draining');
    this.#status = 'draining';
    void this.#drain();
  }

  async #drain(): Promise<void> {
    setTimeout(() => {
      this.#log.warn({ stopMsMax }, 'the drain took too long; stopping now');
      this.#exit(ExitCode.FAILED);
    }, stopMsMax).unref();
    await (await this.#api?.catch(() => undefined))?.close();
    await this.#server?.stop();
    this.#admin.close();
    this.#log.info({}, 'taskd has stopped');
    this.#exit(ExitCode.OK);
  }

  #exit(code: number): never {
    if (this.#isTerminalClosed) endByHangup();
    process.exit(code);
  }

  #crash(error: unknown): void {
    this.#log.error({ error }, 'taskd failed; this is a bug');
    process.stderr.write(`taskd: failed: ${thrownMessage(error)}\n`);
    process.exit(ExitCode.FAILED);
  }
}

function adminUrl({ adminListen, needsTokens }: DaemonConfig): string {
  if (adminListen === undefined) return 'off';
  return `${needsTokens && !isLoopback(adminListen.host) ? 'https' : 'http'}://${formatAddress(adminListen)}`;
}

function printInvitation({ clients, nodes, http }: Invitation): void {
  const lines = [
    'taskd: clients and workers on other machines connect with this line. Keep it secret.',
    `  export TASKD_SERVER='${clients}'`,
  ];
  if (nodes !== undefined) {
    lines.push(
      'taskd: brokers, schedulers and name servers on other machines join with this line. Keep it secret.',
      `  export TASKD_JOIN='${nodes}'`,
    );
  }
  if (http !== undefined) {
    lines.push(
      'taskd: HTTP clients and workers connect with this line. Keep it secret.',
      `  export TASKD_HTTP='${http}'`,
    );
  }
  process.stdout.write(`${lines.join('\n')}\n`);
}
