/**
 * The program that each toolchain runs. It submits runs to its own worker, and returns what it has seen. toolchains.ts
 * gives it a server with TLS, and checks the result.
 */
import { existsSync } from 'node:fs';
import { isTaskdError, TaskdClient } from 'taskd/client';
import { startServer } from 'taskd/server';
import { Worker } from 'taskd/worker';

const { TASKD_SERVER: servers, APP: app, FOLDER: folder } = process.env;
const file = `${folder}/processor.mjs`;

const signal = () => {
  let send;
  const sent = new Promise((resolve) => (send = resolve));
  return { send, sent };
};

/** What can't work must fail at once, with the remedy. */
const refusal = (error) =>
  isTaskdError(error) && /as external|with Node\.js/.test(error.message) ? 'refused' : String(error);

export async function main() {
  // If the program hangs, its output shows how far it has come.
  const note = (all, name, value) => {
    process.stderr.write(`saw ${name}\n`);
    return Reflect.set(all, name, value);
  };
  const seen = new Proxy({}, { set: note });
  const client = new TaskdClient({ servers });
  const submit = async (processor, args) =>
    (await client.runs.submit(app, { processor, arguments: args, retry: { attemptsMax: 1 } })).id;
  const outcome = async (id) => {
    const run = await client.runs.result(await id);
    return run.state === 'SUCCEEDED' ? run.value : `${run.state} ${run.error ?? ''}`.trim();
  };

  /** A run can end before its processor gives the signal, for example if its lease is lost on a busy machine. */
  const during = async (id, { sent }) => {
    const ended = await Promise.race([sent, outcome(id)]);
    if (ended !== undefined) throw new Error(`the run ${id} has ended too early: ${ended}`);
  };

  let charges = 0;
  const [inStep, begun, draining] = [signal(), signal(), signal()];
  const processors = {
    echo: (text) => text,
    inline: { file },
    async flow(_, { step, sleep, waitFor, call }) {
      await step('charge', () => ++charges);
      await Promise.race([sleep('pause', 20), waitFor('never')]);
      return `${await call('child', { processor: 'echo', arguments: 'charged' })} ${charges}`;
    },
    // The cancel rejects a promise that nothing handles. That must not end the process.
    async cancelled(_, { step, sleep, signal }) {
      void (async () => await sleep('forgotten', 3_600_000))();
      await step('work', () => {
        inStep.send();
        return new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));
      });
    },
    // The file appears when the watchdog has told the server that this thread is blocked.
    block() {
      const cell = new Int32Array(new SharedArrayBuffer(4));
      for (let i = 0; i < 600; i++) {
        if (existsSync(`${folder}/${app}.seen`)) return 'reported';
        Atomics.wait(cell, 0, 0, 50);
      }
      return 'not reported';
    },
    async last() {
      begun.send();
      await draining.sent;
      return 'finished';
    },
  };
  const hosted = { thread: { file, runIn: 'thread' }, process: { file, runIn: 'process' } };
  let worker;
  try {
    worker = new Worker({ servers, app, processors: { ...processors, ...hosted } });
  } catch (error) {
    seen.thread = seen.process = refusal(error);
    worker = new Worker({ servers, app, processors });
  }
  await worker.start();

  const large = 'ü'.repeat(100_000);
  seen.large = (await outcome(submit('echo', large))) === large;
  seen.flow = await outcome(submit('flow'));
  seen.inline = await outcome(submit('inline', 21));
  for (const name of ['thread', 'process']) {
    if (name in seen) continue;
    const id = await submit(name, 21);
    seen[name] = [await outcome(id)];
    for await (const { text } of client.runs.logs(id, { follow: true })) seen[name].push(text);
  }
  const cancelled = await submit('cancelled');
  await during(cancelled, inStep);
  await client.runs.cancel(cancelled);
  seen.cancel = (await client.runs.result(cancelled)).state;
  seen.block = await outcome(submit('block'));
  const last = await submit('last');
  await during(last, begun);
  const drained = worker.drain();
  draining.send();
  await drained;
  seen.drain = await outcome(last);
  seen.server = startServer === undefined ? 'none' : await embedded().catch(refusal);
  await client.close();
  return seen;
}

/** This also covers connections without TLS. */
async function embedded() {
  const server = await startServer({ data: `${folder}/${app}.data` });
  const client = new TaskdClient({ servers: server.servers });
  try {
    const { id } = await client.runs.submit(app, { processor: 'none' });
    return (await client.runs.get(id)).state;
  } finally {
    await client.close();
    await server.close();
  }
}
