import { Injectable } from '@nestjs/common';

/** Stands in for a mail provider. */
@Injectable()
export class Mailer {
  async send(text: string): Promise<void> {
    console.log(`mail: ${text}`);
  }
}
