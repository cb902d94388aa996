import type { MessageEvent } from '@nestjs/common';
import {
  Body,
  Controller,
  Get,
  HttpCode,
  NotFoundException,
  Param,
  ParseIntPipe,
  Patch,
  Post,
  Sse,
} from '@nestjs/common';
import type { Observable } from 'rxjs';
import { services } from '../../service/service-environment.js';
import type { FlowEntry } from '../instance/service-messages.js';
import { DeadLetters } from './dead-letters.js';
import type { DeadLetterView } from './dead-letters.js';
import { FaultsRequest } from './faults-request.js';
import { FlowFeed, remembered } from './flow-feed.js';
import { Instances } from './instances.js';
import { Lag } from './lag.js';
import type { LagPerService } from './lag.js';
import type { InstanceView, ServiceInstance } from './service-instance.js';
import { Surroundings } from './surroundings.js';

/** Requests of the page to the supervisor itself. */
@Controller('api')
export class PageController {
  constructor(
    private readonly instances: Instances,
    private readonly feed: FlowFeed,
    private readonly surroundings: Surroundings,
    private readonly lag: Lag,
    private readonly deadLetters: DeadLetters,
  ) {}

  /** Where the event bus and the database are. */
  @Get('surroundings')
  describe(): Surroundings {
    return this.surroundings;
  }

  /** How many events each service still has to handle; empty if that is unknown. */
  @Get('lag')
  perService(): Promise<LagPerService> {
    return this.lag.perService();
  }

  /** What happened in one trace, as far as it is remembered here. */
  @Get('traces/:id')
  trace(@Param('id') id: string): readonly FlowEntry[] {
    const entries = this.feed.ofTrace(id);
    if (entries.length > 0) return entries;
    throw new NotFoundException(
      `this trace has expired: the playground keeps only its last ${remembered} lines of events, and none after a restart`,
    );
  }

  @Get('dead-letters')
  listDeadLetters(): Promise<DeadLetterView[]> {
    return this.deadLetters.list();
  }

  @Post('dead-letters/:service/:sequence/replay')
  @HttpCode(202)
  async replay(@Param('service') name: string, @Param('sequence', ParseIntPipe) sequence: number): Promise<void> {
    const service = services.find((known) => known === name);
    if (service === undefined || sequence < 1)
      throw new NotFoundException(`there is no dead letter ${sequence} of ${name}`);
    await this.deadLetters.replay(service, sequence);
  }

  @Get('instances')
  list(): InstanceView[] {
    return this.instances.views();
  }

  /** The last events, and then each as it happens: `flow`, `totals`, `instances`, `dead-letters` and `trace-expired`. */
  @Sse('flow')
  flow(): Observable<MessageEvent> {
    return this.feed.open();
  }

  @Post('instances/:name/kill')
  @HttpCode(202)
  kill(@Param('name') name: string): InstanceView {
    const instance = this.find(name);
    instance.kill();
    return instance.view();
  }

  @Patch('instances/:name/faults')
  @HttpCode(202)
  setFaults(@Param('name') name: string, @Body() faults: FaultsRequest): InstanceView {
    const instance = this.find(name);
    instance.setFaults(faults);
    return instance.view();
  }

  private find(name: string): ServiceInstance {
    const instance = this.instances.find(name);
    if (!instance) throw new NotFoundException(`there is no instance ${name}`);
    return instance;
  }
}
