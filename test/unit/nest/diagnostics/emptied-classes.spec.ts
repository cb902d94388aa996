import { Controller, Module, ValidationPipe } from '@nestjs/common';
import type { ValidationPipeOptions } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Ctx, Payload } from '@nestjs/microservices';
import { IsString } from 'class-validator';
import { expect, it } from 'vitest';

import { ServerStan, StanContext, StanEventPattern } from '../../../../lib/index.js';
import { FakeDriver } from '../../../support/fake-driver.js';
import { collectingLogger } from '../../../support/stan-app.js';

class Plain {
  title!: string;
}
class Base {
  @IsString()
  title!: string;
}
class Checked extends Base {}

@Controller()
class Listener {
  @StanEventPattern('plain')
  plain(@Payload() _data: Plain, @Ctx() _context: StanContext): void {
    // Never called: the warning is logged at startup.
  }

  @StanEventPattern('checked')
  checked(@Payload() _data: Checked): void {
    // As above.
  }

  @StanEventPattern('text')
  text(@Payload('title') _title: string): void {
    // As above.
  }
}

async function warningsWith(options: ValidationPipeOptions): Promise<string[]> {
  @Module({ controllers: [Listener] })
  class AppModule {}
  const logger = collectingLogger();
  const strategy = new ServerStan(
    { clusterId: 'shop', clientId: 'orders', subscription: { durableName: false } },
    () => new FakeDriver(),
  );
  const app = await NestFactory.createMicroservice(AppModule, { strategy, logger });
  app.useGlobalPipes(new ValidationPipe(options));
  await app.listen();
  await app.close();
  return logger.lines.map(({ text }) => text).filter((text) => text.includes('whitelist'));
}

it('warns at startup about a class whose properties a pipe would all strip', async () => {
  expect(await warningsWith({ whitelist: true, transform: true })).toEqual([
    expect.stringMatching(/Listener\.plain gets an empty object.* Plain has none/),
  ]);
  expect(await warningsWith({ whitelist: true, forbidNonWhitelisted: true })).toEqual([]);
  expect(await warningsWith({ transform: true })).toEqual([]);
});
