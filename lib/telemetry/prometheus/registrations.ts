import { Logger } from '@nestjs/common';
import type { Registry } from '@prometheus-io/client';

/**
 * The names that the package's metrics have in the app's registry. A release may add a metric whose name the app already uses,
 * and the registry throws for a second one. So the app's metric wins, whichever is created first.
 */
export class Registrations {
  private readonly names = new Set<string>();
  private restore: (() => void) | undefined;

  constructor(private readonly registry: Registry) {}

  /** Returns the `registers` of a new metric: none if the name is taken. */
  claim(name: string): Registry[] {
    if (this.registry.getSingleMetric(name) !== undefined) {
      warnOfClash(name);
      return [];
    }
    this.names.add(name);
    return [this.registry];
  }

  /** Call it once all metrics are created. Nest creates providers in no fixed order, so the app's may follow. */
  yieldToLaterMetrics(): void {
    const { registry, names } = this;
    // eslint-disable-next-line @typescript-eslint/unbound-method -- it is called with its registry
    const original = registry.registerMetric;
    const wrapper: typeof original = (metric) => {
      const { name } = metric as unknown as { readonly name: string };
      if (registry.getSingleMetric(name) !== metric && names.delete(name)) {
        if (registry.getSingleMetric(name) !== undefined) warnOfClash(name);
        registry.removeSingleMetric(name);
      }
      Reflect.apply(original, registry, [metric]);
    };
    registry.registerMetric = wrapper;
    this.restore = () => {
      if (registry.registerMetric === wrapper) registry.registerMetric = original;
    };
  }

  /** Leaves the app's metrics in the registry. */
  removeAll(): void {
    for (const name of this.names) this.registry.removeSingleMetric(name);
    this.names.clear();
    this.restore?.();
  }
}

function warnOfClash(name: string): void {
  new Logger('StanMetrics').warn(
    `the app has its own metric "${name}", so the one of nestjs-stan is not exported: rename yours, or set another prefix`,
  );
}
