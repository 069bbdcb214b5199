import { randomInt } from 'node:crypto';
import { Body, Controller, Post } from '@nestjs/common';
import { SubmitManyFailed } from 'taskd/client';
import * as v from 'valibot';
import { app, email, minute, Taskd } from './tasks.js';

const login = v.object({ to: email });
const newsletter = v.object({ subject: v.string(), recipients: v.array(v.string()) });

@Controller('mail')
export class MailController {
  constructor(private readonly taskd: Taskd) {}

  /** A login code goes before other mail, and is not sent at all if it would come too late. */
  @Post('login-code')
  sendCode(@Body({ schema: login }) { to }: v.InferOutput<typeof login>) {
    return this.taskd.runs.submit(app, {
      processor: 'sendMail',
      arguments: { to, subject: `Your code is ${randomInt(100_000, 1_000_000)}` },
      priority: 9,
      startWithinMs: 5 * minute,
    });
  }

  /** Each recipient gets a run, so a bad address stops nobody else's mail. The keys make the request safe to repeat. */
  @Post('newsletter')
  async sendNewsletter(@Body({ schema: newsletter }) { subject, recipients }: v.InferOutput<typeof newsletter>) {
    const submitting = this.taskd.runs.submitMany(
      app,
      recipients.map((to) => ({
        processor: 'sendMail',
        arguments: { to, subject },
        idempotencyKey: `${subject} ${to}`,
        retry: { attemptsMax: 3, delaysMs: [60 * minute] },
      })),
    );
    const outcomes = await submitting.catch((error: unknown) => {
      if (error instanceof SubmitManyFailed) return error.outcomes;
      throw error;
    });
    return outcomes.map((each) => (each.status === 'fulfilled' ? each.value : { error: each.reason.message }));
  }
}
