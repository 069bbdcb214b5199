/** An executor on loopback. The test decides when its executions end, and can replace any of its answers. */
import { EventEmitter, once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';

export const accessToken = 'secret-of-the-test';

export interface Request {
  readonly jobId: number;
  readonly logId: number;
  readonly [field: string]: unknown;
}

export async function post(
  url: string,
  body: unknown,
  token: string = accessToken,
  userAgent = 'Java/17',
): Promise<{ code: number; msg: string }> {
  const headers = { 'XXL-JOB-ACCESS-TOKEN': token, 'user-agent': userAgent };
  const answer = await fetch(url, {
    method: 'POST',
    headers,
    body: typeof body === 'string' ? body : JSON.stringify(body),
  });
  return (await answer.json()) as { code: number; msg: string };
}

export class MockExecutor {
  address = '';
  userAgent: string | undefined;
  /** The requests so far, by the name of the call. */
  readonly calls: Record<string, Request[]> = { beat: [], idleBeat: [], run: [], kill: [], log: [] };
  readonly answers: Record<string, ((response: ServerResponse) => void) | undefined> = {};
  readonly busy: Set<number> = new Set<number>();
  /** The log of every execution. */
  readonly lines: string[] = [];
  /** The ids of executions that have no log. */
  readonly missingLogs: Set<number> = new Set<number>();
  readonly #events = new EventEmitter();
  readonly #taken = new Map<string, number>();
  readonly #server = createServer(async (request, response) => {
    const name = request.url!.slice(1);
    const body = (await json(request)) as Request;
    this.calls[name]!.push(body);
    if (name === 'run') this.busy.add(body.jobId);
    if (request.headers['xxl-job-access-token'] !== accessToken) response.end('{"code":500,"msg":"wrong token"}');
    else if (this.answers[name] !== undefined) this.answers[name](response);
    else response.end(JSON.stringify(this.#answer(name, body)));
    this.#events.emit(name);
  });

  #answer(name: string, { jobId, logId, fromLineNum }: Request): object {
    if (name === 'idleBeat') return { code: this.busy.has(jobId) ? 500 : 200 };
    if (name !== 'log') return { code: 200 };
    if (this.missingLogs.has(logId)) {
      return { code: 200, content: { toLineNum: 0, logContent: 'readLog fail, logFile not exists' } };
    }
    const logContent = this.lines.slice(Number(fromLineNum) - 1).join('\n');
    return { code: 200, content: { fromLineNum, toLineNum: this.lines.length, logContent } };
  }

  /** After `close`, listens at the same address again. */
  async listen(): Promise<this> {
    await once(
      this.#server.listen(this.address === '' ? 0 : Number(new URL(this.address).port), '127.0.0.1'),
      'listening',
    );
    this.address = `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}/`;
    return this;
  }

  close(): void {
    this.#server.close().closeAllConnections();
  }

  /** Resolves with the oldest request of this name that it hasn't returned yet. */
  async next(name: string): Promise<Request> {
    const at = this.#taken.get(name) ?? 0;
    this.#taken.set(name, at + 1);
    while (this.calls[name]!.length <= at) await once(this.#events, name);
    return this.calls[name]![at]!;
  }

  register(admin: string, app: string, call = 'registry'): ReturnType<typeof post> {
    return post(
      `${admin}/api/${call}`,
      { registryGroup: 'EXECUTOR', registryKey: app, registryValue: this.address },
      accessToken,
      this.userAgent,
    );
  }

  async finish(admin: string, { jobId, logId }: Request, handleCode: number, handleMsg?: string): Promise<number> {
    const { code } = await post(
      `${admin}/api/callback`,
      [{ logId, logDateTim: 0, handleCode, handleMsg }],
      accessToken,
      this.userAgent,
    );
    this.busy.delete(jobId);
    return code;
  }
}
