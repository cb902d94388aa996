interface WindowOptions {
  readonly maxInFlight: number;
  readonly queueGroup: string | undefined;
  readonly singleActive?: boolean | undefined;
}

/**
 * Whether this is a queue group member with `maxInFlight: 1`. JetStream has no limit per member, so the client itself
 * must keep later events from overtaking a failed or deferred one.
 */
export function isOneAtATimeMember(options: WindowOptions): boolean {
  return options.maxInFlight === 1 && isSharedGroup(options);
}

/** Whether other instances may be receiving events of the same subscription at the same time. */
export function isSharedGroup({ queueGroup, singleActive }: WindowOptions): boolean {
  return queueGroup !== undefined && singleActive !== true;
}
