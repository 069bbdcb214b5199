/**
 * Kills two of three Kafka nodes under steady load. The running server must become not ready. A new server of the same
 * cluster, and one of a new cluster, must say what to do. When the nodes are back, all must recover without a restart.
 */

import { until } from '../../support/until.js';
import { AuditedLoad } from './audited-load.js';
import { type Part, say } from './part.js';
import { Server, startServers } from './servers.js';

/** A remedy follows a colon, and tells the operator to start or check something. */
const remedy = /[:;] (?:start|check) /;

export async function checkMinority(part: Part): Promise<void> {
  const servers = await startServers(part, 1);
  const running = servers[0]!;
  const load = new AuditedLoad(servers);
  await load.start();

  const victims = part.kafka.nodes.slice(1);
  await Promise.all(victims.map((node) => node.stop('SIGKILL')));
  const joining = await Server.create(part, 'new-server');
  joining.join([running, joining]);
  const founding = await Server.create(part, 'new-cluster');
  founding.join([founding], `${part.name}-new`);
  const all = [running, joining, founding];
  const notReadyMs = await until(`${running.name} is not ready`, async () => !(await running.isReady()));
  say(`with 1 of 3 Kafka nodes, ${running.name} was not ready after ${notReadyMs} ms`);
  for (const server of all) {
    await until(`${server.name} says what to do`, () => warnings(server).some((line) => remedy.test(line)));
  }
  for (const server of all) {
    const isReady = await server.isReady().catch(() => false);
    part.check(server.program.isRunning && !isReady, `${server.name} waits, is not ready, and says:`);
    for (const line of warnings(server)) say(`        ${line}`);
  }

  await Promise.all(victims.map((node) => node.start()));
  const [startMs, flowingMs, ...readyMs] = await Promise.all([
    load.nextStart(),
    load.flowing(),
    ...all.map((server) => server.ready()),
  ]);
  const ready = all.map(({ name }, i) => `${name} after ${readyMs[i]} ms`).join(', ');
  say(`the nodes accept connections again; ready: ${ready}`);
  say(`the first run started after ${startMs} ms, and the first new one after ${flowingMs} ms`);
  await part.view.inSync();
  await load.audit(part, true);
}

/** The different warnings and errors among the server's latest lines. */
function warnings({ program }: Server): string[] {
  const lines = program.lastLines
    .filter((line) => line.startsWith('{'))
    .map((line) => JSON.parse(line) as { level: string | number; msg: string; reason?: string })
    .filter(({ level }) => level === 'warn' || level === 'error' || Number(level) >= 40)
    .map(({ msg, reason }) => (reason === undefined ? msg : `${msg} (${reason})`));
  return [...new Set(lines)];
}
