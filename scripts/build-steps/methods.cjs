'use strict';
/** Generates the table of methods from the `rpc` lines of proto/methods.proto. */
const { mkdirSync, writeFileSync } = require('node:fs');
const { dirname, join } = require('node:path');
const { Root, Service } = require('protobufjs');

const defaultDeadlineMs = 10_000;

/** Throws if a line names an unknown message. */
function loadPackage(file) {
  const root = new Root();
  const library = dirname(require.resolve('protobufjs'));
  root.resolvePath = (origin, path) =>
    origin ? join(path.startsWith('google/') ? library : dirname(origin), path) : path;
  return root.loadSync(file, { keepCase: true, alternateCommentMode: true }).resolveAll().lookup('taskd.methods');
}

/** Returns what is wrong with an option, or undefined. protobufjs doesn't check options against their type. */
function faultIn(traits, Traits) {
  for (const key of ['id', 'role']) if (traits[key] === undefined) return `has no ${key}`;
  for (const [key, value] of Object.entries(traits)) {
    const field = Traits.fields[key];
    if (field === undefined) return `has the unknown option ${key}`;
    const isValid = field.resolvedType ? value in field.resolvedType.values : Traits.verify({ [key]: value }) === null;
    if (!isValid) return `can't have ${key}: ${value}`;
  }
  return undefined;
}

function rowOf(rpc, Traits) {
  const name = `${rpc.parent.name.toLowerCase()}.${rpc.name}`;
  const traits = rpc.parsedOptions?.[0]['(method)'] ?? {};
  const fault = faultIn(traits, Traits);
  if (fault !== undefined) throw new Error(`the method ${name} ${fault}`);
  const shape = rpc.responseStream ? 'stream' : traits.oneway ? 'oneway' : 'call';
  return {
    constant: traits.alias ?? rpc.name,
    comment: rpc.comment,
    id: traits.id,
    name,
    shape,
    request: `taskd.${rpc.resolvedRequestType.name}`,
    answer: `taskd.${rpc.resolvedResponseType.name}`,
    idempotent: traits.idempotent ?? false,
    size: (traits.size ?? 'CONTROL').toLowerCase(),
    role: traits.role.toLowerCase(),
    deadlineMs: traits.deadline_ms ?? (shape === 'call' ? defaultDeadlineMs : 0),
  };
}

/** Returns a row for each `rpc` line of `file`. */
function readMethods(file) {
  const { nestedArray, Traits } = loadPackage(file);
  const rpcs = nestedArray.filter((each) => each instanceof Service).flatMap((service) => service.methodsArray);
  const rows = rpcs.map((rpc) => rowOf(rpc, Traits));
  for (const key of ['id', 'constant']) {
    for (const [first, second] of Map.groupBy(rows, (row) => row[key]).values()) {
      if (second !== undefined) throw new Error(`the methods ${first.name} and ${second.name} have the same ${key}`);
    }
  }
  return rows;
}

function scriptOf(rows) {
  const line = ({ constant, id, name, shape, request, answer, idempotent, size, role, deadlineMs }) =>
    `export const ${constant} = method(${id}, '${name}', '${shape}', ${request}, ${answer}, ${idempotent}, '${size}', '${role}', ${deadlineMs});\n`;
  return `import { taskd } from './messages.js';

export const methods = new Map();

function method(id, name, shape, request, answer, idempotent, size, role, deadlineMs) {
  const row = { id, name, shape, request, answer, idempotent, size, role, deadlineMs };
  methods.set(id, row);
  return row;
}

${rows.map(line).join('')}`;
}

function declarationsOf(rows) {
  const line = ({ constant, comment, request, answer }) =>
    `${comment ? `/** ${comment} */\n` : ''}export const ${constant}: MethodOf<typeof ${request}, typeof ${answer}>;\n`;
  return `import type { Method, MethodOf } from '../methods.js';
import type { taskd } from './messages.js';

/** All methods by id. */
export const methods: ReadonlyMap<number, Method>;

${rows.map(line).join('')}`;
}

/** Generates the table into build/`folder`, and its declarations into `folder`. */
function buildMethods(file, folder) {
  const rows = readMethods(file);
  const write = (target, name, text) => {
    mkdirSync(target, { recursive: true });
    writeFileSync(join(target, name), `// Generated from ${file}.\n${text}`);
  };
  for (const target of [folder, join('build', 'types', folder)]) write(target, 'methods.d.ts', declarationsOf(rows));
  write(join('build', folder), 'methods.js', scriptOf(rows));
}

module.exports = { buildMethods, readMethods };
