import { type BeforeApplicationShutdown, Injectable, Logger, type OnApplicationBootstrap } from '@nestjs/common';
import { Database } from './database.js';
import { app, Taskd } from './tasks.js';

const saveCursor = 'INSERT INTO cursors VALUES ($1, $2) ON CONFLICT (app) DO UPDATE SET cursor = $2';

/** Records each run that has failed for good, exactly once, also if it ended while this process was down. */
@Injectable()
export class Incidents implements OnApplicationBootstrap, BeforeApplicationShutdown {
  private readonly stop = new AbortController();
  private following?: Promise<void>;

  constructor(
    private readonly database: Database,
    private readonly taskd: Taskd,
  ) {}

  async onApplicationBootstrap() {
    const { rows } = await this.database.query<{ cursor: string }>('SELECT cursor FROM cursors WHERE app = $1', [app]);
    const after = rows[0]?.cursor ?? (await this.taskd.apps.events(app).cursor());
    await this.database.query(saveCursor, [app, after]);
    this.following = this.follow(after).catch((error) => {
      if (!this.stop.signal.aborted) Logger.error(`no incidents are recorded until a restart: ${error}`, 'Incidents');
    });
  }

  async beforeApplicationShutdown() {
    this.stop.abort();
    await this.following;
  }

  private async follow(after: string) {
    for await (const { cursor, run } of this.taskd.apps.events(app, { after, signal: this.stop.signal })) {
      await this.database.transaction(async (transaction) => {
        if (run.state === 'DEAD' || run.state === 'TIMED_OUT') {
          await transaction.query('INSERT INTO incidents VALUES ($1, $2, $3)', [run.id, run.processor, run.error]);
        }
        await transaction.query(saveCursor, [app, cursor]);
      });
    }
  }
}
