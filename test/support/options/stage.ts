/** A real server that notes each request and record that it receives, whichever client has caused it. */
import { silentLogger } from '../../../src/base/logger.js';
import { TaskdClient } from '../../../src/client/client.js';
import { Frame } from '../../../src/net/wire/frame.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { methods } from '../../../src/net/wire/methods.js';
import { batchBody } from '../../../src/storage/batch/body.js';
import { type BatchHeader, readBatch } from '../../../src/storage/batch/header.js';
import { readRecords } from '../../../src/storage/batch/record.js';
import { openHttpServer } from '../http-server.js';
import { spy } from '../spy.js';
import type { Test } from '../tap.js';
import type { Values } from './row.js';

export interface Stage {
  readonly t: Test;
  readonly isProtected: boolean;
  /** The addresses for the library and for HTTP clients. */
  readonly servers: string;
  readonly url: string;
  readonly client: TaskdClient;
  /** See `Seen.received`. Each record is also there as a `Record`, with its key and headers. */
  readonly received: Values[];
  /** Resolves with the body of a successful answer. */
  http(method: string, path: string, body?: unknown, headers?: object): Promise<Values>;
}

const messageNames = new Map<unknown, string>(Object.entries(taskd).map(([name, codec]) => [codec, name]));

/** Copies a message out of the receive buffer, with its bytes as text. */
function plain(value: unknown): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString();
  if (Array.isArray(value)) return value.map(plain);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, plain(field)]));
}

function recordsIn(batches: Uint8Array): object[] {
  if (batches.length === 0) return [];
  const header = readBatch(batches, 0) as BatchHeader;
  const found: object[] = [];
  readRecords(batchBody(batches.subarray(0, header.length), header), 0, header.recordCount, (record) => {
    found.push({ Record: record });
    if (record.type === 0) return;
    const name = taskd.RecordType[record.type]!.toLowerCase().replace(/(?:^|_)(.)/g, (_, first) => first.toUpperCase());
    found.push({ [name]: (taskd as Values)[name].decode(record.value) });
  });
  return [...found, ...recordsIn(batches.subarray(header.length))];
}

export async function openStage(t: Test, isProtected = false): Promise<Stage> {
  const server = await openHttpServer(t, { isProtected, workerSilentMs: 600_000 });
  const servers = isProtected ? await server.invite('admin') : server.servers;
  const login = isProtected && { authorization: `Bearer ${/^taskd:\/\/(.*)@/.exec(servers)![1]}` };
  const client = new TaskdClient({ servers, logger: silentLogger });
  t.teardown(() => client.close());
  const received: Values[] = [];
  spy(t, Frame.prototype, 'decode', (frame, codec) => {
    if (codec !== methods.get(frame.method)?.request) return;
    const name = messageNames.get(codec)!;
    const request = { [name]: codec.decode(frame.buffer.subarray(frame.metaStart, frame.metaEnd)) };
    received.push(...[request, ...(name === 'ProduceRequest' ? recordsIn(frame.payload) : [])].map(plain));
  });
  const http: Stage['http'] = async (method, path, body, headers) => {
    const answer = await server.ask(method, path, { body, headers: { ...login, ...headers } });
    if (answer.status >= 300) throw new Error(answer.text);
    return answer.body ?? answer.text;
  };
  return { t, isProtected, servers, url: `http://127.0.0.1:${server.port}`, client, received, http };
}
