import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Readable, Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { abortAndWatch, peekReason, wasNoticed } from '../../src/base/noticed-signal.js';
import t from '../support/tap.js';

const reason = new Error('stop');
type Use = (signal: AbortSignal) => unknown;

async function isNoticed(before: Use, after: Use = () => {}): Promise<boolean> {
  const controller = new AbortController();
  await before(controller.signal);
  abortAndWatch(controller, reason);
  await after(controller.signal);
  return wasNoticed(controller.signal);
}

t.test('each way to look at a signal counts after the abort, and none before it', async (t) => {
  const looks: Use[] = [
    (signal) => signal.aborted,
    (signal) => signal.reason,
    (signal) =>
      Promise.resolve()
        .then(() => signal.throwIfAborted())
        .catch(() => {}),
    // Real time: the test needs a timer of Node.js itself.
    (signal) => sleep(1, undefined, { signal }).catch(() => {}),
  ];
  for (const look of looks) t.same([await isNoticed(look), await isNoticed(() => {}, look)], [false, true]);
});

t.test('a look at a signal from AbortSignal.any counts too, whenever that was made', async (t) => {
  const combined = (signal: AbortSignal) => AbortSignal.any([AbortSignal.any([signal]), new AbortController().signal]);
  let made!: AbortSignal;
  const make: Use = (signal) => (made = combined(signal));
  t.equal(await isNoticed(make), false);
  t.equal(await isNoticed(make, () => made.aborted), true);
  t.equal(await isNoticed(make, () => combined(made).aborted), true);
  t.equal(
    await isNoticed(
      () => {},
      (signal) => combined(signal).aborted,
    ),
    true,
  );
  // Real time: the abort ends this sleep.
  t.equal(await isNoticed((signal) => void sleep(60_000, 0, { signal: combined(signal) }).catch(() => {})), true);

  const other = new AbortController();
  const abortOther: Use = (signal) => {
    made = AbortSignal.any([signal, other.signal]);
    other.abort('other');
  };
  t.equal(await isNoticed(abortOther, () => t.equal(made.reason, 'other')), false);
});

t.test('a listener counts if it reads the signal, as that of an interrupted timer does', async (t) => {
  t.equal(await isNoticed((signal) => signal.addEventListener('abort', () => signal.reason)), true);
  // Real time: the abort ends this sleep.
  t.equal(await isNoticed((signal) => void sleep(60_000, undefined, { signal }).catch(() => {})), true);
  t.equal(await isNoticed((signal) => signal.addEventListener('abort', () => {})), false);
});

t.test('calls that have ended before the abort do not count, and fetch is still aborted', async (t) => {
  const server = createServer((request, response) => request.url === '/hang' || response.end('ok'));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close().closeAllConnections());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const ended: Use = async (signal) => {
    for (const given of [signal, signal, AbortSignal.any([signal])]) await (await fetch(url, { signal: given })).text();
    await pipeline(Readable.from(['a']), new Writable({ write: (_, __, done) => done() }), { signal });
  };
  t.equal(await isNoticed(ended), false);
  t.equal(await isNoticed(ended, (signal) => signal.reason), true);

  const controller = new AbortController();
  const derived = AbortSignal.any([controller.signal]);
  const hanging = fetch(`${url}/hang`, { signal: controller.signal });
  await once(server, 'request');
  abortAndWatch(controller, reason);
  await t.rejects(hanging, reason);
  t.equal(derived.reason, reason);
});

t.test("taskd's own reads and a second abort do not count", async (t) => {
  const controller = new AbortController();
  t.equal(peekReason(controller.signal), undefined);
  abortAndWatch(controller, reason);
  abortAndWatch(controller, new Error('again'));
  t.equal(peekReason(controller.signal), reason);
  t.equal(wasNoticed(controller.signal), false);
  t.equal(controller.signal.reason, reason);
});

t.test("an abort that first reads `aborted`, as Deno's does, still calls the listeners", async (t) => {
  class CheckingController extends AbortController {
    override abort(reason: unknown): void {
      if (!this.signal.aborted) super.abort(reason);
    }
  }
  const controller = new CheckingController();
  let calls = 0;
  controller.signal.addEventListener('abort', () => calls++);
  abortAndWatch(controller, new Error('stop'));
  t.strictSame([calls, wasNoticed(controller.signal)], [1, false]);
});
