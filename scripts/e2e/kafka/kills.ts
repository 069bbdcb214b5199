/**
 * Under steady load on two schedulers, kills the owner of the app's shard with `kill -9`, again and again. Then does the
 * same with the Kafka leader of the shard's partition. Each victim is restarted before the next kill.
 *
 * A *gap* is the longest time without the start of a run. It is measured after the kill, and again during the restart.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { percentile } from '../../bench/steady-load.js';
import { AuditedLoad, app } from './audited-load.js';
import { type Part, say } from './part.js';
import { findOwner, startServers } from './servers.js';

/** Time before each kill, in which a restarted scheduler gets its shards. */
const restMs = 2_000;

interface Victim {
  readonly name: string;
  kill(): Promise<unknown>;
  /** Resolves when the victim is fully back. */
  restart(): Promise<unknown>;
}

export async function checkKills(part: Part, kills: number): Promise<void> {
  const servers = await startServers(part, 2);
  const load = new AuditedLoad(servers);
  await load.start();
  await killRepeatedly('owner', kills, load, async () => {
    const { owner } = await findOwner(servers, app);
    return {
      name: owner.name,
      kill: () => owner.program.stop('SIGKILL'),
      restart: () => {
        owner.start();
        return owner.ready();
      },
    };
  });
  const { shard } = await findOwner(servers, app);
  await killRepeatedly('leader', kills, load, async () => {
    await part.view.inSync();
    const leader = await part.view.leader(`${part.name}.jobs`, shard);
    return {
      name: `Kafka node ${leader.id}`,
      kill: () => leader.stop('SIGKILL'),
      restart: () => leader.start().then(() => part.view.inSync()),
    };
  });
  await load.audit(part, true);
}

async function killRepeatedly(
  role: string,
  kills: number,
  load: AuditedLoad,
  choose: () => Promise<Victim>,
): Promise<void> {
  const gaps: number[] = [];
  for (let kill = 1; kill <= kills; kill++) {
    await sleep(restMs);
    const victim = await choose();
    const killedMs = Date.now();
    await victim.kill();
    const gapMs = await load.gapSince(killedMs);
    gaps.push(gapMs);
    const restartedMs = Date.now();
    await victim.restart();
    const restart = `back after ${Date.now() - restartedMs} ms, with a gap of ${await load.gapSince(restartedMs)} ms`;
    say(`kill ${kill} of the ${role} (${victim.name}): gap ${gapMs} ms; ${restart}`);
  }
  say(`gaps after ${kills} kills of the ${role}: median ${percentile(gaps, 50)} ms, longest ${Math.max(...gaps)} ms`);
}
