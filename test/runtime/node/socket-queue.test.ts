import { closeSync, openSync, writeFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { TLSSocket } from 'node:tls';
import { FileRegion } from '../../../src/runtime/file-region.js';
import { NetError } from '../../../src/runtime/net.js';
import type { KernelCalls, SendProblem } from '../../../src/runtime/node/kernel-calls.js';
import { NodeFileHandle } from '../../../src/runtime/node/node-files.js';
import { RegionSender } from '../../../src/runtime/node/region-sender.js';
import { SocketQueue } from '../../../src/runtime/node/socket-queue.js';
import { temporaryFolder } from '../../support/broker-node.js';
import { MemoryLogger } from '../../support/rpc-pair.js';
import t, { type Test } from '../../support/tap.js';

/** A socket that keeps all written bytes until `drain` is called. */
class FakeSocket {
  readonly _handle = { fd: 3 };
  readonly destroyed = false;
  readonly writable = true;
  writableLength = 0;
  readonly log: string[];
  #callbacks: (() => void)[] = [];

  constructor(log: string[]) {
    this.log = log;
  }
  cork(): void {}
  uncork(): void {}
  end(): void {
    this.log.push('end');
  }
  write(bytes: Uint8Array, callback: () => void): void {
    this.log.push(`write ${bytes.length}`);
    this.writableLength += bytes.length;
    this.#callbacks.push(callback);
  }
  /** Simulates that the system has accepted all written bytes. */
  drain(): void {
    this.writableLength = 0;
    for (const callback of this.#callbacks.splice(0)) callback();
  }
}

const path = join(temporaryFolder(t), 'file');
writeFileSync(path, Buffer.alloc(1 << 20));

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

function setUp(t: Test, answer: (length: number) => number | SendProblem = (length) => length) {
  const log: string[] = [];
  const logger = new MemoryLogger();
  const sender = new RegionSender(logger);
  const kernel = {
    residentBytes: (_file: number, _position: number, length: number) => length,
    sendfile: (_socket: number, _file: number, position: number, length: number) => {
      const sent = answer(length);
      log.push(`sendfile ${position} ${typeof sent === 'number' ? sent : JSON.stringify(sent)}`);
      return sent;
    },
  };
  sender.useKernel(kernel as unknown as KernelCalls);
  const fd = openSync(path, 'r');
  t.teardown(() => closeSync(fd));
  const file = new NodeFileHandle(path, fd);
  const open = () => {
    const socket = new FakeSocket(log);
    const failed: string[] = [];
    const errors: Error[] = [];
    const drained = (): void => {};
    const queue = new SocketQueue(socket as unknown as Socket, sender, drained, (error) => {
      failed.push(error.message);
      errors.push(error);
    });
    return { socket, queue, failed, errors };
  };
  let out = 0;
  const region = (position: number, length: number): FileRegion => {
    out++;
    return new FileRegion(file, position, length, () => void out--);
  };
  return { log, logger, sender, open, region, regionsOut: () => out };
}

t.test('a region is sent only when the queue of the socket is empty', async (t) => {
  const { log, open, region, regionsOut } = setUp(t);
  const { socket, queue } = open();
  queue.add([Buffer.alloc(10), region(7, 100), Buffer.alloc(5), region(50, 1)]);
  queue.end();
  await turn();
  t.same(log, ['write 10']);
  socket.drain();
  await turn();
  t.same(log, ['write 10', 'sendfile 7 100', 'write 5']);
  t.equal(queue.bytes, 1);
  socket.drain();
  t.same(log.slice(3), ['sendfile 50 1', 'end']);
  t.equal(regionsOut(), 0);
});

t.test('with TLS, bytes in the page cache are copied at once, and never go through sendfile', async (t) => {
  const { log, open, region, regionsOut } = setUp(t);
  const { socket, queue } = open();
  const { write, drain } = socket;
  const methods = { write: write.bind(socket), drain: drain.bind(socket) };
  Object.setPrototypeOf(Object.assign(socket, methods), TLSSocket.prototype);
  queue.add([region(0, 256 * 1024 + 100)]);
  t.same(log, ['write 262144']);
  socket.drain();
  t.same(log, ['write 262144', 'write 100']);
  t.equal(regionsOut(), 0);
});

t.test('a full socket gets a few bytes by an ordinary write, and sendfile continues after them', async (t) => {
  const answers: (number | SendProblem)[] = [100, 'full', 'full', 6_000];
  const { log, open, region } = setUp(t, (length) => answers.shift() ?? length);
  const { socket, queue } = open();
  queue.add([region(0, 20_000)]);
  await turn();
  t.same(log, ['sendfile 0 100', 'sendfile 100 "full"', 'write 4096']);
  socket.drain();
  await turn();
  t.same(log.slice(3), ['sendfile 4196 "full"', 'write 4096']);
  socket.drain();
  await turn();
  t.same(
    log.slice(5),
    ['sendfile 8292 6000', 'sendfile 14292 5708'],
    'if sendfile sends only a part, the rest follows',
  );
  t.ok(queue.isEmpty);
});

t.test('a file that is too short and an error of sendfile both end the connection', async (t) => {
  for (const [answer, why] of [
    [0, /shorter/],
    [{ errno: 32 }, /errno 32/],
  ] as const) {
    const { open, region, regionsOut, sender } = setUp(t, () => answer);
    const { queue, failed } = open();
    queue.add([region(0, 20), Buffer.alloc(4), region(1, 1)]);
    t.match(failed, [why]);
    t.equal(regionsOut(), 0);
    t.equal(sender.queued, 0);
    queue.add([region(0, 20)]);
    t.equal(regionsOut(), 0, 'later regions are released immediately');
  }
});

t.test('a peer that disconnected and a file that can not be read each end only one connection', (t) => {
  const gone = setUp(t, () => 'gone');
  const first = gone.open();
  first.queue.add([gone.region(0, 20)]);
  t.match(first.failed, [/the peer disconnected/]);
  t.ok(first.errors[0] instanceof NetError, 'a NetError shows that the peer is the cause');
  const full = setUp(t, () => 'full');
  const second = full.open();
  const file = new NodeFileHandle('/a/file', 1_000_000);
  let isReleased = false;
  second.queue.add([
    new FileRegion(file, 0, 20, () => {
      isReleased = true;
    }),
  ]);
  t.match(second.failed, [/EBADF/]);
  t.notOk(second.errors[0] instanceof NetError);
  t.ok(isReleased);
  const third = full.open();
  third.queue.add([full.region(0, 20)]);
  t.match(full.log.at(-1), /write 20/, 'other connections still work');
  t.end();
});

t.test('if sendfile is not supported, regions are read and written instead', async (t) => {
  const { log, logger, open, region, regionsOut } = setUp(t, () => 'unsupported');
  const { socket, queue } = open();
  queue.add([region(5, 300)]);
  while (log.length < 2) await turn();
  t.same(log, ['sendfile 5 "unsupported"', 'write 300']);
  socket.drain();
  queue.add([region(9, 40)]);
  while (log.length < 3) await turn();
  t.equal(log[2], 'write 40');
  t.equal(regionsOut(), 0);
  t.match(logger.lines, [{ level: 'warn' }]);
});

t.test('each turn sends at most 1 MiB, and all sockets get equal shares', async (t) => {
  const mib = 1024 * 1024;
  let bytes = 0;
  const { open, region } = setUp(t, (length) => {
    bytes += length;
    return length;
  });
  const queues = Array.from({ length: 40 }, () => open().queue);
  for (const queue of queues) queue.add([region(0, 2 * mib)]);
  t.ok(bytes <= mib);
  for (let turns = 1; queues.some(({ isEmpty }) => !isEmpty); turns++) {
    await turn();
    t.ok(bytes <= (turns + 1) * mib, `${bytes} bytes in ${turns} turns`);
    if (turns === 12) {
      const left = queues.slice(1).map((queue) => queue.bytes);
      t.ok(Math.max(...left) - Math.min(...left) <= 3 * 64 * 1024, 'no socket is far ahead of another');
    }
  }
  t.equal(bytes, 80 * mib);
});

t.test('many sockets that closed while they waited for a read do not block other reads', (t) => {
  const sender = new RegionSender(new MemoryLogger());
  const idle = { send: () => 0, tellDrained: () => {} };
  for (let i = 0; i < 6; i++) sender.wantRead({ ...idle, read: () => {} });
  let returned = 0;
  for (let i = 0; i < 20_000; i++) {
    const read = (): void => {
      returned++;
      sender.readDone();
    };
    sender.wantRead({ ...idle, read });
  }
  const gone = { ...idle, read: () => t.fail('a forgotten source was asked to read') };
  sender.wantRead(gone);
  sender.forget(gone);
  let isLast = false;
  sender.wantRead({
    ...idle,
    read: () => {
      isLast = true;
    },
  });
  sender.readDone();
  t.equal(returned, 20_000);
  t.ok(isLast);
  t.end();
});
