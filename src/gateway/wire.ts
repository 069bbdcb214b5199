/** The messages of XXL-JOB 2.2 to 3.5, with the variants of pyxxl, DotXxlJob and the Go executor. No other file knows their forms. */

import type { IncomingHttpHeaders } from 'node:http';
import { runArgumentsBytesMax } from '../base/limits.js';
import { bytesTypes, splitPayload } from '../model/values/trailer.js';
import { taskd } from '../net/wire/generated/messages.js';
import { utf8Text } from '../text/json.js';
import type { Report } from '../worker/attempts/report.js';
import { errorTextMax } from '../worker/attempts/run-error.js';

export const tokenHeader = 'xxl-job-access-token';
/** From 3.5 on, each call in both directions has the executor's appname. */
export const appHeader = 'xxl-job-appname';
/** The `code` of a successful call or execution. */
export const success = 200;
export const failure = 500;
const timedOut = 502;

/** What another gateway needs to adopt an attempt. It is stored with the attempt's lease. */
export interface Note {
  readonly jobId: number;
  /** Its date names the folder of the attempt's log on the executor. */
  readonly logDateTime: number;
  /** See `ExecutorCore.isSerial`. */
  readonly isSerial: boolean;
}

/** The bytes from 12 up to here are unused, and stay 0. */
const serialAt = 28;

export function encodeNote({ jobId, logDateTime, isSerial }: Note): Uint8Array {
  const bytes = Buffer.alloc(serialAt + 1);
  bytes.writeInt32BE(jobId);
  bytes.writeDoubleBE(logDateTime, 4);
  bytes[serialAt] = Number(isSerial);
  return bytes;
}

export function decodeNote(note: Uint8Array): Note {
  const bytes = Buffer.from(note);
  return { jobId: bytes.readInt32BE(), logDateTime: bytes.readDoubleBE(4), isSerial: bytes[serialAt] === 1 };
}

export interface Lease {
  readonly shard: number;
  readonly token: number;
}

/** Far above the ids of XXL-JOB's admin, whose callbacks an executor may still be repeating after the move. */
const logIdMin = 10 ** 15;
/** A shard is a partition, and a topic has at most this many. Ids stay below 2^53 for the first 7 * 10^12 tokens. */
const shardsMax = 1_024;

export function logIdOf({ shard, token }: Lease): number {
  return logIdMin + token * shardsMax + shard;
}

/** Undefined if no gateway has made this id. */
export function leaseOf(logId: number): Lease | undefined {
  if (!Number.isSafeInteger(logId) || logId < logIdMin) return undefined;
  const rest = logId - logIdMin;
  return { shard: rest % shardsMax, token: Math.floor(rest / shardsMax) };
}

/** A shorter token occurs in ordinary text, so masking it would spoil results. */
const maskedLengthMin = 6;

/** Returns undefined if the text is not JSON. Masks `token` in all strings, because an executor may echo it. */
export function parseJson(text: string, token = ''): unknown {
  const masked = (_: string, value: unknown): unknown =>
    typeof value === 'string' ? value.replaceAll(token, '***') : value;
  try {
    return JSON.parse(text, token.length < maskedLengthMin ? undefined : masked);
  } catch {
    return undefined;
  }
}

function fieldsOf(value: unknown): Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : {};
}

// ---- from executors

/** What the headers of a call tell about the executor. */
export interface Dialect {
  readonly isGo: boolean;
  /** The call that starts an execution. */
  readonly runCall: 'run' | 'trigger';
}

export function dialectOf(headers: IncomingHttpHeaders): Dialect {
  return {
    // The Go executor sends the default `User-Agent` of Go's HTTP client.
    isGo: headers['user-agent']?.startsWith('Go-http-client/') === true,
    runCall: appHeader in headers ? 'trigger' : 'run',
  };
}

export interface Registration {
  readonly app: string;
  readonly address: string;
}

export function registrationIn(body: unknown): Registration | undefined {
  const { registryGroup, registryKey: app, registryValue: address } = fieldsOf(body);
  return registryGroup === 'EXECUTOR' && typeof app === 'string' && typeof address === 'string'
    ? { app, address }
    : undefined;
}

