import { SpanKind, SpanStatusCode, trace } from '@opentelemetry/api';
import { RpcException } from '@nestjs/microservices';
import { openTelemetry } from 'nestjs-stan/opentelemetry';
import { firstValueFrom } from 'rxjs';
import { expect, it } from 'vitest';
import { contract } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { startResponder } from '../../support/requests.js';
import { recordTraces } from '../../support/trace-recorder.js';
import { eventually } from '../../support/wait.js';

contract('tracing of requests', (t) => {
  it('makes a client span with a server span as its child, and marks both if the handler fails', async () => {
    const traces = recordTraces();
    const [root, telemetry] = [fresh('price'), openTelemetry()];
    const respond = (isSoldOut: boolean) => {
      if (isSoldOut) throw new RpcException('sold out');
      return trace.getActiveSpan()?.spanContext().spanId;
    };
    await startResponder(t.broker, `${root}.*`, respond, { telemetry });
    const client = await t.client({ telemetry });
    const activeInHandler: unknown = await firstValueFrom(client.send(`${root}.get`, false));
    await expect(firstValueFrom(client.send(`${root}.get`, true))).rejects.toMatchObject({ message: 'sold out' });
    await eventually(() => expect(traces.spans()).toHaveLength(4));

    const [sent, handled] = [traces.named(`send ${root}.get`), traces.named(`process ${root}.*`)];
    expect(handled.map((span) => span.parentSpanContext?.spanId)).toEqual(
      sent.map((span) => span.spanContext().spanId),
    );
    const common = {
      'messaging.system': 'nats',
      'messaging.destination.name': `${root}.get`,
      'server.port': t.broker.port,
      'messaging.client.id': expect.any(String),
    };
    expect(sent[0]?.attributes).toMatchObject({ ...common, 'messaging.operation.type': 'send' });
    expect(handled[0]?.attributes).toMatchObject({
      ...common,
      'messaging.operation.type': 'process',
      'messaging.destination.template': `${root}.*`,
      'messaging.consumer.group.name': expect.any(String),
    });
    expect(handled[0]?.spanContext().spanId).toBe(activeInHandler);
    expect([...sent, ...handled].map(({ kind, status }) => [kind, status.code])).toEqual([
      [SpanKind.CLIENT, SpanStatusCode.UNSET],
      [SpanKind.CLIENT, SpanStatusCode.ERROR],
      [SpanKind.SERVER, SpanStatusCode.UNSET],
      [SpanKind.SERVER, SpanStatusCode.ERROR],
    ]);
  });

  it('replies although the telemetry throws', async () => {
    const subject = fresh('price');
    const request = () => {
      throw new Error('the exporter is broken');
    };
    const telemetry = { publish: request, handle: request, request };
    await startResponder(t.broker, subject, () => 5, { telemetry });
    const client = await t.client({ telemetry });
    expect(await firstValueFrom(client.send(subject, 1))).toBe(5);
  });
});
