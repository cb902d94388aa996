import { IsNumber, IsOptional, IsString, IsUUID, Length, Min } from 'class-validator';
import { VersionedEvent } from './versioned-event.js';

/** Orders the events about a ticket by version, whatever their subject. */
export const ticketVersions = {
  stream: 'ticket',
  key: (event: TicketCreated) => event.id,
  version: (event: TicketCreated) => event.version,
};

/** A ticket is for sale. Its version is 0. */
export class TicketCreated extends VersionedEvent {
  @IsString()
  @Length(1, 80)
  readonly title!: string;

  @IsNumber({ maxDecimalPlaces: 2 })
  @Min(0)
  readonly price!: number;
}

/** The title, price or order of a ticket has changed. Its version is one more than the last. */
export class TicketUpdated extends TicketCreated {
  /** The order that reserves the ticket; null while it is free. */
  @IsOptional()
  @IsUUID()
  readonly orderId: string | null = null;
}
