/** A real server with small pages, and the three ways to reach it: the library, HTTP and taskctl. */
import { NameServerClient } from '../../src/admin/operations/name-servers.js';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { control } from '../../src/programs/taskctl/control.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { lines } from './fake-control-client.js';
import { type Answer, type HttpServer, openHttpServer } from './http-server.js';
import type { Test } from './tap.js';

export type Json = Answer['body'];

/** The `limit` of each HTTP request for a page. */
const limit = 2;
/** Ends a loop whose cursor doesn't advance. */
const itemsMax = 100;

/** Returns the items, or the first `count` of them. */
export async function collect<T>(items: AsyncIterable<T>, count: number = itemsMax): Promise<T[]> {
  const found: T[] = [];
  for await (const item of items) if (found.push(item) === count) break;
  return found;
}

/** Calls `read` with the `next` of each page until there is none. Throws unless that takes at least three pages. */
export async function follow(read: (next: Json) => Promise<Json>): Promise<Json[]> {
  const pages = [await read(undefined)];
  while (pages.at(-1).next != null && pages.length < itemsMax) pages.push(await read(pages.at(-1).next));
  if (pages.length < 3 || pages.length === itemsMax) throw new Error(`the answer had ${pages.length} pages`);
  return pages;
}

export class PagingRig {
  /** The options for a client or a worker. */
  readonly connection: { readonly servers: string; readonly runtime: Runtime };
  readonly client: TaskdClient;
  readonly #server: HttpServer;

  private constructor(server: HttpServer, pageSizeMax: number | undefined) {
    this.#server = server;
    this.connection = { servers: server.servers, runtime: { ...nodeRuntime(silentLogger), pageSizeMax } };
    this.client = new TaskdClient(this.connection);
  }

  static async open(t: Test, pageSizeMax: number | undefined): Promise<PagingRig> {
    const rig = new PagingRig(await openHttpServer(t, { pageSizeMax }), pageSizeMax);
    t.teardown(() => rig.client.close());
    return rig;
  }

  /** Returns the body of the answer. Throws if the request is refused. */
  async http(method: string, path: string, body?: unknown): Promise<Json> {
    const answer = await this.#server.ask(method, path, { body });
    if (answer.status >= 300) throw new Error(`${method} ${path}: ${answer.text}`);
    return answer.body;
  }

  /** Joins the lists named `field` of all pages. Sends each `next` as the query parameter `cursor`. */
  async pages(path: string, field: string, cursor: string, query: Record<string, string> = {}): Promise<Json[]> {
    const pages = await follow((next) => {
      const all = { ...query, limit: String(limit), ...(next !== undefined && { [cursor]: next }) };
      return this.http('GET', `${path}?${new URLSearchParams(all)}`);
    });
    if (pages.some((page) => page[field].length > limit)) throw new Error(`a page of ${path} exceeds its limit`);
    return pages.flatMap((page) => page[field]);
  }

  /**
   * Returns the data of `count` server-sent events with this name. Connects again after each, as a browser does: with
   * the same URL, and the event's id as Last-Event-ID.
   */
  async events(path: string, name: string, count: number): Promise<Json[]> {
    const found: Json[] = [];
    for (let id = ''; found.length < count;) {
      const event = await this.#firstEvent(path, name, id);
      id = /^id: (.*)/m.exec(event)![1]!;
      found.push(JSON.parse(/^data: (.*)/m.exec(event)![1]!));
    }
    return found;
  }

  async #firstEvent(path: string, name: string, lastId: string): Promise<string> {
    const url = `http://127.0.0.1:${this.#server.port}/api/v1${path}`;
    const { body } = await fetch(url, { headers: { 'last-event-id': lastId } });
    let text = '';
    for await (const part of body!.pipeThrough(new TextDecoderStream())) {
      text += part;
      const complete = text.split('\n\n').slice(0, -1);
      const event = complete.find((each) => each.split('\n').includes(`event: ${name}`));
      if (event !== undefined) return event;
    }
    throw new Error(`${path} has no further event named ${name}: ${text}`);
  }

  /** Runs a command line, split at spaces, and returns the JSON that it prints. Several documents become an array. */
  async taskctl(line: string, ...more: string[]): Promise<Json> {
    const { servers, runtime } = this.connection;
    const printed = { out: '', err: '' };
    const code = await control(['--server', servers, '--json', ...line.split(' '), ...more], {
      ...{ files: runtime.files, lines, nowMs: Date.now(), environment: {}, onStop: () => {} },
      sink: { out: (text) => void (printed.out += text), err: (text) => void (printed.err += text) },
      connect: async () => new TaskdClient(this.connection),
      nameServers: (cluster) => new NameServerClient(cluster),
    });
    if (code !== 0) throw new Error(`taskctl ${line}: ${printed.out}${printed.err}`);
    const documents = printed.out.split(/\n(?=\{)/).map((text) => JSON.parse(text));
    return documents.length === 1 ? documents[0] : documents;
  }
}
