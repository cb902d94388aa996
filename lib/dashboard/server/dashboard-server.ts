import type { IncomingMessage } from 'node:http';
import { currentUser } from '../../admin/shared/context.js';
import { errorText } from '../../core/errors/describe.js';
import { printable } from '../../core/errors/printable.js';
import { isObject } from '../../core/options/rules.js';
import { assertKnownHost, assertPassword, assertSameOrigin, readCredentials } from './access.js';
import type { DashboardInfo } from './api-types.js';
import type { DashboardApi } from './dashboard-api.js';
import { HttpError, toHttpError } from './http-error.js';
import { loadPageFiles } from './page-files.js';
import type { PageFiles } from './page-files.js';
import { readQuery } from './parameters.js';
import type { Input } from './parameters.js';
import { readBody } from './read-body.js';
import { isAction } from './routes.js';
import type { ActionRoute, ReadRoute, Route } from './routes.js';

export interface DashboardRequest {
  readonly raw: IncomingMessage;
  /** The adapter's request, for the options `readOnly` and `user`. */
  readonly native: unknown;
  /** The result of the app's body parser, if there is one. */
  readonly body?: unknown;
}

export interface DashboardResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
}

export interface DashboardServerOptions {
  /** `guards` means that the app has already authenticated the request. */
  readonly auth: 'guards' | 'none' | { readonly password: string };
  readonly allowedHosts: readonly string[];
  readonly readOnly: boolean | ((request: never) => boolean | Promise<boolean>);
  readonly user: ((request: never) => string | undefined) | undefined;
  readonly label: string | undefined;
  readonly logger: { log(line: string): void; error(line: string): void };
}

/** Turns requests into responses, for both the Nest module and the command. All access checks are here. */
export class DashboardServer {
  private files: Promise<PageFiles> | undefined;

  constructor(
    private readonly api: DashboardApi,
    private readonly options: DashboardServerOptions,
  ) {}

  /** Never rejects. An `undefined` route gets a 404, after authentication. */
  async respond(route: Route | undefined, request: DashboardRequest): Promise<DashboardResponse> {
    try {
      const name = route?.slice('api/'.length) ?? '';
      if (isAction(name)) return this.toJsonResponse(200, await this.act(name, request));
      const user = this.admit(request);
      if (route === undefined) throw new HttpError(404, 'STAN_NOT_FOUND', 'the dashboard has no such route');
      if (!route.startsWith('api/')) return await this.serveFile(route, request);
      // Reads are checked too, since the app may allow any origin through CORS.
      assertSameOrigin(request.raw.headers);
      if (route === 'api/info') return this.toJsonResponse(200, await this.getInfo(user, request));
      const result = await this.api.read(name as ReadRoute, readQuery(request.raw.url ?? ''));
      return this.toJsonResponse(200, result);
    } catch (error) {
      const known = toHttpError(error);
      if (known === undefined) this.options.logger.error(printable(`${route ?? ''} failed: ${errorText(error)}`));
      const { status, code, message } = known ?? internalError;
      return this.toJsonResponse(status, { code, message });
    }
  }

  /** Audits an action that one of the app's guards has rejected. */
  auditRejection(route: Route, { body }: DashboardRequest, status: number): void {
    const parameters = toAuditParameters(isObject(body) ? (body as Input) : {});
    const outcome = { ...parameters, error: 'STAN_UNAUTHORIZED', message: `rejected with status ${status}` };
    this.audit(route.slice('api/'.length), null, outcome);
  }

  close(): Promise<void> {
    return this.api.close();
  }

  private async act(action: ActionRoute, request: DashboardRequest): Promise<object> {
    let user: string | null = null;
    let input: Input = {};
    try {
      user = this.admit(request);
      assertSameOrigin(request.raw.headers);
      input = await readBody(request.raw, request.body);
      if (await this.isReadOnly(request)) {
        const message = 'the dashboard is read-only; enable actions with readOnly: false, or with --allow-writes';
        throw new HttpError(403, 'STAN_READ_ONLY', message);
      }
      const result = await this.api.act(action, input, user);
      this.audit(action, user, { ...toAuditParameters(input), ...result });
      return result;
    } catch (error) {
      const { code, message } = toHttpError(error) ?? internalError;
      this.audit(action, user, { ...toAuditParameters(input), error: code, message });
      throw error;
    }
  }

