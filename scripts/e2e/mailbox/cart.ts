/** The flow of `npm run e2e -- mailbox`. It checks the order of its messages itself, so its state stays small. */
import { type DeclaredTask, task } from '../../../src/worker/worker.js';

export interface Item {
  readonly sender: number;
  /** Counts the messages of this sender to this cart, from 0. */
  readonly number: number;
}

export interface Cart {
  readonly user: number;
  /** It restarts after this many messages. */
  readonly turns: number;
  /** For each sender: the number of its messages that were handled. */
  readonly counts: readonly number[];
  /** The first messages that were out of order. */
  readonly wrong: readonly string[];
}

const wrongMax = 10;

export const cart: DeclaredTask<Cart, Cart> = task({
  app: 'shop',
  name: 'cart',
  idempotencyKey: ({ user }: Cart) => String(user),
  idempotencyMs: 0,
  retry: { attemptsMax: 20, delaysMs: [0] },
  async run(args: Cart, { waitFor, setStatus, restart }): Promise<Cart> {
    const [counts, wrong] = [[...args.counts], [...args.wrong]];
    for (let turn = 0; turn < args.turns; turn++) {
      const message = await waitFor<Item>(['add', 'checkout']);
      if (message.name === 'checkout') return { ...args, counts, wrong };
      const { sender, number } = message.value;
      if (number !== counts[sender] && wrong.length < wrongMax)
        wrong.push(`cart ${args.user} got message ${number} of sender ${sender} as its ${counts[sender]}`);
      counts[sender]!++;
      await setStatus(counts.reduce((sum, count) => sum + count));
      await message.reply(message.value);
    }
    return restart({ ...args, counts, wrong });
  },
});
