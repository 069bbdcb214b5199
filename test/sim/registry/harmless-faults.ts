/**
 * Faults that must not affect a healthy registry: no watcher and no complete view may lose an instance. Each fault runs
 * alone, because the other checkers have to allow removals when several faults overlap.
 */
import type { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import type { RegistryCluster } from './cluster.js';

export const harmlessFaults = ['restart of one', 'restart of all', 'mass disconnect'] as const;

/** Long enough for new name servers to give complete answers, and for the effects of a harmless fault to end. */
const calmMs = 35_000;
/** After a restart, some clients take this long to register again. */
const lateMs = 8_000;
const disconnectMs = 20_000;
/** Fewer clients may not count as a mass disconnect. */
const massMin = 4;

export async function runHarmlessFault(
  world: SimWorld,
  { nodes, clients, watchers, views, reach }: RegistryCluster,
  fault: (typeof harmlessFaults)[number],
): Promise<void> {
  await world.run({ untilMs: world.nowMs + calmMs });
  const { node, held } = nodes
    .map((each) => ({ node: each, held: clients.filter((one) => one.isLive && views.holder(one)?.node === each) }))
    .reduce((a, b) => (b.held.length > a.held.length ? b : a));
  world.log.add('fault', node.name, {}, `harmless ${fault}`);
  if (fault === 'mass disconnect') {
    if (held.length < massMin) return;
    for (const client of held) {
      world.network.cut(client.name, node.name);
      for (const { name } of nodes) {
        reach.cut(client.name, name, disconnectMs);
        reach.cut(name, client.name, disconnectMs);
      }
    }
  } else {
    reach.pause(held[0]!.process, lateMs);
    for (const each of fault === 'restart of all' ? nodes : [node]) {
      each.kill(false);
      world.after(100, () => each.start());
    }
  }
  const sizes = watchers.map(({ list }) => list?.length ?? 0);
  const { key } = held[0]!;
  const loser = () =>
    watchers.find(({ list }, i) => (list?.length ?? 0) < sizes[i]!) ??
    nodes.find(({ isUp, nameServer }) => {
      return isUp && nameServer?.core.visible(key) === undefined && nameServer?.core.viewState().isComplete;
    });
  if (await world.run({ untilMs: world.nowMs + calmMs, until: () => loser() !== undefined })) {
    throw new Error(`seed ${world.seed}: ${loser()!.name} lost a live instance after only one fault: ${fault}`);
  }
}
