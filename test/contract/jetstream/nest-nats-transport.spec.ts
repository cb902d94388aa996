// Nest's NATS transport handles requests and this transport handles events, on the same server.
import { Controller } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ClientProxyFactory, MessagePattern, Payload, Transport } from '@nestjs/microservices';
import { durableQueue, ServerStan, StanEventPattern } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { firstValueFrom } from 'rxjs';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { collectingLogger, moduleOf } from '../../support/stan-app.js';
import { eventually, latch } from '../../support/wait.js';

contract(
  "requests over Nest's NATS transport",
  (t) => {
    /** A shop with a request handler and an event handler. */
    async function startShop(requests: string, mayReply: Promise<void> = Promise.resolve()) {
      const root = fresh('shop');
      const placed = `${root}.placed`;
      const seen: string[] = [];
      @Controller()
      class Shop {
        @MessagePattern(`${root}${requests}`, Transport.NATS)
        async price(@Payload() id: number) {
          await mayReply;
          return id * 100;
        }

        @StanEventPattern(placed)
        placed(@Payload() id: number) {
          seen.push(`placed ${id}`);
        }
      }
      const { url: servers } = t.broker;
      const driver = jetstream({ declare: [{ name: root, subjects: [`${root}.>`] }] });
      const logger = collectingLogger();
      const app = await NestFactory.create(moduleOf({ controllers: [Shop] }), { logger });
      cleanUpAfterTest(() => app.close());
      app.connectMicroservice({ transport: Transport.NATS, options: { servers: [servers], queue: root } });
      const subscription = durableQueue(root);
      app.connectMicroservice({ strategy: new ServerStan({ servers, clientId: root, driver, subscription }) });
      await app.startAllMicroservices();
      const nats = ClientProxyFactory.create({ transport: Transport.NATS, options: { servers: [servers] } });
      cleanUpAfterTest(() => nats.close());
      const warnings = () => logger.lines.filter(({ level }) => level === 'warn').map(({ text }) => text);
      const ask = (id: number) => firstValueFrom(nats.send<unknown>(`${root}${requests}`, id));
      return { root, placed, seen, warnings, ask, nats, client: await t.client({ driver }) };
    }

    it('get replies while events are being handled', async () => {
      const { placed, seen, ask, client } = await startShop('-price.get');
      await client.emitAsync(placed, 7);
      expect(await ask(7)).toBe(700);
      await eventually(() => expect(seen).toEqual(['placed 7']));
    });

    it('get their reply from a stream that captures their subject, with a warning', async () => {
      // The handler and the stream race to reply, so the handler is held back.
      const mayReply = latch();
      const { root, ask, warnings } = await startShop('.price.get', mayReply.promise);
      cleanUpAfterTest(() => mayReply.open());
      // The stream's `{ stream, seq }` is not a Nest response, so Nest treats it as an empty one.
      expect(await ask(7).catch(() => undefined)).not.toBe(700);
      await eventually(() =>
        expect(warnings().join('\n')).toContain(
          `Shop.price: the stream "${root}" stores requests to "${root}.price.get"`,
        ),
      );
    });

    it("come from a client whose events reach this transport's handlers unwrapped", async () => {
      const { placed, seen, nats } = await startShop('-price.get');
      nats.emit(placed, 7);
      await eventually(() => expect(seen).toEqual(['placed 7']));
    });
  },
  { clock: 'real', needs: ['nack'] },
);
