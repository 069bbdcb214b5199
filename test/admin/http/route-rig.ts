/** Calls the handlers of routes with fakes, for the situations that a real cluster rarely has. */
import { parseJsonBody } from '../../../src/admin/http/json-body.js';
import { checked, problemOf } from '../../../src/admin/http/problems.js';
import type { ApiCall } from '../../../src/admin/http/route.js';
import { RouteTable, routes } from '../../../src/admin/http/routes.js';
import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { atOnce } from '../../../src/base/sliced.js';
import { jsonChunks } from '../../../src/text/raw-json.js';
import type { Values } from '../../support/options/row.js';
import t from '../../support/tap.js';

export interface Row {
  /** Such as `GET /runs?limit=2`. */
  readonly request?: string;
  readonly body?: unknown;
  /**
   * The methods of the client, the name servers, the worker and its execution, by a path such as `runs.get`. Each is a
   * function, the error with which it rejects, or the value with which it resolves.
   */
  readonly fakes?: Values;
  readonly call?: Partial<ApiCall>;
  /** Replaces the wall clock and the monotonic clock. The fakes must then wait for no timer. */
  readonly now?: () => number;
  /** The arguments of the last call of these fakes. The request's signal is `'gone'`; see also `bytes`. */
  readonly sent?: Values;
  /** The whole answer, or the list of its events. */
  readonly json?: unknown;
  /** A part of the answer. */
  readonly has?: object;
  /** The status of the refusal. */
  readonly status?: number;
}

export const iso = (ms: number): string => new Date(ms).toISOString();
export const failure = (code: keyof typeof ErrorCode): Error => new TaskdError(ErrorCode[code], 'no');
/** Stands for bytes in `Row.sent`. */
export const bytes = (text: string): object => ({ bytes: text });
export const falsyValues: readonly unknown[] = [0, false, '', [], {}];

const table = new RouteTable(routes);

function plain(value: unknown, gone: AbortSignal): unknown {
  if (value === gone) return 'gone';
  if (value instanceof Uint8Array) return bytes(Buffer.from(value).toString());
  if (Array.isArray(value) || value instanceof Set) return [...value].map((each) => plain(each, gone));
  if (typeof value !== 'object' || value === null) return value;
  const fields = Object.entries(value).filter(([, each]) => each !== undefined && typeof each !== 'function');
  return Object.fromEntries(fields.map(([name, each]) => [name, plain(each, gone)]));
}

function callWith(fakes: Values, sent: Values): object {
  const gone = new AbortController().signal;
  const fake: Values = {
    accept: () => {},
    noteRefusal: () => {},
    use: (_id: string, _token: string, work: (worker: object) => unknown) => work(fake),
    withSteps: (_token: number, work: (execution: object) => unknown) => work(fake),
  };
  for (const [path, outcome] of Object.entries(fakes)) {
    const [first, second] = path.split('.') as [string, string?];
    const method = (...args: unknown[]): unknown => {
      sent[path] = plain(args, gone);
      if (typeof outcome === 'function') return outcome(...args);
      return outcome instanceof Error ? Promise.reject(outcome) : Promise.resolve(outcome);
    };
    fake[first] = second === undefined ? method : { ...fake[first], [second]: method };
  }
  const follow = async (name: string, read: () => unknown) => [{ name, data: await read() }];
  const relay = async (open: () => AsyncIterable<unknown>) => {
    const events = [];
    for await (const event of open()) events.push(event);
    return events;
  };
  return { client: fake, names: fake, workers: fake, gone, follow, relay };
}

/** Resolves with the JSON of the answer. Notes the arguments of the fakes in `sent`. */
export async function ask({ request, body, fakes = {}, call, now }: Row, sent: Values = {}): Promise<Values> {
  const [method, url, search] = request!.split(/[ ?]/) as [string, string, string?];
  const found = table.find(method, url);
  if (!('route' in found)) throw new Error(`there is no route for ${request}`);
  const { route, path } = found;
  const parameters = new URLSearchParams(search);
  const query: Values = Object.fromEntries(parameters);
  for (const name of route.repeatable ?? []) if (name in query) query[name] = parameters.getAll(name);
  const given = body === undefined ? body : atOnce(parseJsonBody(JSON.stringify(body), 'the body'));
  const clocks = [Date.now, performance.now] as const;
  if (now) Date.now = performance.now = now;
  try {
    const answer = await route.handle({
      ...{ ...callWith(fakes, sent), ...call, path },
      query: route.query && checked(route.query, query, 'the query'),
      body: route.body && checked(route.body, given, 'the body'),
    } as ApiCall);
    return JSON.parse(jsonChunks(answer ?? null).join(''));
  } finally {
    if (now) [Date.now, performance.now] = clocks;
  }
}

/** Defines a test. `common` has what the rows have in common. */
export function testRows(name: string, common: Row, rows: readonly Row[] = [{}]): void {
  t.test(name, async (t) => {
    for (const [i, own] of rows.entries()) {
      const row = { ...common, ...own, fakes: { ...common.fakes, ...own.fakes } };
      const what = `row ${i}: ${row.request}`;
      const sent: Values = {};
      const answer = ask(row, sent);
      if (row.status === undefined) await answer;
      else t.equal(await answer.catch((error: unknown) => problemOf(error).status), row.status, what);
      if (row.json !== undefined) t.strictSame(await answer, row.json, what);
      if (row.has !== undefined) t.has(await answer, row.has, what);
      for (const [path, args] of Object.entries(row.sent ?? {})) t.strictSame(sent[path], args, `${what}: ${path}`);
    }
  });
}
