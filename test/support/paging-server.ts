/** A server with pages of two items, for the Python tests. It prints its HTTP port, and stops when its input ends. */
import { openHttpServer } from './http-server.js';

const teardown = (stop: () => unknown): void => void process.stdin.resume().once('end', stop);
const { port } = await openHttpServer({ teardown }, { pageSizeMax: 2 });
process.stdout.write(`${port}\n`);
