import type { ClientStan } from 'nestjs-stan';

/** The part of the vendor client that is used here. */
interface NativeClient {
  readonly nc: { publish(subject: string, body: Buffer): void };
  readonly closeRequests: string;
}

/** Closes another client's session through `client`. The server forgets that client without notifying it. */
export function closeInTheNameOf(client: ClientStan, clientId: string): void {
  const { nc, closeRequests } = client.unwrap<NativeClient>();
  // CloseRequest { string clientID = 1 } of the protocol.
  const id = Buffer.from(clientId);
  nc.publish(closeRequests, Buffer.concat([Buffer.from([0x0a, id.length]), id]));
}
