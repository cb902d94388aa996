interface WindowOptions {
  readonly maxInFlight: number;
  readonly queueGroup: string | undefined;
  readonly singleActive?: boolean | undefined;
}

/**
 * Whether this is a queue group member with `maxInFlight: 1`. JetStream has no limit per member, so the client itself
 * must keep later events from overtaking a failed or deferred one.
 */
export function isSingleSlotMember({ maxInFlight, queueGroup, singleActive }: WindowOptions): boolean {
  return maxInFlight === 1 && queueGroup !== undefined && singleActive !== true;
}
