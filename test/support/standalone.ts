import { MetricSet } from '../../src/base/counters.js';
import type { Address } from '../../src/runtime/net.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { roleNames } from '../../src/server/role-names.js';
import { type RolesOptions, type RunningRoles, startRoles } from '../../src/server/roles.js';

export interface StandaloneOptions {
  readonly dataFolder: string;
  readonly listen: Address;
  readonly shards: number;
  /** Maximum size of the broker's segment files. Default: see `LogStoreOptions`. */
  readonly segmentBytes?: number;
  /** Default: the disk isn't watched. */
  readonly space?: NonNullable<RolesOptions['space']>;
  readonly memoryGauge?: RolesOptions['memoryGauge'];
  readonly alarms?: RolesOptions['alarms'];
  readonly release?: RolesOptions['release'];
  readonly writesHistory?: boolean;
  readonly endedRunsMax?: number;
  readonly cleanerPace?: RolesOptions['cleanerPace'];
}

/**
 * Starts all roles in one process, with `startRoles`. The scheduler uses the broker's logs directly, without the
 * network.
 */
export function startStandalone(runtime: Runtime, options: StandaloneOptions): Promise<RunningRoles> {
  const settings = { ...options, roles: roleNames, nameServers: [], nodeId: undefined };
  return startRoles(runtime, settings, new MetricSet());
}
