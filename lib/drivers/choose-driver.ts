import type { BrokerNames, Driver, DriverFactory } from '../core/driver/driver.js';
import { driverFactoryKey } from '../core/options/connection.js';
import type { ResolvedConnectionOptions, StanDriverChoice } from '../core/options/connection.js';
import type { Clock } from '../core/util/clock.js';
import { stanBroker, StanDriver } from './stan/stan-driver.js';

/**
 * Makes the driver that the options choose; STAN's without a choice. That one always follows the clock of the process: its
 * server tells time by itself.
 */
export function driverFor(options: ResolvedConnectionOptions, clock?: Clock): Driver {
  const { driver } = options;
  if (driver === undefined) return new StanDriver(options);
  // The rule of the option has checked that it is one of ours.
  return (driver as StanDriverChoice & { readonly [driverFactoryKey]: DriverFactory })[driverFactoryKey](
    options,
    clock,
  );
}

/** The names of the broker that the options choose. */
export function brokerNamesOf({ driver }: ResolvedConnectionOptions): BrokerNames {
  if (driver === undefined) return stanBroker;
  const { broker, messagingSystem } = driver;
  return { broker, messagingSystem };
}
