import type { Logger } from '../base/logger.js';
import type { MemoryLimited } from '../base/pool-sizes.js';
import type { TableRoom } from '../base/table-room.js';
import type { Clock } from './clock.js';
import type { ComputeThread } from './compute.js';
import type { Files } from './files.js';
import type { Net } from './net.js';
import type { Paging } from './paging.js';
import type { Process } from './process.js';
import type { Random } from './random.js';

/** taskd's interface to the operating system. `node/` has the real implementation, and `sim/` has the simulated one. */
export interface Runtime extends Paging, MemoryLimited {
  readonly clock: Clock;
  readonly random: Random;
  readonly files: Files;
  readonly net: Net;
  readonly process: Process;
  readonly logger: Logger;
  /** Only the program `taskd` has one. */
  readonly computeThread?: ComputeThread | undefined;
  /** Only the roles of a server without ample memory have one. */
  readonly tableRoom?: Pick<TableRoom, 'refusal'> | undefined;
}
