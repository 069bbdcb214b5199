/**
 * Preloaded into the servers of probed-servers.ts. Measures the CPU time of the main thread in each turn of the event
 * loop, which other load on the machine doesn't change. It begins when the server listens.
 *
 * - SIGUSR2 prints the longest turn since the last such signal.
 * - SIGURG collects garbage, and prints the used memory. These collections count for no turn.
 * - SIGALRM ends the process without a shutdown. Unlike after SIGKILL, Node.js still writes its profiles.
 */
import { openSync, readSync } from 'node:fs';
import { isMainThread } from 'node:worker_threads';

function probe(): void {
  const file = openSync('/proc/thread-self/schedstat', 'r');
  const text = Buffer.alloc(64);
  const cpuMs = (): number =>
    Number.parseInt(text.toString('latin1', 0, readSync(file, text, 0, text.length, 0)), 10) / 1e6;
  const print = (answer: object): boolean => process.stdout.write(`${JSON.stringify({ probe: answer })}\n`);
  let isListening = false;
  let beganMs = 0;
  let turnMs = 0;
  const endTurn = (): void => {
    const nowMs = cpuMs();
    if (isListening) turnMs = Math.max(turnMs, nowMs - beganMs);
    else isListening = process.getActiveResourcesInfo().includes('TCPServerWrap');
    beganMs = nowMs;
  };
  setInterval(endTurn, 5).unref();
  process.on('SIGUSR2', () => {
    endTurn();
    print({ turnMs });
    turnMs = 0;
  });
  process.on('SIGURG', () => {
    endTurn();
    // The second collection waits until the buffers of the first are freed.
    for (let i = 0; i < 2; i++) globalThis.gc!();
    const { heapUsed, external } = process.memoryUsage();
    print({ heapBytes: heapUsed, bytes: heapUsed + external });
    beganMs = cpuMs();
  });
  process.on('SIGALRM', () => process.exit(1));
}

if (isMainThread) probe();
