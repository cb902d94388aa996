/**
 * Calls `onLate` with the name of each method by which an app sets global pipes, guards, interceptors or filters after Nest
 * has set up its handlers, which then run without them. In an app without HTTP Nest itself warns of that.
 */
export function watchLateGlobals({ applicationConfig, container }: NestApp, onLate: (method: string) => void): void {
  const http = container?.getHttpAdapterRef?.() ?? undefined;
  if (applicationConfig === undefined || http === undefined) return;
  for (const name of methods) {
    const original = applicationConfig[name];
    // An own property is the watch of another server of the app.
    if (typeof original !== 'function' || Object.hasOwn(applicationConfig, name)) continue;
    const value = function (this: unknown, ...globals: unknown[]): unknown {
      if (globals.length > 0) onLate(name);
      return Reflect.apply(original, this, globals) as unknown;
    };
    Object.defineProperty(applicationConfig, name, { value, configurable: true, writable: true });
  }
}

const methods = ['useGlobalPipes', 'useGlobalGuards', 'useGlobalInterceptors', 'useGlobalFilters'] as const;

/** The part of Nest's class that is used here (@nestjs/microservices 11.0 to 12.7, nest-microservice). */
export interface NestApp {
  /** The app's own if it was connected with `inheritAppConfig`. */
  readonly applicationConfig?: { readonly [Name in (typeof methods)[number]]?: unknown };
  readonly container?: { readonly getHttpAdapterRef?: () => unknown };
}