/** How an execution has ended. */
export interface Callback {
  readonly logId: number;
  readonly code: number;
  /** Text, except from pyxxl, which sends whatever the handler has returned. */
  readonly message: unknown;
}

/** Returns undefined if the body has no list. From 3.5 on, the list is in a field. */
export function callbackListIn(body: unknown): readonly unknown[] | undefined {
  const list = Array.isArray(body) ? body : fieldsOf(body)['callbackList'];
  return Array.isArray(list) ? list : undefined;
}

/** Returns undefined for an entry that is not a callback. */
export function callbackIn(entry: unknown): Callback | undefined {
  const { logId, handleCode, handleMsg, executeResult } = fieldsOf(entry);
  // Version 2.2 has only `executeResult`.
  const { code, msg } = handleCode == null ? fieldsOf(executeResult) : { code: handleCode, msg: handleMsg };
  return typeof logId === 'number' && typeof code === 'number' ? { logId, code, message: msg ?? undefined } : undefined;
}

/** If pyxxl can't deliver the callback of a success, it reports that as the handler's failure. The result is gone. */
const undeliveredSuccess = /^Connection error after retry times \d+$/;

/** DotXxlJob accepts a run for any handler, and then sends this callback. Its text really lacks the second bracket. */
const missingHandler = /^job handler \[[^\]]* not found\.$/;

export function reportOf({ code, message }: Callback): Report {
  const { OUTCOME_SUCCEEDED, OUTCOME_TIMED_OUT, OUTCOME_FAILED } = taskd.Outcome;
  if (code === success) return { outcome: OUTCOME_SUCCEEDED, result: resultOf(message) };
  if (typeof message === 'string' && undeliveredSuccess.test(message)) {
    return { outcome: OUTCOME_SUCCEEDED, result: resultOf(undefined) };
  }
  // pyxxl has no code for a timeout.
  const outcome = code === timedOut || message === 'TimeoutError' ? OUTCOME_TIMED_OUT : OUTCOME_FAILED;
  const error = unwrapped(textOf(message)).trim().slice(0, errorTextMax);
  if (missingHandler.test(error)) return { outcome, error, unfit: true };
  return { outcome, error: error || `the handler failed with the code ${code}, and gave no message` };
}

/**
 * A Java executor calls handlers by reflection, and in another thread if they have a timeout. Drops the exceptions that
 * this wraps around the handler's, because lists show and group failures by their first line.
 */
function unwrapped(trace: string): string {
  const wrapper = /^(?:java\.util\.concurrent\.ExecutionException: )?java\.lang\.reflect\.InvocationTargetException\s/;
  const cause = '\nCaused by: ';
  while (wrapper.test(trace) && trace.includes(cause)) trace = trace.slice(trace.indexOf(cause) + cause.length);
  return trace;
}

/** Cuts a result that doesn't fit into a report. Failing the run instead would repeat work that has succeeded. */
function resultOf(message: unknown): Uint8Array {
  if (message === undefined) return new Uint8Array(0);
  let bytes = Buffer.from(JSON.stringify(message));
  const text = textOf(message);
  for (let kept = Math.min(text.length, runArgumentsBytesMax); bytes.length > runArgumentsBytesMax;) {
    kept = Math.floor(kept * 0.9);
    bytes = Buffer.from(JSON.stringify(`${text.slice(0, kept)}… (the message has ${text.length} characters)`));
  }
  return bytes;
}

function textOf(message: unknown): string {
  return typeof message === 'string' ? message : (JSON.stringify(message) ?? '');
}

// ---- to executors

/** Every executor gets the appname, because a gateway adopts attempts before it knows the executor's version. */
export function callHeaders(app: string, token: string): Record<string, string> {
  return {
    'content-type': 'application/json;charset=UTF-8',
    ...(token && { [tokenHeader]: token }),
    // A header can't carry other characters, so no executor that needs it has such a name.
    ...(/^[ -~]+$/.test(app) && { [appHeader]: app }),
  };
}

/** The handler's parameter: a string or bytes as they are, and any other value as JSON. Undefined if it is not text. */
export function parameterOf(payload: Uint8Array): string | undefined {
  const { body, types } = splitPayload(payload);
  const text = utf8Text(body);
  const value = text === undefined || types === bytesTypes ? undefined : parseJson(text);
  return typeof value === 'string' ? value : text;
}

