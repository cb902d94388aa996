// @module-tag slow
import { ValidationPipe } from '@nestjs/common';
import { Transform } from 'class-transformer';
import { IsInt } from 'class-validator';
import { defineRequests } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { findChangedProperties } from '../../lib/core/payload/payload-changes.js';
import { contract } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { createController } from '../support/piped-handler.js';

class Cents {
  @Transform(({ value }) => value * 100) @IsInt() amount!: number;
}

contract('a request that a handler keeps', (t) => {
  it.each([
    ['holds no copy of its message without a pipe', [], false],
    ['holds the input for the trial if a ValidationPipe gets its class', [new ValidationPipe()], true],
  ])('%s', async (_, pipes, hasInput) => {
    const subject = fresh('pay');
    let kept: unknown;
    const Pattern = defineRequests({ [subject]: { request: Cents } }).MessagePattern(subject);
    await t.app({
      controllers: [createController(Pattern, { type: Cents }, (data) => void (kept = data))],
      server: { answerRequests: true },
      configure: (app) => app.useGlobalPipes(...pipes),
    });
    await (await t.client()).sendAsync(subject, { amount: 1 });
    expect(kept).toEqual({ amount: 100 });
    // Only the input shows that the contract has converted a property.
    expect(findChangedProperties(kept, { amount: 10_000 })).toEqual(hasInput ? ['amount'] : []);
  });
});
