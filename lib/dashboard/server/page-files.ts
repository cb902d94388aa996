/** The bundled page. */
export interface PageFiles {
  readonly script: string;
  readonly style: string;
  /** The version of this package. */
  readonly version: string;
}

/**
 * Bundles the page when the library runs from source. The build replaces this module with one that holds the result
 * as strings (scripts/build-page.mjs), so the package reads no file and works inside an app's bundle.
 */
export async function loadPageFiles(): Promise<PageFiles> {
  const bundler = new URL('../../../scripts/bundle-page.mjs', import.meta.url).href;
  const { bundlePage } = (await import(bundler)) as { bundlePage: () => Promise<PageFiles> };
  return bundlePage();
}
