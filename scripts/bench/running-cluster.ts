/** For `--server`: checks a user's cluster, gives a load its own app, topic or namespace there, and removes it. */

import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { ErrorCode, isTaskdError, mayRepeat } from '../../src/base/errors.js';
import { silentLogger } from '../../src/base/logger.js';
import { retentionMsMin } from '../../src/base/topic-config.js';
import { TaskdClient, type TopicOptions } from '../../src/client/client.js';
import { brokerService, nameServerService, schedulerService } from '../../src/discovery/instance.js';
import { parseServers } from '../../src/discovery/name-servers.js';
import { formatAddress } from '../../src/runtime/net.js';
import { failBenchmark, interruptible } from './interruption.js';

const services = { nameserver: nameServerService, broker: brokerService, scheduler: schedulerService };
type Role = keyof typeof services;
type Load<T> = (name: string) => Promise<T>;

/** A server that is busy or was just started has this long to answer and to register. */
const roleWaitMs = 5_000;
const callMsMax = 15_000;
/** A broker deletes expired records every 10 s. */
const expiryMsMax = 25_000;
const checkEveryMs = 2_000;
/** If the benchmark is killed, the records of its topic expire after this time. */
const retentionMs = 24 * 3_600_000;

/** The name servers in `server`, without its token. */
export const addressesOf = (server: string): string[] => parseServers(server).servers.map(formatAddress);

const tell = (text: string): void => void process.stderr.write(`bench: ${text}\n`);

function unlessAbsent(error: unknown): void {
  if (!isTaskdError(error, ErrorCode.NOT_FOUND)) throw error;
}

/** If the token may not remove an app, the load uses `lastingApp` and leaves it. Without that, it is refused. */
export function withOwnApp<T>(server: string, load: Load<T>, lastingApp?: string): Promise<T> {
  return withCluster(server, 'scheduler', async ({ apps }, app) => {
    try {
      // The app doesn't exist yet. This only checks that the token will be allowed to remove it.
      await interruptible(apps.remove(app).catch(unlessAbsent));
    } catch (error) {
      const rights = "--manage 'bench-*' --work 'bench-*'";
      if (lastingApp === undefined || !isTaskdError(error, ErrorCode.FORBIDDEN)) return naming(rights)(error);
      tell(`warning: the runs stay in the app ${lastingApp}. To leave nothing, use a token with ${rights}`);
      return interruptible(load(lastingApp));
    }
    tell(`using the app ${app}`);
    try {
      return await whileAnswering(load(app), () => apps.stats(app).catch(unlessAbsent));
    } finally {
      // Two steps, because an erasure can take long, or fail while a broker is down.
      if (await removed(`the app ${app}`, apps.remove(app, { force: true }), `apps rm ${app} --erase --yes`)) {
        await apps.remove(app, { erase: true, force: true, withUndoIncomplete: true }).catch((error: Error) => {
          tell(`the runs of ${app} stay in the history until they expire: ${error.message}`);
        });
      }
    }
  });
}

export function withOwnTopic<T>(server: string, options: TopicOptions, load: Load<T>): Promise<T> {
  return withCluster(server, 'broker', async ({ topics }, topic) => {
    const remove = (): Promise<boolean> => removed(`the topic ${topic}`, topics.remove(topic), `topics rm ${topic}`);
    await topics.create(topic, { retentionMs, ...options }).catch(async (error: unknown) => {
      if (isTaskdError(error, ErrorCode.OUTCOME_UNKNOWN)) await remove();
      naming('--admin')(error);
    });
    tell(`using the topic ${topic}`);
    try {
      return await whileAnswering(load(topic), () => topics.describe(topic));
    } finally {
      // If this fails, the broker empties its trash within a day.
      await expire(topics, topic).catch(() => {});
      await remove();
    }
  });
}

