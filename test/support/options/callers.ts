/** Turns a call of the table into a call of each client, by that client's rules for names and values. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { NameServerClient } from '../../../src/admin/operations/name-servers.js';
import { silentLogger } from '../../../src/base/logger.js';
import { control } from '../../../src/programs/taskctl/control.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { lines } from '../fake-control-client.js';
import { described } from './description.js';
import { nested } from './paths.js';
import type { Operation, Row, Values } from './row.js';
import type { Stage } from './stage.js';

export interface Caller {
  /** Its column in the table. HTTP has none, because it offers everything. */
  readonly column?: 'library' | 'taskctl' | 'python';
  call(operation: Operation, options: Values, variables: Values): Promise<unknown>;
}

/** The OpenAPI description doesn't list these headers. */
const headerNames = ['traceparent', 'last-event-id'];

const pairsOf = (value: object): string[] => Object.entries(value).map((pair) => pair.join('='));
const textOf = (value: unknown): string => (value instanceof Date ? value.toISOString() : String(value));
const wordsOf = (name: string, separator: string): string =>
  name.replace(/Ms$/, '').replace(/[A-Z]/g, (letter) => separator + letter.toLowerCase());

/** Applies a row's own name for the option, which replaces the last part of its path. */
function renamed({ rows }: Operation, name: string, column: 'library' | 'python'): string | undefined {
  const own = (rows[name] as Row | undefined)?.[column];
  return typeof own === 'string' ? name.replace(/[^.]+$/, own) : undefined;
}

/** Fills in a template. Returns its words, and the options that it hasn't used. */
function positional(template: string, options: Values, variables: Values): [Values[], [string, Values][]] {
  const all = { ...variables, ...options };
  return [
    template.split(' ').map((word) => (word.startsWith('{') ? all[word.slice(1, -1)] : word)),
    Object.entries(options).filter(([name]) => !template.includes(`{${name}}`)),
  ];
}

/** Opens an event stream that has no end, and leaves it at its first event. */
async function firstEvent(url: string, path: string): Promise<void> {
  const answer = await fetch(`${url}/api/v1${path}`);
  if (!answer.ok) throw new Error(await answer.text());
  for await (const _ of answer.body!) return;
}

export function httpCaller({ http, url }: Stage): Caller {
  return {
    call({ id }, options, variables) {
      const { method, path, parameters, bodyFields } = described.get(id)!;
      const query = new URLSearchParams();
      const headers: Values = {};
      const body: [string, unknown][] = [];
      for (const [name, value] of Object.entries<Values>(options)) {
        if (parameters.includes(name)) {
          for (const text of value.constructor === Object ? pairsOf(value) : [textOf(value)]) query.append(name, text);
        } else if (headerNames.includes(name) && !bodyFields.includes(name)) headers[name] = value;
        else if (!path.includes(`{${name}}`)) body.push([name, value]);
      }
      const filled = path.replace(/\{(\w+)\}/g, (_, name) => encodeURIComponent(variables[name]));
      if (path.endsWith('/events')) return firstEvent(url, `${filled}?${query}`);
      return http(
        method,
        `${filled}?${query}`,
        method === 'GET' || method === 'DELETE' ? undefined : nested(body),
        headers,
      );
    },
  };
}

/** Gives a time or a duration as a `Temporal` value. */
export function asTemporal(name: string, value: Values): unknown {
  const { Instant, Duration } = (globalThis as Values).Temporal;
  if (value instanceof Date) return Instant.fromEpochMilliseconds(value.getTime());
  if (Array.isArray(value)) return value.map((each) => asTemporal(name, each));
  if (typeof value === 'number' && name.endsWith('Ms')) return Duration.from({ milliseconds: value });
  if (value?.constructor !== Object || name === 'arguments') return value;
  return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, asTemporal(key, each)]));
}

const asNumber = (_: string, value: unknown): unknown => (value instanceof Date ? value.getTime() : value);

