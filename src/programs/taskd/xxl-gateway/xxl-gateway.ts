/** Starts and stops `taskd --role=xxl-gateway`. */
import { AdminServer, type Health } from '../../../admin/admin-server.js';
import { MetricSet } from '../../../base/counters.js';
import type { Logger } from '../../../base/logger.js';
import { parseServers } from '../../../discovery/name-servers.js';
import { ExecutorHosts } from '../../../gateway/executor-hosts.js';
import { Gateway } from '../../../gateway/gateway.js';
import { formatAddress } from '../../../runtime/net.js';
import { LocalUsers } from '../../../runtime/node/accounts/local-users.js';
import { nodeRuntime } from '../../../runtime/node/node-runtime.js';
import { exitCodeAfter, listening } from '../failures.js';
import { endByHangup, onHangup } from '../hangup.js';
import { openLog } from '../logs.js';
import { accessToken, type GatewayFlags, isSecret, parseGatewayFlags } from './gateway-flags.js';

/** Runs the gateway until it is stopped, and returns its exit code. */
export function xxlGateway(argv: readonly string[]): Promise<number> {
  return exitCodeAfter('xxl-gateway', () => serve(parseGatewayFlags(argv)));
}

async function serve(flags: GatewayFlags): Promise<void> {
  const { slots, adminPort } = flags;
  const token = accessToken(process.env, flags.listen);
  const cluster = parseServers(flags.server);
  const logger: Logger = openLog(flags);
  // Hide the command line, which all users can see. It can contain a connection string.
  process.title = `taskd --role=xxl-gateway --listen ${formatAddress(flags.listen)}`;
  if (isSecret(token) && flags.localUsers !== undefined) {
    logger.warn({}, '--local-users is ignored, because TASKD_XXL_TOKEN decides who may connect: leave it out');
  }
  const localUsers = isSecret(token) ? 'all' : (flags.localUsers ?? []);
  const accounts = await LocalUsers.open(localUsers, flags.listen.host, true, logger);
  const gateway = new Gateway(nodeRuntime(logger), {
    cluster,
    accounts,
    token,
    slots,
    goExecutors: flags.goExecutor ?? [],
    hosts: new ExecutorHosts(flags.allowHost),
  });
  const health = (): Health => {
    const status = gateway.isConnected ? 'ready' : 'starting';
    return { status, roles: { 'xxl-gateway': status } };
  };
  const admin = new AdminServer(metricsOf(gateway), health, undefined, undefined, { accounts });
  try {
    const listen = formatAddress(await listening('--listen', gateway.listen(flags.listen)));
    if (adminPort !== 0) await listening('--admin-port', admin.listen({ host: '127.0.0.1', port: adminPort }));
    const stopped = untilSignal(logger);
    await Promise.race([stopped, gateway.start().then(() => logger.info({ listen }, 'taskd is ready'))]);
    await stopped;
    logger.info({}, 'stopping; the executors keep working, and the next gateway adopts their attempts');
  } finally {
    await Promise.all([gateway.close(), admin.close()]);
  }
}

function metricsOf(gateway: Gateway): MetricSet {
  const metrics = new MetricSet();
  metrics.gauge('gateway_executors', 'Executors that this gateway knows', () => gateway.executors.length);
  metrics.gauge('gateway_running', 'Attempts that this gateway watches', () =>
    gateway.executors.reduce((sum, { runningCount }) => sum + runningCount, 0),
  );
  return metrics;
}

function untilSignal(logger: Logger): Promise<void> {
  return new Promise((resolve) => {
    process.once('SIGTERM', resolve).once('SIGINT', resolve);
    onHangup({
      closed: () => {
        process.once('beforeExit', endByHangup);
        resolve();
      },
      received: () => logger.info({}, 'SIGHUP has no effect: restart the gateway to change its settings'),
    });
  });
}
