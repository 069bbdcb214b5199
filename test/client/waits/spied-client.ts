import type { TaskdError } from '../../../src/base/errors.js';
import { TaskdClient } from '../../../src/client/client.js';
import { connect } from '../../../src/client/client-network.js';
import type { Caller } from '../../../src/net/rpc/caller.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { pollWaits } from '../../../src/net/wire/methods.js';
import { address, type Stage } from '../../roles/scheduler/policy-world.js';

export interface Spied {
  readonly client: TaskdClient;
  /** The methods of its calls to schedulers. */
  readonly calls: string[];
  /** The number of waits that it has sent. */
  added: number;
  /** Replaces the next answer to its shared call. */
  nextFault?: TaskdError | undefined;
}

/** With `isFull`, the schedulers have no room for waits in the shared call. */
export function spied({ runtime }: Stage, isFull = false): Spied {
  const network = connect({ servers: [address], runtime });
  const callerTo = network.callerTo.bind(network);
  const spy: Spied = { client: new TaskdClient({ runtime }, network), calls: [], added: 0 };
  network.callerTo = (to): Caller => ({
    ...callerTo(to),
    async call(method, request, options) {
      spy.calls.push(method.name);
      if (method.id !== pollWaits.id) return callerTo(to).call(method, request, options);
      const { added } = request as taskd.PollWaitsRequest;
      const outcomes = added.map(({ id }) => new taskd.WaitOutcome({ id: id! }));
      if (isFull) return { message: new taskd.PollWaitsResponse({ outcomes }) } as never;
      spy.added += added.length;
      const answer = await callerTo(to).call(method, request, options);
      const fault = spy.nextFault;
      spy.nextFault = undefined;
      if (fault !== undefined) throw fault;
      return answer;
    },
  });
  return spy;
}

export const waitersOf = ({ shardSet }: Stage): number =>
  shardSet().drivers.reduce((sum, { waiters }) => sum + waiters.count, 0);

export async function submitted({ client }: Stage, count: number, processor = 'slow'): Promise<string[]> {
  const outcomes = await client.runs.submitMany('a', new Array(count).fill({ processor }));
  return outcomes.map((each) => (each as PromiseFulfilledResult<{ id: string }>).value.id);
}
