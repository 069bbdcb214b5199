import { Worker } from 'taskd/worker';

const worker = new Worker({
  servers: [process.env.TASKD_SERVER ?? '127.0.0.1:7400'],
  app: 'hello',
  processors: {
    greet: async ({ name }, context) => `hello ${name}, at try ${context.attempt}`,
  },
});
worker.on('ready', () => console.log('working'));

// Works until SIGTERM or Ctrl-C. With READINESS_PORT, it answers GET /readyz there.
const { READINESS_PORT } = process.env;
await worker.run({ drainTimeoutMs: 5_000, readinessPort: READINESS_PORT ? Number(READINESS_PORT) : undefined });
