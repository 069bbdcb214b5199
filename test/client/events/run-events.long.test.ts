import { EventEmitter, once } from 'node:events';
import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { runEventsResponse, sendRunEvents } from '../../../src/client/events/run-events.js';
import t from '../../support/tap.js';

type Watch = (options: { after?: string; signal: AbortSignal }) => AsyncIterable<object>;
const clientWith = (watch: Watch) => ({ runs: { watch: (_: string, options: never) => watch(options) } }) as never;
const url = 'http://localhost/';
const output = { type: 'output', value: 'a\nb', passage: 1, cursor: 'c', step: 'secret' };
const run = { state: 'SUCCEEDED', arguments: 'secret', value: 'secret' };

class FakeResponse extends EventEmitter {
  destroyed = false;
  hasRoom = true;
  headers = {};
  text = '';
  writeHead(_: number, headers: object): void {
    this.headers = headers;
  }
  write(text: string): boolean {
    this.text += text;
    this.emit('wrote');
    return this.hasRoom;
  }
  end(): void {}
}

const ways = {
  async node(watch: Watch, headers = {}, options = {}) {
    const response = new FakeResponse();
    await sendRunEvents(clientWith(watch), '3:17', { headers }, response, options);
    return { headers: response.headers, text: response.text };
  },
  async web(watch: Watch, headers = {}, options = {}) {
    const response = runEventsResponse(clientWith(watch), '3:17', new Request(url, { headers }), options);
    return { headers: Object.fromEntries(response.headers), text: await response.text() };
  },
};

for (const [way, read] of Object.entries(ways)) {
  t.test(
    `${way}: a browser that begins at the latest value has an id at once, and sees each value's run`,
    async (t) => {
      const options = { from: 'latest', children: true };
      const watch: Watch = async function* (given) {
        t.match(given, options);
        yield* [{ type: 'state', run, after: 'b' }, { type: 'expired' }, { ...output, runId: '3:18' }];
      };
      const { text } = await read(watch, {}, options);
      t.match(text, 'id: b\nevent: state\n');
      t.match(text, 'event: expired\ndata: {}\n');
      t.match(text, '"passage":1,"runId":"3:18"}');
      t.equal((await read(watch, {}, { ...options, data: () => {} })).text, ':\n\nid: b\n\n');
      await t.rejects(read(watch, {}, { from: 'now' }), /give 'latest' or 'restart'/);
    },
  );

  t.test(`${way}: a browser continues after its last id, and by default gets nothing private`, async (t) => {
    const watch: Watch = async function* ({ after }) {
      t.equal(after, 'b');
      yield* [output, { type: 'log', text: 'secret' }, { type: 'end', run }];
    };
    const headers = { 'last-event-id': 'b' };
    t.same(await read(watch, headers), {
      headers: {
        'content-type': 'text/event-stream',
        'cache-control': 'no-store, no-transform',
        'x-accel-buffering': 'no',
      },
      text: ':\n\nid: c\nevent: output\ndata: {"value":"a\\nb","passage":1}\n\nevent: end\ndata: {"state":"SUCCEEDED"}\n\n',
    });
    t.equal((await read(watch, headers, { data: () => {} })).text, ':\n\nevent: end\ndata: null\n\n');
    const typed = await read(watch, headers, { data: () => [new Set([2n ** 64n]), new Error('no')] });
    t.ok(
      typed.text.includes('data: [[18446744073709551616],{"name":"Error","message":"no"}]'),
      'all content, no stack',
    );
    t.match((await read(watch, headers, { data: () => JSON.parse('') })).text, /event: failed\n.*INTERNAL/);
    await t.rejects(read(watch, headers, { data: true }), /data is no function/);
    await t.rejects(read(watch, headers, { date: true }), /no option date/);
  });

  t.test(`${way}: only a lasting error tells the page to give up`, async (t) => {
    for (const [code, name] of [
      ['NOT_FOUND', 'failed'],
      ['DATA_REPLACED', 'failed'],
      ['CANCELLED', 'interrupted'],
      ['DEADLINE', 'interrupted'],
    ] as const) {
      const { text } = await read(async function* () {
        yield Promise.reject(new TaskdError(ErrorCode[code], 'secret'));
      });
      t.equal(text, `:\n\nevent: ${name}\ndata: {"error":{"code":"${code}"}}\n\n`);
    }
  });
}

t.test('a slow browser holds the watch back', async (t) => {
  let count = 0;
  const client = clientWith(async function* () {
    while (++count < 100) yield output;
  });
  const response = Object.assign(new FakeResponse(), { hasRoom: false });
  const sent = sendRunEvents(client, '3:17', { headers: {} }, response);
  await once(response, 'wrote');
  response.emit('drain');
  await once(response, 'wrote');
  response.emit('close');
  await sent;
  t.ok(count <= 2);
});

t.test('an idle stream gets comments, and its watch ends when the browser leaves', async (t) => {
  const leaveBy = async (way: 'abort' | 'cancel'): Promise<void> => {
    let ended: Promise<unknown> | undefined;
    const client = clientWith(async function* ({ signal }) {
      await (ended = once(signal, 'abort'));
      yield Promise.reject(signal.reason);
    });
    const leave = new AbortController();
    const reader = runEventsResponse(client, '3:17', new Request(url, { signal: leave.signal })).body!.getReader();
    for (const which of ['first', 'second'])
      t.equal(Buffer.from((await reader.read()).value!).toString(), ':\n\n', which);
    await (way === 'abort' ? leave.abort() : reader.cancel());
    await ended;
    t.ok((await reader.read()).done);
  };
  await Promise.all([leaveBy('abort'), leaveBy('cancel')]);
});

t.test('each function names the other one if it gets the wrong kind of request', async (t) => {
  await t.rejects(sendRunEvents({} as never, '3:17', new Request(url) as never, {} as never), /use runEventsResponse/);
  t.throws(() => runEventsResponse({} as never, '3:17', { headers: {} } as never), /use sendRunEvents/);
});
