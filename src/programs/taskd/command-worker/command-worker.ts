/** Starts and stops `taskd --role=worker`, a worker with the built-in processors `exec` and `http`. */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { hostname } from 'node:os';
import { AdminServer, type Health } from '../../../admin/admin-server.js';
import { MetricSet } from '../../../base/counters.js';
import type { Logger } from '../../../base/logger.js';
import { parseServers } from '../../../discovery/name-servers.js';
import { AllowedCommands } from '../../../processors/exec/allowed-commands.js';
import { ExecProcessor } from '../../../processors/exec/exec-processor.js';
import { usersOf } from '../../../processors/exec/users.js';
import { AllowedHosts } from '../../../processors/http/allowed-hosts.js';
import { Callbacks, callbackKey } from '../../../processors/http/callbacks.js';
import { httpProcessor } from '../../../processors/http/http-processor.js';
import { formatAddress } from '../../../runtime/net.js';
import { nodeRuntime } from '../../../runtime/node/node-runtime.js';
import { Proxies } from '../../../runtime/node/proxies.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { InputError } from '../../../text/input-error.js';
import { detached } from '../../../worker/attempts/report.js';
import { DetachedReports } from '../../../worker/detached-reports.js';
import { type AttemptInfo, Worker } from '../../../worker/worker.js';
import { exitCodeAfter, listening } from '../failures.js';
import { endByHangup, onHangup } from '../hangup.js';
import { openLog } from '../logs.js';
import { parseWorkerFlags, type WorkerFlags } from './worker-flags.js';

/** The only environment variables that commands inherit from the worker. Any others may contain secrets. */
const inherited = ['PATH', 'LANG', 'LC_ALL', 'TZ'];

/** Runs the worker until it is stopped, and returns its exit code. */
export function commandWorker(argv: readonly string[]): Promise<number> {
  return exitCodeAfter('worker', () => work(parseWorkerFlags(argv)));
}

async function work(flags: WorkerFlags): Promise<void> {
  const { app, slots, workerId = hostname(), callbackListen, adminPort } = flags;
  const logger: Logger = openLog(flags);
  // Hide the command line, which all users can see. It can contain a token or the value of an environment variable.
  process.title = `taskd --role=worker --app ${app}`;
  const runtime = nodeRuntime(logger);
  const exec = execProcessorOf(flags, logger);
  const hosts = flags.allowHost && new AllowedHosts(flags.allowHost);
  if (flags.headers !== undefined) hosts!.readHeaders(flags.headers, process.env);
  const reach = hosts && { hosts, proxies: new Proxies(process.env) };
  /** The open resources, in the order in which they were opened. They are closed in reverse order. */
  const opened: { close(): unknown }[] = [];
  try {
    opened.push(await reserveId(flags, workerId));
    let callbacks: Callbacks | undefined;
    if (callbackListen !== undefined) {
      const baseUrl = flags.callbackUrl ?? `http://${formatAddress(callbackListen)}`;
      const settings = { app, key: callbackKey(flags.callbackKey!), baseUrl };
      const reports = new DetachedReports(runtime, parseServers(flags.server), app, workerId);
      callbacks = new Callbacks(settings, reports, logger);
      opened.push(reports, callbacks);
      await listening('--callback-listen', callbacks.listen(callbackListen));
    }
    if (exec !== undefined) opened.push(exec);
    const processors = { ...(exec && { exec }), ...(reach && { http: httpProcessor(reach, callbacks) }) };
    const worker = new Worker({
      // Disable prefetch. A run then waits at the scheduler, where any free worker can take it, and not in this worker.
      ...{ app, workerId, slots, prefetch: 0, processors, runtime },
      ...(flags.server === undefined ? {} : { servers: flags.server }),
      ...(flags.tags === undefined ? {} : { tags: flags.tags }),
      ...(flags.zone === undefined ? {} : { zone: flags.zone }),
      ...(flags.offline === undefined ? {} : { offlineMs: flags.offline }),
    });
    opened.push({ close: () => worker.stop() });
    let status: Health['status'] = 'starting';
    const metrics = reportRuns(worker, logger);
    if (adminPort !== 0) {
      const admin = new AdminServer(metrics, () => {
        const shown = status === 'ready' && !worker.isConnected ? 'starting' : status;
        return { status: shown, roles: { worker: shown } };
      });
      opened.push(admin);
      await listening('--admin-port', admin.listen({ host: '127.0.0.1', port: adminPort }));
    }
    const stopped = stopOnSignals(worker, exec, runtime, flags.drainTimeout, () => (status = 'draining'));
    await worker.start();
    if (status === 'starting') {
      status = 'ready';
      logger.info({ app, worker: workerId, processors: Object.keys(processors) }, 'taskd is ready');
    }
    await stopped;
  } finally {
    for (const each of opened.reverse()) await each.close();
  }
}

