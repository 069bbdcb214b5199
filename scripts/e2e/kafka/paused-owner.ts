/**
 * Under steady load, pauses the owner of a shard together with the Kafka leader of its partition. When the other
 * scheduler has taken over, wakes both. The old owner then finds a leader that agrees with its old view of the log.
 *
 * A real worker would leave the paused owner. So a *probe* keeps a session open, and gives the old owner pings to answer
 * and a run to lease. It must do neither.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { appFields } from '../../../src/link/schedulers.js';
import { dial, type RpcConnection } from '../../../src/net/rpc/connection.js';
import { attach, claim, sessionPing } from '../../../src/net/wire/methods.js';
import { locateApp } from '../../bench/scheduler-failover.js';
import { until } from '../../support/until.js';
import { AuditedLoad, app } from './audited-load.js';
import { addressOf, runtime } from './kafka-view.js';
import { type Part, say } from './part.js';
import { findOwner, type Server, startServers } from './servers.js';

/** The probe's run becomes due this long after its submit, during the pause. */
const dueMs = 2_000;
const pings = 8;
/** Pauses in which the probe loses its session prove nothing. They are repeated, at most this often. */
const repeatsMax = 5;

/** A worker's session that stays with one scheduler. */
class Probe {
  leases = 0;
  /** Why the session has ended. */
  end: string | undefined;
  readonly #connection: RpcConnection;
  readonly #shard: number;

  static async open(owner: Server, workerId: string): Promise<Probe> {
    const { shard, appId, jobsTopicId } = await locateApp(owner.listen, app);
    const connection = await dial(runtime, addressOf(owner), { clientId: workerId, kind: 'worker' });
    const probe = new Probe(connection, shard);
    const profile = { workerId, incarnation: 1, processors: ['probe'], capacity: 8, slots: 8, weight: 8 };
    const abilities = { announces: true, readsArtifacts: true };
    connection.open(attach, { ...appFields({ shard, appId, jobsTopicId }), ...profile, ...abilities }, 128, {
      push: ({ dispatches, notOwner }) => {
        probe.leases += dispatches.length;
        if (notOwner) probe.end ??= 'not the owner';
      },
      end: (error) => {
        probe.end ??= error?.message ?? 'ended';
      },
    });
    await connection.call(claim, { shard, incarnation: 1 });
    return probe;
  }

  constructor(connection: RpcConnection, shard: number) {
    this.#connection = connection;
    this.#shard = shard;
  }

  /** Resolves with true if the scheduler answers with a pong. */
  ping(): Promise<boolean> {
    return this.#connection.call(sessionPing, { shard: this.#shard, sentMonotonicMs: performance.now() }).then(
      () => true,
      () => false,
    );
  }

  close(): void {
    this.#connection.close();
  }
}

export async function checkPausedOwner(part: Part, pauses: number): Promise<void> {
  const servers = await startServers(part, 2);
  const load = new AuditedLoad(servers);
  await load.start();
  let done = 0;
  for (let pause = 1; done < pauses && pause <= pauses + repeatsMax; pause++) {
    await sleep(3_000);
    say(`pause ${pause} of the owner and the leader`);
    if (await pauseOnce(part, servers, load, `probe-${pause}`)) done++;
    await part.view.inSync();
    await Promise.all(servers.map((server) => server.ready()));
    await load.flowing();
  }
  part.check(done === pauses, `the probe kept its session in ${done} pauses`);
  await load.audit(part, false);
}

/** Resolves with false if the probe had lost its session before the owner woke. */
async function pauseOnce(part: Part, servers: readonly Server[], load: AuditedLoad, name: string): Promise<boolean> {
  const { owner, shard } = await findOwner(servers, app);
  const leader = await part.view.leader(`${part.name}.jobs`, shard);
  const probe = await Probe.open(owner, name);
  const { id } = await load.client.runs.submit(app, { processor: 'probe', delayMs: dueMs });
  // The pong also shows that the owner has read the submit.
  if (!(await probe.ping())) throw new Error('the owner did not answer a ping before the pause');

  const pausedMs = Date.now();
  owner.program.process.kill('SIGSTOP');
  leader.signal('SIGSTOP');
  const others = servers.filter((server) => server !== owner);
  const [{ owner: successor }] = await Promise.all([findOwner(others, app), sleep(dueMs)]);
  const takeoverMs = Date.now() - pausedMs;
  const [endBefore, leasesBefore] = [probe.end, probe.leases];
  const answers = Array.from({ length: pings / 2 }, () => probe.ping());
  let hasGivenUp = false;
  owner.program
    .waitFor('it gave up the shard', (line) => {
      hasGivenUp ||= line.includes(`"shard":${shard},`) && line.includes('another scheduler owns the shard now');
      return hasGivenUp || undefined;
    })
    .catch(() => {});
  await sleep(50);
  // The owner wakes first, so that its questions are waiting when the leader wakes.
  owner.program.process.kill('SIGCONT');
  const wokenMs = Date.now();
  await sleep(20);
  leader.signal('SIGCONT');
  for (; answers.length < pings; await sleep(20)) answers.push(probe.ping());
  await until('the old owner gives up the shard', () => hasGivenUp && probe.end !== undefined);
  const givenUpMs = Date.now() - wokenMs;
  const pongs = (await Promise.all(answers)).filter(Boolean).length;
  const leases = probe.leases - leasesBefore;

  say(`      ${owner.name} and node ${leader.id} paused; ${successor.name} took over after ${takeoverMs} ms`);
  say(`      the old owner gave up the shard within ${givenUpMs} ms of waking; the probe's session: ${probe.end}`);
  if (endBefore !== undefined) say('      the session had ended before the owner woke');
  else part.check(pongs + leases === 0, `the old owner answered ${pongs} of ${pings} pings, and gave ${leases} leases`);
  probe.close();
  await load.client.runs.cancel(id);
  say(`      gap ${await load.gapSince(pausedMs)} ms`);
  return endBefore === undefined;
}
