import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { BadGatewayException } from '@nestjs/common';
import type { DeadLetter } from 'nestjs-stan';
import { services } from '../../service/service-environment.js';
import type { ServiceName } from '../../service/service-environment.js';
import { readDriver } from '../../service/variables.js';
import type { Instances } from './instances.js';
import { projectFolder } from './project-folder.js';
import type { BusPart } from './shop.js';

/** What the page shows of a dead letter. */
export interface DeadLetterView {
  readonly service: ServiceName;
  /** Its sequence on the service's dead-letter subject. */
  readonly sequence: number;
  readonly event: string;
  readonly handler: string;
  readonly cause: string;
}

/** Lists and replays dead letters the way an operator would: with `nestjs-stan dead-letters`. */
export class DeadLetters {
  /** Kept until something changes, because every read starts a process per service. */
  private cached: Promise<DeadLetterView[]> | undefined;

  constructor(
    private readonly bus: BusPart,
    instances: Instances,
  ) {
    instances.on('deadLettered', () => (this.cached = undefined));
  }

  /** The open dead letters of both services. */
  list(): Promise<DeadLetterView[]> {
    this.cached ??= Promise.all(services.map((service) => this.read(service))).then(
      (lists) => lists.flat(),
      (error: unknown) => {
        this.cached = undefined;
        throw error;
      },
    );
    return this.cached;
  }

  /** Sends the event to the handler that failed on it, and to no other. */
  async replay(service: ServiceName, sequence: number): Promise<void> {
    await this.run(service, 'replay', String(sequence), '--handler').finally(() => (this.cached = undefined));
  }

  private async read(service: ServiceName): Promise<DeadLetterView[]> {
    const entries = JSON.parse(await this.run(service, 'list', '--json')) as {
      sequence: number;
      letter?: DeadLetter;
    }[];
    return entries.flatMap(({ sequence, letter }) => {
      if (letter === undefined) return [];
      const event = `${letter.subject} #${letter.sequence}`;
      return [{ service, sequence, event, handler: letter.handler, cause: letter.error.message }];
    });
  }

  private run(service: ServiceName, ...args: string[]): Promise<string> {
    const program = join(projectFolder(), 'bin', 'nestjs-stan.js');
    const { url, clusterId } = this.bus;
    const env = { ...process.env, NATS_URL: url, NATS_CLUSTER_ID: clusterId, NATS_DRIVER: readDriver(process.env) };
    const command = [program, 'dead-letters', ...args, '--subject', `${service}:dead-letters`];
    return new Promise((resolve, reject) => {
      execFile(process.execPath, command, { env, timeout: 60_000, maxBuffer: 64e6 }, (error, stdout, stderr) => {
        if (error === null) resolve(stdout);
        else reject(new BadGatewayException(`nestjs-stan dead-letters failed: ${stderr.trim() || error.message}`));
      });
    });
  }
}
