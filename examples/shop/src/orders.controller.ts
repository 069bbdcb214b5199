import { Body, Controller, Get, NotFoundException, Param, ParseIntPipe, Post } from '@nestjs/common';
import * as v from 'valibot';
import { Database } from './database.js';
import { app, email, Taskd, TaskOutbox } from './tasks.js';

const newOrder = v.object({ customer: email, sku: v.string() });
const payment = v.object({ eventId: v.string() });

@Controller('orders')
export class OrdersController {
  constructor(
    private readonly database: Database,
    private readonly outbox: TaskOutbox,
    private readonly taskd: Taskd,
  ) {}

  /** The order and its checkout are stored in one transaction, so there is never one without the other. */
  @Post()
  place(@Body({ schema: newOrder }) { customer, sku }: v.InferOutput<typeof newOrder>) {
    return this.database.transaction(async (transaction) => {
      const { rows } = await transaction.query<{ id: number }>(
        'INSERT INTO orders (customer, sku, cents) SELECT $1, sku, cents FROM products WHERE sku = $2 RETURNING id',
        [customer, sku],
      );
      if (rows.length === 0) throw new NotFoundException(`there is no product ${sku}`);
      const { id } = rows[0];
      await this.outbox.submit(transaction, app, {
        processor: 'checkout',
        arguments: { id, customer },
        idempotencyKey: `order-${id}`,
      });
      return { id };
    });
  }

  @Get(':id')
  async get(@Param('id', ParseIntPipe) id: number) {
    const { rows } = await this.database.query('SELECT * FROM orders WHERE id = $1', [id]);
    if (rows.length === 0) throw new NotFoundException(`there is no order ${id}`);
    return rows[0];
  }

  /** The payment provider's webhook. It may arrive twice, and the provider repeats it after an error. */
  @Post(':id/payment')
  async pay(@Param('id', ParseIntPipe) id: number, @Body({ schema: payment }) body: v.InferOutput<typeof payment>) {
    await this.taskd.runs.signal({ app, idempotencyKey: `order-${id}` }, 'paid', null, {
      idempotencyKey: body.eventId,
    });
  }
}
