/**
 * Eight senders give messages to 20 carts, while workers and the server are killed. The load has 50 equal *windows*, and
 * each cart restarts after windows 20 and 40. The kills fall into windows 3 to 22. So the same processes do all the rest,
 * and a leak would show.
 */
import { join } from 'node:path';
import { freePort } from '../../support/programs.js';
import { until } from '../../support/until.js';
import { Processes, type Usage } from '../processes.js';
import { cartsCount, Senders } from './senders.js';

export const windows = 50;
/** Each sender must reach each cart with a signal. */
export const messagesMin = 1_000;
const [killsFrom, killsTo] = [2, 22];

export interface MailboxAccount {
  /** Messages that were not handled once and in their sender's order, and wrong replies. */
  readonly wrong: readonly string[];
  readonly restarts: number;
  /** Calls that a sender has repeated after a kill. */
  readonly repeated: number;
  /** Of the second window, of the one with the longest journals, and of the last. */
  readonly cpuMs: Readonly<Record<'second' | 'fullest' | 'last', Usage>>;
  /** After windows 25 and 45. The journals are equally long then. */
  readonly usedBytes: Readonly<Record<'early' | 'late', Usage>>;
}

/** `messages` is a multiple of `windows`. The kills hit a worker and the server in turn. */
export async function mailboxLoad(
  messages: number,
  kills: number,
  told: (text: string) => void,
): Promise<MailboxAccount> {
  const size = messages / windows;
  const processes = new Processes(await freePort(), join(import.meta.dirname, 'cart-worker.js'));
  const senders = new Senders(processes.address, (20 * size) / cartsCount);
  const reach = async (window: number): Promise<void> => {
    await senders.sendUpTo(window * size, false);
    await senders.untilHandled();
  };
  const cpuMsOf = async (window: number): Promise<Usage> => {
    await reach(window - 1);
    const before = await processes.cpuMs();
    await reach(window);
    const { server, workers } = await processes.cpuMs();
    return { server: server - before.server, workers: workers - before.workers };
  };
  const usedBytesAfter = (window: number): Promise<Usage> => reach(window).then(() => processes.usedBytes());
  try {
    await processes.start();
    const second = await cpuMsOf(2);
    for (let kill = 0; kill < kills; kill++) {
      const total = Math.round((killsFrom + ((kill + 1) / kills) * (killsTo - killsFrom)) * size);
      const killAt = senders.sent + (total - senders.sent) / 4;
      const strike = async (): Promise<void> => {
        await until(`${killAt} messages are sent`, () => senders.sent >= killAt);
        told(`kills ${kill % 2 === 0 ? 'a worker' : 'the server'} after ${senders.sent} messages`);
        await (kill % 2 === 0 ? processes.killWorker() : processes.killServer());
      };
      // No process may be starting when they are closed.
      for (const each of await Promise.allSettled([senders.sendUpTo(total, true), strike()]))
        if (each.status === 'rejected') throw each.reason;
    }
    // Until each client has connected again, its calls may fail.
    await senders.sendUpTo((killsTo + 1) * size, true);
    const early = await usedBytesAfter(25);
    const fullest = await cpuMsOf(40);
    const late = await usedBytesAfter(45);
    const last = await cpuMsOf(windows);
    const restarts = await senders.checkOut();
    const { wrong, repeated } = senders;
    return { wrong, restarts, repeated, cpuMs: { second, fullest, last }, usedBytes: { early, late } };
  } finally {
    await senders.close();
    await processes.close();
  }
}