function execProcessorOf(flags: WorkerFlags, logger: Logger): ExecProcessor | undefined {
  if (flags.allowExec === undefined) return undefined;
  if (process.platform === 'win32') {
    throw new InputError('--allow-exec needs process groups, which Windows lacks: run the worker in WSL');
  }
  const commands = new AllowedCommands(flags.allowExec);
  const users = usersOf(flags.user, flags.allowUser ?? []);
  const { interpreters } = commands;
  if (interpreters.length > 0) {
    const message = '--allow-exec includes interpreters, so any client that may submit runs can execute any code here';
    logger.warn({ programs: interpreters }, message);
  }
  const env = Object.fromEntries([...inherited.map((name) => [name, process.env[name]]), ...(flags.env ?? [])]);
  return new ExecProcessor({ app: flags.app, commands, users, env, allowedEnv: flags.allowEnv ?? [] });
}

/**
 * Refuses a second worker with the same id on this machine, because the two would keep ending each other's sessions.
 * The lock is a Linux abstract socket, which the kernel releases when this process ends.
 */
async function reserveId({ server, app }: WorkerFlags, workerId: string): Promise<{ close(): unknown }> {
  const identity = JSON.stringify([parseServers(server).servers, app, workerId]);
  const holder = createServer((socket) => socket.destroy());
  if (process.platform !== 'linux') return holder;
  try {
    await once(holder.listen(`\0taskd-worker-${createHash('sha256').update(identity).digest('hex')}`), 'listening');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EADDRINUSE') return holder;
    throw new InputError(
      `a worker of ${app} with the id ${workerId} is running here already: stop it, or give this one another --worker-id`,
    );
  }
  return holder;
}

/** Logs the end of each attempt. Returns metrics that count running attempts, and ended attempts by outcome. */
function reportRuns(worker: Worker, logger: Logger): MetricSet {
  const totals = { succeeded: 0, detached: 0, failed: 0, stopped: 0 };
  const ended = (outcome: keyof typeof totals, info: AttemptInfo, reason?: string): void => {
    totals[outcome]++;
    const { id: run, job, processor, attempt, ranMs } = info;
    const fields = { run, job: job || undefined, processor, attempt, ranMs, reason };
    if (outcome === 'failed') logger.warn(fields, 'an attempt has failed');
    else
      logger.info(fields, outcome === 'detached' ? 'an attempt waits for its callback' : `an attempt has ${outcome}`);
  };
  worker.on('completed', (info, result) => ended(result === detached ? 'detached' : 'succeeded', info));
  worker.on('failed', (info, { message }) => ended('failed', info, message));
  worker.on('stopped', (info, cause) => ended('stopped', info, cause));
  const metrics = new MetricSet();
  metrics.gauge('worker_running', 'Attempts in progress', () => worker.running);
  for (const outcome of Object.keys(totals) as (keyof typeof totals)[]) {
    metrics.counter(
      'worker_attempts_total',
      'Attempts that have ended or were detached, by outcome',
      () => totals[outcome],
      { outcome },
    );
  }
  return metrics;
}

/**
 * Resolves when the worker has stopped. After the first SIGTERM or SIGINT, the worker takes no new runs and waits for
 * its running attempts. A second signal, or the end of `timeoutMs`, aborts those attempts and hands their runs back.
 */
function stopOnSignals(
  worker: Worker,
  exec: ExecProcessor | undefined,
  { clock, logger }: Runtime,
  timeoutMs: number | undefined,
  draining: () => void,
): Promise<void> {
  let isDraining = false;
  return new Promise((resolve) => {
    const stop = (): void => {
      // End the commands before abandoning their runs, so that no command overlaps with its run's next attempt.
      if (isDraining) void Promise.resolve(exec?.close()).then(() => setImmediate(() => resolve(worker.stop())));
      else {
        isDraining = true;
        draining();
        logger.info({ running: worker.running }, 'waiting for the running attempts; a second signal ends them');
        const timer = timeoutMs === undefined ? undefined : clock.timer(timeoutMs, stop);
        void worker.drain().then(() => {
          timer?.cancel();
          resolve();
        });
      }
    };
    process.on('SIGTERM', stop).on('SIGINT', stop);
    onHangup({
      closed: () => {
        process.once('beforeExit', endByHangup);
        if (!isDraining) stop();
      },
      received: () => logger.info({}, 'SIGHUP has no effect: restart the worker to change its settings'),
    });
  });
}