  private toJsonResponse(status: number, body: unknown): DashboardResponse {
    return toResponse(status, 'application/json', JSON.stringify(body, this.api.redactResponse));
  }

  /** `user` is null if the request was not authenticated. */
  private audit(action: string, user: string | null, outcome: object): void {
    this.options.logger.log(printable(JSON.stringify({ action, user, ...outcome }, this.api.redactor.redactErrors)));
  }

  /** Authenticates the request, or checks its host if nothing does. Returns the user's name. */
  private admit({ raw, native }: DashboardRequest): string {
    const { auth, allowedHosts, user } = this.options;
    if (auth === 'none') assertKnownHost(raw.headers, allowedHosts);
    if (typeof auth === 'object') assertPassword(raw.headers, auth.password);
    // An app's function may return a numeric id.
    const named = user?.(native as never) as string | number | undefined;
    return printable(
      (String(named ?? '') || readCredentials(raw.headers).user || currentUser()).slice(0, maxUserLength),
    );
  }

  /** Only `false` allows writes, so that a function that returns nothing fails closed. */
  private async isReadOnly({ native }: DashboardRequest): Promise<boolean> {
    const { readOnly } = this.options;
    const decision: unknown = typeof readOnly === 'function' ? await readOnly(native as never) : readOnly;
    return decision !== false;
  }

  private async getInfo(user: string, request: DashboardRequest): Promise<DashboardInfo> {
    const { version } = await this.getFiles();
    const { label = null } = this.options;
    return { version, label, user, readOnly: await this.isReadOnly(request), ...this.api.info };
  }

  private async serveFile(route: Route, { raw }: DashboardRequest): Promise<DashboardResponse> {
    const file = route === '' ? readQuery(raw.url ?? '')['file'] : route;
    if (file !== 'app.js' && file !== 'app.css') return toResponse(200, 'text/html', page);
    const { script, style } = await this.getFiles();
    return file === 'app.js' ? toResponse(200, 'text/javascript', script) : toResponse(200, 'text/css', style);
  }

  private getFiles(): Promise<PageFiles> {
    return (this.files ??= loadPageFiles());
  }
}

const maxUserLength = 200;

const internalError = new HttpError(500, 'STAN_INTERNAL_ERROR', "the request failed; the server's log has the cause");

const auditedNames = 'service queue subject sequence sequences group upTo q target forMs id stream key'.split(' ');

/** Only known names with plain values are logged, so that a request can neither forge a field nor flood the log. */
function toAuditParameters(input: Input): Input {
  const isNumberList = (value: unknown): boolean =>
    Array.isArray(value) && value.length <= 1_000 && value.every((item) => typeof item === 'number');
  const parameters = Object.fromEntries(
    auditedNames.flatMap((name): [string, unknown][] => {
      const value = input[name];
      if (typeof value === 'string') return [[name, value.slice(0, 500)]];
      return typeof value === 'number' || isNumberList(value) ? [[name, value]] : [];
    }),
  );
  return 'payload' in input ? { ...parameters, isEdited: true } : parameters;
}

/** A link with only a query keeps the page's path, whatever prefix or trailing slash a proxy has added or stripped. */
const page = `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>nestjs-stan</title>
<link rel="icon" href="data:,">
<link rel="stylesheet" href="?file=app.css">
<script type="module" src="?file=app.js"></script>
</head>
<body><noscript>The dashboard needs JavaScript.</noscript></body>
</html>
`;

const securityHeaders = {
  'cache-control': 'no-store',
  'x-content-type-options': 'nosniff',
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; " +
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
};

function toResponse(status: number, type: string, body: string): DashboardResponse {
  const challenge = status === 401 && { 'www-authenticate': 'Basic realm="nestjs-stan", charset="UTF-8"' };
  return { status, headers: { ...securityHeaders, 'content-type': `${type}; charset=utf-8`, ...challenge }, body };
}
