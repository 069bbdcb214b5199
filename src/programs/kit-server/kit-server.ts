/**
 * The scheduler behind Python's `run_processor`. One process serves all tests of a Python process, and ends with its input.
 *
 * Each line of the input is a request: `TEST ID OPERATION JSON`. The operation `open` begins a test, and its answer is the
 * test's outcome. Each line of the output is a JSON object with `test`, and either `id` with `answer` or `error`, or `news`.
 */

import { parseJsonBody } from '../../admin/http/json-body.js';
import { ErrorCode, TaskdError } from '../../base/errors.js';
import { atOnce } from '../../base/sliced.js';
import { jsonChunks } from '../../text/raw-json.js';
import { errorJson, type Opening, RemoteTest } from './remote-test.js';

const newline = 0x0a;
const header = /^(\d+) (\d+) (\S+) /;
const headerBytesMax = 80;

const tests = new Map<number, RemoteTest>();

function send(message: object): void {
  const chunks = jsonChunks(message);
  chunks.push(`${chunks.pop()}\n`);
  for (const chunk of chunks) process.stdout.write(chunk);
}

async function answerOf(test: number, operation: string, json: Buffer): Promise<unknown> {
  const body = atOnce(parseJsonBody(json, 'the body'));
  if (operation === 'open') {
    const opened = new RemoteTest(body as Opening, (news) => send({ test, news }));
    tests.set(test, opened);
    return opened.outcome().finally(() => tests.delete(test));
  }
  const found = tests.get(test);
  if (found === undefined) throw new TaskdError(ErrorCode.NOT_FOUND, 'the test has ended');
  return found.answer(operation, body);
}

function receive(line: Buffer): void {
  const [{ length }, testText, idText, operation] = header.exec(line.toString('latin1', 0, headerBytesMax))!;
  const [test, id] = [Number(testText), Number(idText)];
  answerOf(test, operation!, line.subarray(length)).then(
    (answer = null) => send({ test, id, answer }),
    (error: unknown) => send({ test, id, error: errorJson(error) }),
  );
}

let pieces: Buffer[] = [];
process.stdin.on('data', (chunk: Buffer) => {
  let start = 0;
  for (let end = chunk.indexOf(newline); end >= 0; end = chunk.indexOf(newline, start)) {
    receive(Buffer.concat([...pieces, chunk.subarray(start, end)]));
    [pieces, start] = [[], end + 1];
  }
  if (start < chunk.length) pieces.push(chunk.subarray(start));
});
// The timers of unfinished tests must not keep the process alive.
process.stdin.on('close', () => process.exit());
process.stdout.on('error', () => process.exit());
