import { Controller, Get, Header } from '@nestjs/common';
import { register } from '@prometheus-io/client';

/** What Prometheus scrapes. */
@Controller('metrics')
export class MetricsController {
  @Get()
  @Header('content-type', register.contentType)
  metrics(): Promise<string> {
    return register.metrics();
  }
}
