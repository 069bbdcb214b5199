import { Body, Controller, Put } from '@nestjs/common';
import type * as v from 'valibot';
import { Database } from './database.js';
import { app, minute, product, TaskOutbox } from './tasks.js';

@Controller('products')
export class ProductsController {
  constructor(
    private readonly database: Database,
    private readonly outbox: TaskOutbox,
  ) {}

  /** A burst of price changes updates the search index once, with the last price. */
  @Put()
  async put(@Body({ schema: product }) { sku, cents }: v.InferOutput<typeof product>) {
    await this.database.transaction(async (transaction) => {
      await transaction.query('INSERT INTO products VALUES ($1, $2) ON CONFLICT (sku) DO UPDATE SET cents = $2', [
        sku,
        cents,
      ]);
      await this.outbox.submit(transaction, app, {
        processor: 'reindex',
        arguments: { sku, cents },
        debounce: { key: sku, delayMs: minute, maxDelayMs: 10 * minute },
      });
    });
  }
}
