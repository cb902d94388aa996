// Nest's NATS transport handles requests and this transport handles events, on the same server.
import { Controller } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ClientProxyFactory, EventPattern, MessagePattern, Payload, Transport } from '@nestjs/microservices';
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
    /** A shop with a request handler, an event handler, and a handler that specifies no transport. */
    async function startShop(requests: string, mayReply: Promise<void> = Promise.resolve()) {
      const root = fresh('shop');
      const [placed, paid] = [`${root}.placed`, `${root}.paid`];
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

        @EventPattern<string>(paid)
        paid(@Payload() id: number) {
          seen.push(`paid ${id}`);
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
      return { root, placed, paid, seen, warnings, ask, client: await t.client({ driver }) };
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

    it('a plain @EventPattern runs on both transports, with a warning', async () => {
      const { paid, seen, warnings, client } = await startShop('-price.get');
      await client.emitAsync(paid, 7);
      await eventually(() => expect(seen).toEqual(['paid 7', 'paid 7']));
      await eventually(() => expect(warnings().filter((text) => text.includes('handled twice'))).toHaveLength(1));
      expect(warnings().join('\n')).toContain('Shop.paid has a plain @EventPattern');
    });
  },
  { clock: 'real', needs: ['nack'] },
);
