import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { TaskdClient } from '../../../src/client/client.js';
import type { ClientNetwork, TopicSource } from '../../../src/client/client-network.js';
import type { RecordSender } from '../../../src/client/jobs/shard-log.js';
import { replayRulesNewest } from '../../../src/model/replay-rules.js';
import type { Answer, Caller, CallOptions } from '../../../src/net/rpc/caller.js';
import type { taskd } from '../../../src/net/wire/generated/messages.js';
import type { Method } from '../../../src/net/wire/methods.js';
import { type Address, formatAddress } from '../../../src/runtime/net.js';
import type { BatchClass } from '../../../src/storage/batch/header.js';
import type { NewRecord } from '../../../src/storage/batch/record.js';
import { ManualClock } from '../../support/manual-clock.js';

export const first = { host: '127.0.0.1', port: 1 };
export const second = { host: '127.0.0.1', port: 2 };

export type Handler = (request: never, options: CallOptions | undefined) => unknown;

/** Calls deferred callbacks also if the test only awaits a call. */
class TurningClock extends ManualClock {
  override defer(callback: () => void): void {
    super.defer(callback);
    setImmediate(() => this.flush());
  }
}

/** Fake schedulers, brokers and log, controlled by the test. Without a handler for `pollWaits`, waits make their own calls. */
export class FakeNetwork implements ClientNetwork {
  readonly clock: ManualClock = new TurningClock();
  readonly asked: { at: string; name: string; request: unknown }[] = [];
  readonly sent: { topicId: number; partition: number; record: NewRecord; batchClass: BatchClass }[] = [];
  known: Address[] = [first];
  readonly heard: string[] = [];
  handlers: Record<string, Handler> = {};
  nextOffset = 40;
  isClosed = false;

  readonly sender: RecordSender = {
    send: (topicId: number, partition: number, record: NewRecord, batchClass: BatchClass) => {
      this.sent.push({ topicId, partition, record, batchClass });
      return Promise.resolve({ partition, offset: this.nextOffset++, appendTimestampMs: 5 });
    },
    sendEach: (topicId, partition, records, batchClass) =>
      Promise.all(records.map((record) => this.sender.send(topicId, partition, record, batchClass))),
  };

  schedulers(): Promise<readonly Address[]> {
    return Promise.resolve(this.known);
  }

  readonly registered: ClientNetwork['registered'] = () => Promise.resolve([]);
  readonly stoppedServices: ClientNetwork['stoppedServices'] = () => Promise.resolve([]);
  readonly askServer: ClientNetwork['askServer'] = async (address, method, request) =>
    (await this.callerTo(address).call(method, request)).message;

  report({ port }: Address, error?: unknown): void {
    this.heard.push(`${port} ${error ?? 'answered'}`);
  }

  callerTo(address: Address): Caller {
    return {
      call: <Q, A, QIn, AIn>(method: Method<Q, A, QIn, AIn>, request: QIn, options?: CallOptions) => {
        // Encode and decode, as on the wire.
        const message = method.request.decode(method.request.encode(request).finish());
        this.asked.push({ at: formatAddress(address), name: method.name, request: message });
        const answer = this.handlers[`${method.name}@${address.port}`] ?? this.handlers[method.name];
        if (answer === undefined) return Promise.reject(new TaskdError(ErrorCode.UNKNOWN_METHOD, method.name));
        try {
          const bytes = method.answer.encode(answer(message as never, options) as AIn).finish();
          const decoded = method.answer.decode(bytes);
          return Promise.resolve({ message: decoded, payload: new Uint8Array(0) } as Answer<A>);
        } catch (error) {
          return Promise.reject(error);
        }
      },
      send: () => {},
      open: () => {
        throw new Error('no streams here');
      },
    };
  }

  readonly topics: TopicSource = {
    forgetNamed: () => {},
    ask: async (method, request) => (await this.callerTo(first).call(method, request)).message,
  };

  readonly artifacts: ClientNetwork['artifacts'] = {
    localClock: this.clock,
    anyBroker: (): never => this.brokerNetwork(),
  };

  brokerNetwork(): never {
    throw new Error('not used');
  }

  nodes(): ReturnType<ClientNetwork['nodes']> {
    return Promise.resolve([]);
  }

  close(): Promise<void> {
    this.isClosed = true;
    return Promise.resolve();
  }

  names(): string[] {
    return this.asked.map((each) => each.name);
  }
}

/** A client with a fake network. */
export function open(handlers: Record<string, Handler> = {}): { client: TaskdClient; network: FakeNetwork } {
  const network = new FakeNetwork();
  network.handlers = {
    'scheduler.resolveApp': ({ app, create }: taskd.ResolveAppRequest) => {
      if (app === 'nobody' && !create) throw new TaskdError(ErrorCode.NOT_FOUND, 'no such app');
      return { appId: 7, shard: 3, jobsTopicId: 9, owner: first, rules: replayRulesNewest };
    },
    ...handlers,
  };
  return { client: new TaskdClient({ servers: ['127.0.0.1:1'] }, network), network };
}
