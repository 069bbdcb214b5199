/**
 * The least that a durable submit can cost: a server that writes each message with O_DSYNC, and then sends it back.
 *   sync-echo.js FOLDER        the server; prints its port
 *   sync-echo.js FOLDER PORT   its load process, for `bench jobs --steady`
 */
import { constants, openSync, write, writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { join } from 'node:path';
import { PacedStarts } from './paced-starts.js';

const [folder, port] = process.argv.slice(2);
/** About the size of a submit and its lease. */
const record = Buffer.alloc(256, 1);
const fileBytes = 4 * 1024 * 1024;

if (port === undefined) {
  const path = join(folder!, 'log');
  // Overwriting is faster than appending, because the size of the file doesn't change.
  writeFileSync(path, Buffer.alloc(fileBytes), { flush: true });
  const fd = openSync(path, constants.O_RDWR | constants.O_DSYNC);
  let position = 0;
  const server = createServer({ noDelay: true }, (socket) => {
    socket.on('data', (message) => {
      position = (position + record.length) % fileBytes;
      write(fd, record, 0, record.length, position, (error) => {
        if (error) throw error;
        socket.write(message);
      });
    });
  });
  server.listen(0, '127.0.0.1', () => process.stdout.write(`${(server.address() as AddressInfo).port}\n`));
} else {
  const socket = connect({ host: '127.0.0.1', port: Number(port), noDelay: true });
  const starts = new PacedStarts((atMs) => socket.write(new Uint8Array(Float64Array.of(atMs).buffer)));
  socket.on('data', (bytes: Buffer) => {
    for (let at = 0; at < bytes.length; at += 8) starts.started(bytes.readDoubleLE(at));
  });
  await starts.measureOnSignal();
}
