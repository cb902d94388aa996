import { All, Controller, Req, Res } from '@nestjs/common';
import type { ServiceName } from '../../service/service-environment.js';
import { Instances } from './instances.js';

/** The part of Express' request and response that is used here. */
interface GatewayRequest {
  readonly method: string;
  readonly originalUrl: string;
  readonly body: unknown;
}

interface GatewayResponse {
  status(code: number): GatewayResponse;
  type(mime: string): GatewayResponse;
  send(body: string): unknown;
}

/** The message if no instance is reachable. */
const unreachable = 'no instance of this service is running; it is started again in a moment';

/** Forwards requests of the page to the instances of a service in turn, as an ingress does. */
@Controller('api')
export class GatewayController {
  constructor(private readonly instances: Instances) {}

  @All(['tickets', 'tickets/:id'])
  async tickets(@Req() request: GatewayRequest, @Res() response: GatewayResponse): Promise<void> {
    await this.forward('tickets', request, response);
  }

  @All(['orders', 'orders/:id', 'orders/:id/payment', 'sales', 'ticket-copies'])
  async orders(@Req() request: GatewayRequest, @Res() response: GatewayResponse): Promise<void> {
    await this.forward('orders', request, response);
  }

  private async forward(service: ServiceName, request: GatewayRequest, response: GatewayResponse): Promise<void> {
    const path = request.originalUrl.slice('/api'.length);
    for (const url of this.instances.urlsOf(service)) {
      const upstream = await tryInstance(url + path, request);
      if (!upstream) continue;
      response.status(upstream.status).type('application/json').send(upstream.body);
      return;
    }
    response
      .status(503)
      .type('application/json')
      .send(JSON.stringify({ statusCode: 503, message: unreachable }));
  }
}

/**
 * The response of one instance; undefined if the request may safely go to another one, because it was never sent or is
 * read-only.
 */
async function tryInstance(
  url: string,
  { method, body }: GatewayRequest,
): Promise<{ status: number; body: string } | undefined> {
  const hasBody = method === 'POST' || method === 'PATCH';
  try {
    const upstream = await fetch(url, {
      method,
      signal: AbortSignal.timeout(10_000),
      ...(hasBody && { body: JSON.stringify(body ?? {}), headers: { 'content-type': 'application/json' } }),
    });
    return { status: upstream.status, body: await upstream.text() };
  } catch (error) {
    if (method === 'GET' || wasRefused(error)) return undefined;
    const message = 'the instance stopped before it responded: the request may or may not have been executed';
    return { status: 502, body: JSON.stringify({ statusCode: 502, message }) };
  }
}

function wasRefused(error: unknown): boolean {
  const cause = error instanceof Error ? error.cause : undefined;
  return typeof cause === 'object' && cause !== null && 'code' in cause && cause.code === 'ECONNREFUSED';
}
