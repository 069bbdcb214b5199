/** Passes each option of the table through one client, and checks that it arrives, and only if it is given. */
import { isDeepStrictEqual } from 'node:util';
import { poll } from '../poll.js';
import type { Test } from '../tap.js';
import type { Caller } from './callers.js';
import { valuesAt } from './paths.js';
import { isAbsent, type Operation, type Row, type Seen, type Values } from './row.js';
import type { Stage } from './stage.js';
import { table } from './table.js';

interface Called extends Seen {
  readonly variables: Values;
  readonly isHttp: boolean;
}

type Call = (options: Values) => Promise<Called>;
type NamedRow = readonly [name: string, row: Row];

let names = 0;

function filled(value: unknown, variables: Values): unknown {
  const variable = typeof value === 'string' ? /^\{(\w+)\}$/.exec(value)?.[1] : undefined;
  if (variable !== undefined) return variables[variable];
  return Array.isArray(value) ? value.map((each) => filled(each, variables)) : value;
}

function hasArrived(operation: Operation, name: string, row: Row, called: Called): boolean {
  if (row.effect !== undefined) return row.effect(called);
  const value = filled(row.as ?? row.value, called.variables);
  const { at = name.split('.').at(-1) + (value instanceof Date ? 'Ms' : '') } = row;
  return valuesAt(called.received, /^[A-Z]/.test(at) ? at : `${operation.at}.${at}`).some((found) =>
    value instanceof RegExp
      ? value.test(String(found))
      : isDeepStrictEqual(found, value instanceof Date ? +value : value),
  );
}

async function callOnce(
  stage: Stage,
  caller: Caller,
  operation: Operation,
  shared: Values,
  options: Values,
): Promise<Called> {
  const variables = { ...shared, fresh: `fresh-${++names}` };
  Object.assign(variables, await operation.beforeEach?.(stage, variables));
  const given = Object.entries(options).flatMap(([name, value]) =>
    value === undefined ? [] : [[name, filled(value, variables)]],
  );
  stage.received.length = 0;
  const answer = JSON.stringify((await caller.call(operation, Object.fromEntries(given), variables)) ?? null);
  const { awaits } = operation;
  if (awaits !== undefined) await poll(() => stage.received.some((each) => awaits in each), 2);
  return { received: [...stage.received], answer, variables, isHttp: caller.column === undefined };
}

function problemOf(operation: Operation, [name, row]: NamedRow, without: Called, called: Called): string | undefined {
  if (!hasArrived(operation, name, row, called)) return `it is missing in ${JSON.stringify(called)}`;
  const isAlwaysGiven = isDeepStrictEqual({ ...operation.given, ...row.with }[name], row.value);
  if (!isAlwaysGiven && hasArrived(operation, name, row, without)) return 'it also arrives if it is not given';
  if (!called.isHttp || operation.echoesExcept?.includes(name) !== false) return undefined;
  const sent = JSON.parse(JSON.stringify(row.value));
  return isDeepStrictEqual(JSON.parse(called.answer)[name], sent) ? undefined : `the answer is ${called.answer}`;
}

/** Passes all rows in one call. Only if that is refused, as with options that exclude each other, tries each half. */
async function problemsOf(operation: Operation, call: Call, rows: readonly NamedRow[]): Promise<string[]> {
  const [name, { refusal, with: needed }] = rows[0]!;
  const others = { ...operation.given, ...needed };
  const options = { ...others, ...Object.fromEntries(rows.map(([name, row]) => [name, row.value])) };
  try {
    const [without, called] = [await call(refusal ? options : others), await call(options)];
    if (operation.isRefused?.(called)) throw new Error(called.answer);
    return rows.flatMap((row) => {
      const problem = refusal ? 'it is not refused' : problemOf(operation, row, without, called);
      return problem === undefined ? [] : `${row[0]}: ${problem}`;
    });
  } catch (error) {
    if (refusal?.test(String(error))) return [];
    if (rows.length === 1) return [`${name}: ${error}`];
  }
  const half = rows.length >> 1;
  return [
    ...(await problemsOf(operation, call, rows.slice(0, half))),
    ...(await problemsOf(operation, call, rows.slice(half))),
  ];
}

/** The client's rows, in groups that can share a call. Effects, refusals and flags can't be told apart in one call. */
function groupsOf({ rows }: Operation, { column }: Caller): NamedRow[][] {
  const groups = new Map<string, NamedRow[]>();
  for (const [name, row] of Object.entries(rows)) {
    if ('testedIn' in row || (column && isAbsent(row[column]))) continue;
    const key = row.isAlone || row.effect || row.refusal || row.value === true ? name : JSON.stringify(row.with ?? {});
    groups.set(key, [...(groups.get(key) ?? []), [name, row]]);
  }
  return [...groups.values()];
}

/** Prepares an operation. The result makes a call only once for the same options. */
async function prepare(stage: Stage, caller: Caller, operation: Operation): Promise<Call> {
  const shared = { app: `app-${++names}` };
  await stage.client.apps.setLimits(shared.app, {}); // This creates the app.
  Object.assign(shared, await operation.before?.(stage, shared));
  const calls = new Map<string, Promise<Called>>();
  return (options) => {
    const key = JSON.stringify(options);
    if (!calls.has(key)) calls.set(key, callOnce(stage, caller, operation, shared, options));
    return calls.get(key)!;
  };
}

export async function passOptions(t: Test, stage: Stage, caller: Caller): Promise<void> {
  for (const operation of table.filter(({ needsTokens = false }) => needsTokens === stage.isProtected)) {
    const groups = groupsOf(operation, caller);
    if (groups.length === 0 || (caller.column && isAbsent(operation[caller.column]))) continue;
    const call = await prepare(stage, caller, operation);
    const problems = [];
    for (const rows of groups) problems.push(...(await problemsOf(operation, call, rows)));
    t.ok(problems.length === 0, `${operation.id}: ${problems.join('; ') || `${groups.flat().length} options arrive`}`);
  }
}
