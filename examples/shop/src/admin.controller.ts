import { Controller, Delete, Get, type MessageEvent, Param, Post, Put, Sse } from '@nestjs/common';
import { from, map, Observable } from 'rxjs';
import { Database } from './database.js';
import { app, Taskd } from './tasks.js';

/** For the shop's staff. A real shop puts a guard here. */
@Controller('admin')
export class AdminController {
  constructor(
    private readonly database: Database,
    private readonly taskd: Taskd,
  ) {}

  /** While the mail provider is down, mail waits instead of using up its attempts. */
  @Put('mail-pause')
  pauseMail() {
    return this.taskd.apps.pause(app, { processor: 'sendMail' });
  }

  @Delete('mail-pause')
  resumeMail() {
    return this.taskd.apps.resume(app, { processor: 'sendMail' });
  }

  @Post('runs/:id/retry')
  async retryNow(@Param('id') id: string) {
    await this.taskd.runs.retryNow(id);
  }

  @Post('reports')
  report() {
    return this.taskd.jobs.run(app, 'nightly-report');
  }

  /** Passes a run's progress on to a browser, until the run ends or the browser leaves. */
  @Sse('runs/:id')
  watch(@Param('id') id: string): Observable<MessageEvent> {
    return new Observable((subscriber) => {
      const leave = new AbortController();
      from(this.taskd.runs.watch(id, { signal: leave.signal }))
        .pipe(map((event) => ({ type: event.type, data: event })))
        .subscribe(subscriber);
      return () => leave.abort();
    });
  }

  @Get('incidents')
  async incidents() {
    return (await this.database.query('SELECT * FROM incidents')).rows;
  }
}
