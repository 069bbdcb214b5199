/** Stand-ins for the outside services that a real shop calls. They only log. */
import { Injectable, Logger } from '@nestjs/common';

@Injectable()
export class Mailer {
  async send(to: string, subject: string): Promise<void> {
    Logger.log(`to ${to}: ${subject}`, 'Mailer');
  }
}

@Injectable()
export class SearchIndex {
  async put(sku: string, cents: number): Promise<void> {
    Logger.log(`${sku} costs ${cents}`, 'SearchIndex');
  }
}