export interface Execution extends Note {
  readonly logId: number;
  readonly handler: string;
  readonly parameter: string;
  /** 0 means none. */
  readonly timeoutMs: number;
  readonly part: { readonly index: number; readonly total: number } | undefined;
}

export function runRequest({ jobId, logId, logDateTime, handler, parameter, timeoutMs, part }: Execution): object {
  return {
    jobId,
    logId,
    logDateTime,
    executorHandler: handler,
    executorParams: parameter,
    executorBlockStrategy: 'SERIAL_EXECUTION',
    executorTimeout: Math.ceil(timeoutMs / 1_000),
    // Any other type makes the executor run source code from the request.
    glueType: 'BEAN',
    glueSource: '',
    glueUpdatetime: 0,
    broadcastIndex: part?.index ?? 0,
    broadcastTotal: part?.total ?? 1,
  };
}

export function logRequest(logId: number, logDateTime: number, fromLineNum: number): object {
  // Before 3.5, the name lacks its last letter.
  return { logId, logDateTim: logDateTime, logDateTime, fromLineNum };
}

export interface Reply {
  readonly code: number;
  readonly message: string;
  readonly payload?: unknown;
  /** See `LongAnswer`. */
  readonly isShortened?: boolean;
}

/** Returns undefined if the body is not a reply. */
export function replyIn(body: unknown): Reply | undefined {
  // The Go executor refuses a run with a list of callbacks.
  const refusal = Array.isArray(body) ? callbackIn(body[0]) : undefined;
  if (refusal !== undefined) return { code: refusal.code, message: textOf(refusal.message) };
  const { code, msg, data, content } = fieldsOf(body);
  // The payload is named `data` from 3.3 on.
  return typeof code === 'number' ? { code, message: textOf(msg ?? undefined), payload: data ?? content } : undefined;
}

/** True if `/run` was refused because the job still executes. The Go executor does that instead of queueing. */
export function isBusy({ message }: Reply): boolean {
  return message === 'There are tasks running';
}

/** True if `/run` was refused because the executor has no handler of that name. */
export function lacksHandler({ message }: Pick<Reply, 'message'>): boolean {
  return /^(?:job )?handler .* not found\.$|^Task not registered$/.test(message);
}

export interface LogPage {
  /** One line of text for each line of the executor's file. */
  readonly text: string;
  readonly lastLine: number;
  /** True if the executor may have held lines back. */
  readonly isFull: boolean;
}

const pyxxlLacksLog = 'No such logid logs.';
/** The Go executor's answer if its program has set no `LogHandler`. */
const goLacksLog = '这是日志默认返回，说明没有设置LogHandler';

/** DotXxlJob reads the `logId` of `/log` as a 32-bit number, and answers "internal error" to a larger one. */
export function refusesLogId({ message }: Reply): boolean {
  return message === '执行器内部错误';
}

/** The most lines that pyxxl sends in one reply. */
const pageLines = 1_000;

/** Returns undefined if the reply has no new lines, or the log doesn't exist yet. */
export function logPageIn({ payload, isShortened }: Reply, fromLine: number): LogPage | undefined {
  const { toLineNum: toLine, logContent: text } = fieldsOf(payload);
  if (typeof text !== 'string' || typeof toLine !== 'number' || !Number.isSafeInteger(toLine)) return undefined;
  if (text === goLacksLog) return undefined;
  // In these two cases, pyxxl's `toLineNum` names a line that it hasn't sent.
  if (toLine < fromLine || text === '' || text === pyxxlLacksLog) return undefined;
  const lastLine = isShortened ? toLine : fromLine - 1 + sentLines(text, toLine - fromLine + 1);
  return { text: text.replaceAll('<br>', ' '), lastLine, isFull: lastLine - fromLine + 1 === pageLines };
}

/**
 * pyxxl's logger for Redis always reports a full page. It counts records, which begin with a date and may span lines.
 */
function sentLines(text: string, reported: number): number {
  const lines = text.split('\n');
  if (lines.pop() !== '' || lines.length >= reported) return reported;
  return lines.filter((line) => /^\d{4}-\d\d-\d\d \d\d:/.test(line)).length || lines.length;
}
