import { Injectable } from '@nestjs/common';
import type { Processors, TaskContext } from 'taskd/worker';
import type * as v from 'valibot';
import { Database } from './database.js';
import { Mailer, SearchIndex } from './providers.js';
import { day, mail, order, product, type Tasks } from './tasks.js';

type Context = TaskContext<Tasks>;

@Injectable()
export class ShopProcessors {
  constructor(
    private readonly database: Database,
    private readonly mailer: Mailer,
    private readonly index: SearchIndex,
  ) {}

  readonly all: Required<Processors<Tasks>> = {
    checkout: {
      schema: order,
      stepRetry: { attemptsMax: 10 },
      run: (args, context) => this.checkout(args, context),
    },
    reindex: { schema: product, run: ({ sku, cents }) => this.index.put(sku, cents) },
    sendMail: { schema: mail, run: ({ to, subject }) => this.mailer.send(to, subject) },
    salesReport: (_, context) => this.salesReport(context),
  };

  /** Lasts for a week, through restarts, and holds no slot while it waits. */
  private async checkout({ id, customer }: v.InferOutput<typeof order>, { step, waitFor, call, sleep }: Context) {
    const tell = (subject: string) => call(subject, { processor: 'sendMail', arguments: { to: customer, subject } });

    if ((await waitFor('paid', { timeoutMs: day })) === undefined) {
      await step('cancel', () => this.setStatus(id, 'cancelled'), { cancellable: false });
      return 'cancelled';
    }
    await step('confirm', () => this.setStatus(id, 'paid'));
    await tell('Your receipt');
    await sleep('delivery', 7 * day);
    await tell('How was your order?');
    return 'completed';
  }

  private async setStatus(id: number, status: 'paid' | 'cancelled') {
    await this.database.query('UPDATE orders SET status = $2 WHERE id = $1', [id, status]);
  }

  private async salesReport({ progress }: Context) {
    const { rows } = await this.database.query<{ cents: number }>(
      "SELECT coalesce(sum(cents), 0) AS cents FROM orders WHERE status = 'paid'",
    );
    const { cents } = rows[0];
    progress(0.5, 'counted');
    await this.mailer.send('owner@example.com', `Sales so far: ${cents} cents`);
    return { cents };
  }
}