export function libraryCaller({ client }: Stage, converted: typeof asTemporal = asNumber): Caller {
  return {
    column: 'library',
    async call(operation, options, variables) {
      const entries = Object.entries(options).map(([name, value]): [string, unknown] => {
        const own = value instanceof Date ? `${name}Ms` : (renamed(operation, name, 'library') ?? name);
        return [own, converted(own, value)];
      });
      const answer = await (operation.library as Values)(client, nested(entries), variables);
      if (answer?.[Symbol.asyncIterator] === undefined) return answer;
      const items = [];
      for await (const item of answer) items.push(item);
      return items;
    },
  };
}

function flagsOf({ rows }: Operation, name: string, value: Values): string[] {
  const own = (rows[name] as Row | undefined)?.taskctl;
  if (Array.isArray(own)) return own;
  const flag = `--${wordsOf(typeof own === 'string' ? own : name, '-').replace('.', '-')}`;
  if (typeof value === 'boolean') return value ? [flag] : [];
  if (flag === '--args') return [flag, JSON.stringify(value)];
  if (flag === '--rate') return [flag, `${value.count}/${value.perMs}ms`];
  if (value.constructor === Object) return pairsOf(value).flatMap((pair) => [flag, pair]);
  const unit = name.endsWith('Ms') ? 'ms' : name.endsWith('Bytes') ? 'B' : '';
  return [
    flag,
    [value]
      .flat()
      .map((each) => textOf(each) + unit)
      .join(),
  ];
}

export function taskctlCaller({ t, client, servers }: Stage): Caller {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-options-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const file = join(folder, 'lines');
  const { files } = nodeRuntime(silentLogger);
  // All commands share one client, which saves time.
  const shared = new Proxy(client, {
    get(_, name) {
      const member = name === 'close' ? async () => {} : Reflect.get(client, name);
      return typeof member === 'function' ? member.bind(client) : member;
    },
  });
  return {
    column: 'taskctl',
    async call(operation, options, variables) {
      const lineOf = (item: unknown): string => (typeof item === 'string' ? item : JSON.stringify(item));
      if (operation.file) writeFileSync(file, nested(Object.entries(options))[operation.file].map(lineOf).join('\n'));
      const [words, others] = positional(operation.taskctl as string, options, { ...variables, file });
      const flags = others.flatMap(([name, value]) =>
        name.split('.')[0] === operation.file ? [] : flagsOf(operation, name, value),
      );
      const argv = [...words.map(lineOf), ...flags, '--json'];
      let [out, err] = ['', ''];
      const code = await control(argv, {
        ...{ files, lines, nowMs: Date.now(), environment: { TASKD_SERVER: servers }, onStop: () => {} },
        sink: { out: (text) => void (out += text), err: (text) => void (err += text) },
        connect: async () => shared,
        nameServers: (cluster) => new NameServerClient(cluster),
      });
      if (code !== 0) throw new Error(err + out);
      return out;
    },
  };
}

function pythonValue(name: string, value: Values): unknown {
  if (value instanceof Date) return { datetime: value.getTime() };
  if (value?.perMs !== undefined) return [value.count, value.perMs / 1_000];
  if (!name.endsWith('Ms')) return value;
  return Array.isArray(value) ? value.map((ms) => ms / 1_000) : { timedelta: value };
}

/** `send` passes the call to clients/python/tests/table_calls.py. */
export function pythonCaller(send: (call: object) => Promise<unknown>): Caller {
  return {
    column: 'python',
    call(operation, options, variables) {
      const [[method, ...args], others] = positional(operation.python as string, options, variables);
      const keywords = nested(
        others.map(([name, value]) => [
          renamed(operation, name, 'python') ?? wordsOf(name, '_'),
          pythonValue(name, value),
        ]),
      );
      return send({ method, args, keywords });
    },
  };
}
