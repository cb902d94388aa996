import { patchMethod } from './patch-method.js';

/**
 * Calls `onLate` when an app sets global pipes, guards, interceptors or filters after its handlers were registered, which
 * then run without them. In an app without HTTP, Nest logs a warning itself.
 */
export function patchLateGlobals({ applicationConfig, container }: NestApp, onLate: (method: string) => void): void {
  if ((container?.getHttpAdapterRef?.() ?? undefined) === undefined) return;
  for (const name of ['useGlobalPipes', 'useGlobalGuards', 'useGlobalInterceptors', 'useGlobalFilters'])
    patchMethod<(this: unknown, ...globals: unknown[]) => unknown>(
      applicationConfig,
      name,
      (original) =>
        function (...globals) {
          if (globals.length > 0) onLate(name);
          return original.apply(this, globals);
        },
    );
}

/** The part of NestMicroservice that is used here. */
interface NestApp {
  /** The HTTP app's own config if the microservice was connected with `inheritAppConfig`. */
  readonly applicationConfig?: object;
  readonly container?: { readonly getHttpAdapterRef?: () => unknown };
}
