import type { Logger } from '../../base/logger.js';
import { thrownMessage } from '../../base/thrown.js';
import { formatAddress, isLoopback } from '../../runtime/net.js';
import { withComputeThread } from '../../runtime/node/node-compute-thread.js';
import { NodeMemory } from '../../runtime/node/node-memory.js';
import type { NodeRuntime } from '../../runtime/node/node-runtime.js';
import { nodeRuntime } from '../../runtime/node/node-runtime.js';
import { logClockJumps } from '../../server/clock-jumps.js';
import type { Invitation } from '../../server/server.js';
import { ExitCode } from '../exit-codes.js';
import type { HostConfig } from '../hosting/config.js';
import { HostedServer, stopMsMax } from '../hosting/hosted-server.js';
import { endByHangup, onHangup } from './hangup.js';
import { openLog } from './logs.js';
import { explainStart } from './start-errors.js';
import { tuneAfterLoading } from './v8-tuning.js';

/**
 * The process around a `HostedServer`: its log, signals and exit codes.
 *
 * ```
 * starting ──roles are ready──► ready ──signal──► draining ──► exit 0
 *    │ error: one line, exit 8, 9 or 1            │ second signal, or 15 s: exit immediately
 * ```
 */
export class Daemon {
  readonly #config: HostConfig;
  readonly #log: Logger;
  readonly #runtime: NodeRuntime;
  readonly #server: HostedServer;
  #isTerminalClosed = false;

  constructor(config: HostConfig) {
    const { totalBytes } = new NodeMemory(config.memoryBytesMax).limits();
    this.#config = config;
    this.#log = openLog(config);
    this.#runtime = withComputeThread(nodeRuntime(this.#log, totalBytes), config.memoryBytesMax);
    // Any other output may end in a log collector.
    const invites = config.invites ?? process.stdout.isTTY === true;
    this.#server = new HostedServer(
      this.#runtime,
      { ...config, invites },
      {
        invite: printInvitation,
        loaded: tuneAfterLoading,
        halt: (cause) => this.#runtime.process.halt(cause),
      },
    );
  }

  async run(): Promise<void> {
    process.on('uncaughtException', (error) => this.#crash(error));
    process.on('unhandledRejection', (error) => this.#crash(error));
    const config = this.#config;
    const runtime = this.#runtime;
    runtime.process.onStop((signal) => this.#onSignal(signal));
    logClockJumps(runtime);
    onHangup({
      closed: () => {
        this.#isTerminalClosed = true;
        this.#onSignal('SIGHUP');
      },
      received: () => this.#reload(),
    });
    const roles = await this.#server.start().catch((error: unknown) => {
      const { line, exitCode } = explainStart(error, config);
      process.stderr.write(`taskd: ${line}\n`);
      this.#log.debug({ error }, 'the start failed');
      process.exit(exitCode);
    });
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

  #reload(): void {
    const { certificateFiles, alarmsFile } = this.#config;
    if (certificateFiles === undefined && alarmsFile === undefined) {
      this.#log.info({}, 'SIGHUP has no effect: there are no --tls-cert, --tls-key or --alarms files to reload');
    }
    this.#server.reload();
  }

  #onSignal(signal: string): void {
    if (this.#server.status === 'draining') {
      this.#log.warn({ signal }, 'stopped immediately by a second signal');
      this.#exit(signal === 'SIGINT' ? 130 : 143);
    }
    if (this.#server.status === 'starting') {
      // Exit immediately: no client uses this process yet, and data on disk is always valid.
      this.#log.info({ signal }, 'stopped while starting');
      this.#exit(ExitCode.OK);
    }
    this.#log.info({ signal }, 'taskd is draining');
    void this.#drain();
  }

  async #drain(): Promise<void> {
    setTimeout(() => {
      this.#log.warn({ stopMsMax }, 'the drain took too long; stopping now');
      this.#exit(ExitCode.FAILED);
    }, stopMsMax).unref();
    await this.#server.stop();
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

function adminUrl({ adminListen, needsTokens }: HostConfig): string {
  if (adminListen === undefined) return 'off';
  return `${needsTokens && !isLoopback(adminListen.host) ? 'https' : 'http'}://${formatAddress(adminListen)}`;
}

function printInvitation({ clients, nodes, http }: Invitation): void {
  // On Windows, the lines are for PowerShell.
  const setVariable = process.platform === 'win32' ? '$env:' : 'export ';
  const lines = [
    'taskd: clients and workers on other machines connect with this line. Keep it secret.',
    `  ${setVariable}TASKD_SERVER='${clients}'`,
  ];
  if (nodes !== undefined) {
    lines.push(
      'taskd: brokers, schedulers and name servers on other machines join with this line. Keep it secret.',
      `  ${setVariable}TASKD_JOIN='${nodes}'`,
    );
  }
  if (http !== undefined) {
    lines.push(
      'taskd: HTTP clients and workers connect with this line. Keep it secret.',
      `  ${setVariable}TASKD_HTTP='${http}'`,
    );
  }
  process.stdout.write(`${lines.join('\n')}\n`);
}
