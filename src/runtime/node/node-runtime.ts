import type { Logger } from '../../base/logger.js';
import type { Runtime } from '../runtime.js';
import { NodeClock } from './node-clock.js';
import { NodeFiles } from './node-files.js';
import { NodeNet } from './node-net.js';
import { NodeProcess } from './node-process.js';
import { NodeRandom } from './node-random.js';

export interface NodeRuntime extends Runtime {
  readonly files: NodeFiles;
  readonly net: NodeNet;
}

/** Shared by all runtimes, so that it can be the key of state that belongs to the whole process. */
const thisProcess = new NodeProcess();

/** The runtime for production, with the real clock, files and sockets. Create only one per process. */
export function nodeRuntime(logger: Logger, memoryLimitBytes?: number): NodeRuntime {
  return {
    clock: new NodeClock(),
    random: new NodeRandom(),
    files: new NodeFiles(),
    net: new NodeNet(logger, undefined, { memoryLimitBytes }),
    process: thisProcess,
    logger,
    memoryLimitBytes,
  };
}
