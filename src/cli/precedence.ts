/**
 * Decides which of two running brokers must stop. The same rule applies to two artifact servers.
 *
 * Each broker publishes its *stage*: `starting`, then `registered`, then `settled` (registered for 30 s). A broker
 * registers only if no other broker answers. The newer broker, which started later, has *replaced* the older one if:
 *
 * - it is `registered`, and both have the same cluster id, which means that one data folder is a copy of the other; or
 * - it is `settled`. The 30 s give the older broker time to register again, for example after the name servers restart.
 *   Otherwise a new broker with an empty folder could replace it.
 *
 * If the older broker was replaced, it stops. Otherwise the newer one stops.
 *
 * They never both stop, because both compare the same two start times, and stages only advance. The newer broker stops
 * only before it reaches the required stage. The older one stops only after the newer one has published that stage.
 */
import type { Instance } from '../discovery/instance.js';
import type { ServerInfo } from '../rpc/connection.js';

export type Stage = 'starting' | 'registered' | 'settled';

type Server = Pick<ServerInfo, 'nodeId' | 'incarnation' | 'clusterId'>;

/**
 * Returns the registry metadata that publishes a stage. It includes the incarnation, because a registry entry can
 * outlive its process.
 */
export function stageMetadata({ incarnation }: Server, stage: Stage): Record<string, string> {
  return { started: String(incarnation), stage };
}

/** True if the registry entry `listed` was created by this incarnation of `server`. */
export function isEntryOf(server: Server, listed: Instance): boolean {
  return listed.instanceId === server.nodeId && listed.metadata['started'] === String(server.incarnation);
}

/** Returns the stage of `server`, which answers at the address of `listed`. Undefined if it publishes no stages. */
export function stageOf(server: Server, listed: Instance): Stage | undefined {
  if (listed.metadata['started'] === undefined) return undefined;
  if (!isEntryOf(server, listed)) return 'starting';
  return listed.metadata['stage'] === 'settled' ? 'settled' : 'registered';
}

export function isOlder(a: Server, b: Server): boolean {
  return a.incarnation < b.incarnation || (a.incarnation === b.incarnation && a.nodeId < b.nodeId);
}

/** True if `self` must stop because of `other`. */
export function givesWay(self: Server, stage: Stage, other: Server, otherStage: Stage | undefined): boolean {
  // A server that is still starting stops by itself when it finds a registered one.
  if (otherStage === 'starting' && stage !== 'starting') return false;
  const replaces = (later: Stage | undefined): boolean =>
    later === 'settled' || (later === 'registered' && self.clusterId === other.clusterId);
  return isOlder(self, other) ? replaces(otherStage) : !replaces(stage);
}
