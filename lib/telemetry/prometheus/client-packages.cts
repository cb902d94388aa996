// CommonJS, and a separate file in the package: webpack does not follow `require()` in an ES module.

/**
 * Loads whichever Prometheus clients the app has. Each `require()` is inside a `try`, so that an app with only one of
 * them can still be bundled.
 */
function loadClientPackages(): unknown[] {
  const clients: unknown[] = [];
  try {
    clients.push(require('prom-client'));
  } catch (error) {
    assertNotFound(error);
  }
  try {
    clients.push(require('@prometheus-io/client'));
  } catch (error) {
    assertNotFound(error);
  }
  return clients;
}

function assertNotFound(error: unknown): void {
  if ((error as { readonly code?: unknown }).code !== 'MODULE_NOT_FOUND') throw error;
}

export = loadClientPackages;
