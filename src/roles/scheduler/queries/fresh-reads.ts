/** Makes each call of the scheduler wait for the read barriers that its kind needs: see call-kinds.ts. */
import { ErrorCode, isTaskdError } from '../../../base/errors.js';
import type { ServerCall, ServiceRegistry } from '../../../net/rpc/service.js';
import { InnerCall } from '../commands/inner-call.js';
import type { ShardSet } from '../shard-set.js';
import { kindsOf } from './call-kinds.js';
import { answersQueries } from './query-service.js';
import { passAll, uncheckedLog } from './read-barrier.js';

export type CallRegistry = Pick<ServiceRegistry, 'onCall'>;

export interface ReadSource {
  /** Undefined until the topics exist. */
  shardSet(): ShardSet | undefined;
  isCutOff(): boolean;
  /** True if the logs can't be reached, and no other scheduler has newer state. */
  isBrokerDown(): boolean;
}

interface Subject {
  readonly shard?: number | null;
  readonly appId?: number;
  readonly appCreatedMs?: number;
}

export function withFreshReads(services: CallRegistry, scheduler: ReadSource): CallRegistry {
  return {
    onCall(method, answer) {
      const kindOf = kindsOf(method);
      services.onCall(method, (request, call) => {
        const set = scheduler.shardSet();
        const kind = kindOf(request);
        const { shard, appId, appCreatedMs } = request as Subject;
        const driver = set?.drivers[shard ?? -1];
        if (set === undefined || scheduler.isCutOff()) return answer(request, call);
        // Otherwise the route refuses the call, and says why.
        const isServed = driver === undefined || (answersQueries(driver) && !driver.isDamaged);
        const isRead = isServed && (kind === 'latest' || kind === 'confirmed');
        // Another scheduler may have created the app just now.
        if (!isRead && (!appCreatedMs || set.apps.withId(appId!) !== undefined)) return answer(request, call);
        if (kind === 'confirmed' && scheduler.isBrokerDown()) return answer(request, neverMissing(call));
        set.apps.assertReady();
        const barriers = [set.apps.barrier];
        if (isRead && driver !== undefined) barriers.push(driver.barrier);
        const later =
          call.payload.length === 0 ? call : new InnerCall(call, call.reply.bind(call), new Uint8Array(call.payload));
        passAll(barriers, (isChecked) => {
          try {
            if (isChecked && scheduler.shardSet() === set) answer(request, later);
            else call.fail(uncheckedLog());
          } catch (error) {
            call.fail(error);
          }
        });
      });
    },
  };
}

function neverMissing<A>(call: ServerCall<A>): ServerCall<A> {
  const inner = new InnerCall<A>(call, call.reply.bind(call));
  inner.fail = (error) => call.fail(isTaskdError(error, ErrorCode.NOT_FOUND) ? uncheckedLog() : error);
  return inner;
}
