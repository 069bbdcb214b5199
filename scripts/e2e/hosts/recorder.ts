/**
 * A router of `npm run e2e -- hosts`: passes connections on to another host, and looks for secrets in what it sees.
 * Arguments: HOST:PORT SECRET… It prints how many bytes passed, and how often it saw a secret, when it gets SIGTERM.
 */
import { connect, createServer, type Socket } from 'node:net';

const [target = '', ...secrets] = process.argv.slice(2);
const [host, port] = target.split(':');
let bytes = 0;
let seen = 0;

function pass(from: Socket, to: Socket): void {
  let tail = '';
  from.on('data', (chunk: Buffer) => {
    bytes += chunk.length;
    const text = tail + chunk.toString('latin1');
    for (const secret of secrets) if (text.includes(secret)) seen++;
    tail = text.slice(-500);
    to.write(chunk);
  });
  from.on('end', () => to.end());
  from.on('error', () => to.destroy());
}

const server = createServer({ allowHalfOpen: true }, (socket) => {
  const onward = connect({ host: host!, port: Number(port), allowHalfOpen: true });
  pass(socket, onward);
  pass(onward, socket);
});
server.listen(7400, '0.0.0.0', () => process.stdout.write('passing on\n'));
process.once('SIGTERM', () => {
  process.stdout.write(`${JSON.stringify({ bytes, seen })}\n`, () => process.exit(0));
});
