/** The Node.js workers of both apps. Arguments: `runIn`, the server's port, the proxy's port, and the processors. */
import { Socket } from 'node:net';
import { Worker } from '../../../src/worker/worker.js';
import flow, { processorOptions } from './flow.js';

const [runIn, port, proxyPort, ...names] = process.argv.slice(2);

// The server tells its workers its own address, so `servers` can't lead them through the proxy.
Socket.prototype.connect = new Proxy(Socket.prototype.connect, {
  apply(connect, socket, args) {
    const [options] = args.flat();
    if (String(options.port) === port) options.port = Number(proxyPort);
    return Reflect.apply(connect, socket, args);
  },
});

const code =
  runIn === 'process' ? ({ file: new URL('./flow.js', import.meta.url), runIn, slots: 2 } as const) : { run: flow };
const processors = Object.entries(processorOptions)
  .filter(([name]) => names.includes(name))
  .map(([name, options]) => [name, { ...code, ...options }]);
for (const app of ['stories', 'other']) {
  await new Worker({
    servers: [`127.0.0.1:${port}`],
    app,
    slots: 20,
    processors: { flow: 'file' in code ? code : flow, ...Object.fromEntries(processors) },
  }).start();
}
console.log('ready');