/** Frees a topic's disk space. A removal alone would keep its files for a day, in case it was a mistake. */
async function expire(topics: TaskdClient['topics'], topic: string): Promise<void> {
  // To delete its last segment, a partition begins a new one with an empty record.
  const isEmpty = async (): Promise<boolean> =>
    (await topics.describe(topic)).states.every(({ logStart, logEnd }) => logEnd - logStart <= 1);
  await topics.alter(topic, { retentionMs: retentionMsMin });
  tell(`waiting until the records of ${topic} have expired`);
  for (const endMs = performance.now() + expiryMsMax; performance.now() < endMs && !(await isEmpty());)
    await sleep(200);
}

/** The load deregisters its instances itself, because they belong to its connections. */
export function withOwnNamespace<T>(server: string, load: Load<T>): Promise<T> {
  return withCluster(server, 'nameserver', (client, namespace) => {
    tell(`using the namespace ${namespace}`);
    return whileAnswering(load(namespace), () => client.nodes());
  });
}

async function withCluster<T>(
  server: string,
  role: Role,
  work: (client: TaskdClient, name: string) => Promise<T>,
): Promise<T> {
  const name = `bench-${randomBytes(6).toString('hex')}`;
  const client = new TaskdClient({
    servers: server,
    clientId: name,
    logger: silentLogger,
    deliveryTimeoutMs: callMsMax,
  });
  try {
    await interruptible(awaitRole(client, role)).catch((error: Error) => {
      const remedy = mayRepeat(error) ? '\nStart taskd there, or give --server the address of a name server.' : '';
      throw new Error(`can't use the cluster at ${addressesOf(server).join()}: ${error.message}${remedy}`);
    });
    return await work(client, name);
  } finally {
    await client.close();
  }
}

async function awaitRole(client: TaskdClient, role: Role): Promise<void> {
  for (const endMs = performance.now() + roleWaitMs; ; await sleep(200)) {
    const isLastTry = performance.now() > endMs;
    const nodes = await client.nodes().catch((error: unknown) => {
      if (isLastTry || !mayRepeat(error)) throw error;
      return [];
    });
    const has = (each: Role): boolean => nodes.some(({ service }) => service === services[each]);
    if (has(role)) return;
    if (!isLastTry) continue;
    const missing = role === 'scheduler' && !has('broker') ? ['broker', role] : [role];
    throw new Error(`it has no ${missing.join(' and no ')}: start taskd --role=${missing.join()}`);
  }
}

/** Rethrows an error. A refusal names only this run's random name, so this adds the rights that every run needs. */
function naming(rights: string): (error: unknown) => never {
  return (error) => {
    if (!isTaskdError(error, ErrorCode.FORBIDDEN)) throw error;
    throw new Error(`${error.message}\nTo issue a token for this load: taskctl tokens add bench ${rights}`);
  };
}

/** Workers and consumers wait for a lost cluster without a limit. So this fails the load if `check` keeps failing. */
async function whileAnswering<T>(load: Promise<T>, check: () => Promise<unknown>): Promise<T> {
  let isOver = false;
  const keepChecking = async (): Promise<void> => {
    for (let answeredMs = performance.now(); !isOver; await sleep(checkEveryMs)) {
      try {
        await check();
        answeredMs = performance.now();
      } catch (error) {
        if (performance.now() - answeredMs > callMsMax) throw error;
      }
    }
  };
  keepChecking().catch((error: Error) => {
    if (!isOver) failBenchmark(new Error(`the cluster failed during the load: ${error.message}`));
  });
  try {
    return await load;
  } finally {
    isOver = true;
  }
}

/** True if something was removed. A failure only sets the exit code, so that it hides no figures and no earlier error. */
async function removed(what: string, removal: Promise<void>, command: string): Promise<boolean> {
  try {
    await removal;
    return true;
  } catch (error) {
    if (isTaskdError(error, ErrorCode.NOT_FOUND)) return false;
    tell(`${what} was not removed: ${(error as Error).message}\nTo remove it: taskctl ${command}`);
    process.exitCode ??= 1;
    return false;
  }
}
