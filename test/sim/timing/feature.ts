import type { TaskdClient } from '../../../src/client/client.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import type { SimProcess } from '../../../src/runtime/sim/sim-process.js';
import type { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import type { ProcessorContext } from '../../../src/worker/worker.js';

/** What the world `timing` gives to its features. */
export interface Stage {
  readonly world: SimWorld;
  readonly servers: readonly SimProcess[];
  /** True after the last fault. */
  isClosing: boolean;
  /** Call this when a client got an answer or a processor started. The next fault may strike at that moment. */
  promised(isSubmit: boolean): void;
}

/**
 * One feature in the world `timing`: its client, its processor and its checker. The object outlives killed processes. A
 * broken rule is reported with `world.fail`, or by throwing from `use` or `awaited`.
 */
export interface Feature {
  /** No other feature uses this app. */
  readonly app: string;
  /** How often the interesting cases occurred. The names must be unique in the world. */
  readonly counts: Readonly<Record<string, number>>;
  /** Acts as a client until `Stage.isClosing`. Called again after each restart of the client. */
  use(client: TaskdClient, runtime: Runtime): Promise<void>;
  /** The app's only processor, whose name is `task`. */
  process(args: never, context: ProcessorContext, runtime: Runtime): Promise<unknown>;
  /** Called after `use` has ended, until it resolves with ''. Any other text says what has yet to happen. */
  awaited(client: TaskdClient, runtime: Runtime): Promise<string>;
}
