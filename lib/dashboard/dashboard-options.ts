import type { CanActivate, DynamicModule, FactoryProvider, Type } from '@nestjs/common';
import type { StanAdminOptions } from '../admin/index.js';
import { isRedactableName } from '../admin/shared/redactor.js';
import { traceUrlRule } from '../admin/shared/trace-url.js';
import { InvalidOptionError } from '../core/errors/options.js';
import { parseSetting } from '../core/options/parse-settings.js';
import { assertKnownNames } from '../core/options/read-options.js';
import { isObject } from '../core/options/rules.js';
import { isHostName } from './server/access.js';

/**
 * A Nest guard: a class, which the module instantiates, or an instance.
 * @publicApi
 */
export type StanDashboardGuard = Type<CanActivate> | CanActivate;

/**
 * Where and how the dashboard's controller is mounted.
 * @publicApi
 */
export interface StanDashboardMount extends Pick<DynamicModule, 'imports'> {
  /**
   * The path of the page, below the app's global prefix.
   * @defaultValue 'stan'
   */
  readonly path?: string | undefined;
  /** Applied to the controller, such as `Roles(['admin'])` or `Public()`. Each of its routes gets their metadata too. */
  readonly decorators?: readonly ClassDecorator[] | undefined;
}

/**
 * The options that a factory can return. `Request` is the request type of the app's HTTP adapter.
 * @publicApi
 */
export interface StanDashboardSettings<Request = never> {
  /**
   * `{ password }` is HTTP Basic with any user name. With `'none'`, only loopback names and `allowedHosts` are served.
   * Required unless there are guards.
   */
  readonly auth?: { readonly password: string } | 'none' | undefined;
  /**
   * Actions are allowed only if this is, or returns, `false`.
   * @defaultValue true
   */
  readonly readOnly?: boolean | ((request: Request) => boolean | Promise<boolean>) | undefined;
  /**
   * The name in audit lines, pauses and replayed dead letters.
   * @defaultValue the unverified Basic user name, or else `user@host` of the process
   */
  readonly user?: ((request: Request) => string | undefined) | undefined;
  /**
   * Fields and headers whose name contains one of these words are redacted, in addition to `password`, `passwd`,
   * `secret`, `token`, `jwt`, `authorization`, `cookie`, `apikey` and `privatekey`. Case, `-` and `_` are ignored.
   * The words also apply within strings and error texts.
   */
  readonly redact?: readonly string[] | undefined;
  /**
   * With `false`, payloads and the error texts of services are neither shown nor searched.
   * @defaultValue true
   */
  readonly payloads?: boolean | undefined;
  /** Host names that are served with `auth: 'none'`, besides loopback names. */
  readonly allowedHosts?: readonly string[] | undefined;
  /** Shown in the header and in every dialog, such as `production`. */
  readonly label?: string | undefined;
  /** Links events and dead letters to their traces, such as `https://jaeger.example.com/trace/{traceId}`. */
  readonly traceUrl?: string | undefined;
  /**
   * Each option overrides its default.
   * @defaultValue the broker and store of `StanModule.forRoot()`, and `NATS_MONITORING_URL`
   */
  readonly admin?: StanAdminOptions | undefined;
}

/**
 * The argument of `StanDashboardModule.forRoot()`.
 * @publicApi
 */
export interface StanDashboardOptions<Request = never>
  extends StanDashboardMount, Omit<StanDashboardSettings<Request>, 'auth'> {
  /** Who may use the page and its API: the app's guards, HTTP Basic with any user name, or anyone on loopback. */
  readonly auth: { readonly guards: readonly StanDashboardGuard[] } | { readonly password: string } | 'none';
}

/**
 * The argument of `StanDashboardModule.forRootAsync()`.
 * @publicApi
 */
export interface StanDashboardAsyncOptions<Request = never> extends StanDashboardMount {
  /** Nest reads guards before it runs a factory, so they are set here. */
  readonly guards?: readonly StanDashboardGuard[] | undefined;
  readonly inject?: FactoryProvider['inject'];
  readonly useFactory: (
    ...injected: never[]
  ) => StanDashboardSettings<Request> | Promise<StanDashboardSettings<Request>>;
}

type Rules = Readonly<Record<string, readonly [expected: string, accepts: (value: unknown) => boolean]>>;

const isFunction = (value: unknown): boolean => typeof value === 'function';
const isText = (value: unknown): boolean => typeof value === 'string' && value !== '';
const isListOf = (accepts: (item: unknown) => boolean) => (value: unknown) =>
  Array.isArray(value) && value.every(accepts);
const isGuard = (value: unknown): boolean => isFunction(value) || (isObject(value) && 'canActivate' in value);
const isGuardList = (value: unknown): boolean => isListOf(isGuard)(value) && (value as unknown[]).length > 0;
const hasOnly = (value: unknown, name: string, accepts: (field: unknown) => boolean): boolean =>
  isObject(value) && Object.keys(value).join() === name && accepts(Reflect.get(value, name));
const isOwnAuth = (value: unknown): boolean => value === 'none' || hasOnly(value, 'password', isText);

const mountRules: Rules = {
  path: ['a path such as "ops/events"', (value) => typeof value === 'string' && /^[\w.~/-]+$/.test(value)],
  imports: ['an array of modules', Array.isArray],
  decorators: ['an array of class decorators', isListOf(isFunction)],
};

const settingsRules: Rules = {
  auth: ["{ password } with a password that is not empty, or 'none'; set guards next to useFactory", isOwnAuth],
  readOnly: ['true, false or a function', (value) => typeof value === 'boolean' || isFunction(value)],
  user: ['a function', isFunction],
  redact: ['an array of field names', isListOf(isRedactableName)],
  payloads: ['true or false', (value) => typeof value === 'boolean'],
  allowedHosts: ['an array of host names such as "ops.example.com"', isListOf(isHostName)],
  label: ['a text that is not empty', isText],
  traceUrl: [traceUrlRule.expected, traceUrlRule.accepts],
  admin: ['the options of StanAdmin', isObject],
};

/** @throws InvalidOptionError (STAN_INVALID_OPTION) */
export function assertOptions(options: unknown): void {
  const auth = [
    "{ guards } with at least one guard, { password } with a password that is not empty, or 'none'",
    (value: unknown) => isOwnAuth(value) || hasOnly(value, 'guards', isGuardList),
  ] as const;
  readValid(options ?? {}, { ...mountRules, ...settingsRules, auth }, ['auth'], 'StanDashboardModule.forRoot()');
}

/** @throws InvalidOptionError (STAN_INVALID_OPTION) */
export function assertAsyncOptions(options: unknown): void {
  const rules: Rules = {
    ...mountRules,
    guards: ['an array with at least one guard', isGuardList],
    inject: ['an array of tokens', Array.isArray],
    useFactory: ['a function', isFunction],
  };
  readValid(options, rules, ['useFactory'], 'StanDashboardModule.forRootAsync()');
}

/** @throws InvalidOptionError (STAN_INVALID_OPTION) */
export function readSettings<Settings>(settings: Settings, hasGuards: boolean): Settings {
  return readValid(
    settings,
    settingsRules,
    hasGuards ? [] : ['auth'],
    'the factory of StanDashboardModule.forRootAsync()',
  );
}

function readValid<Options>(options: Options, rules: Rules, required: readonly string[], owner: string): Options {
  assertKnownNames(Object.keys(rules), options, { owner });
  const entries = Object.entries(rules).map(([name, [expected, accepts]]) => {
    const value = parseSetting(Reflect.get(options, name), accepts);
    if ((value === undefined && !required.includes(name)) || accepts(value)) return [name, value];
    // A string in `auth` may be a password.
    const received = name === 'auth' && typeof value === 'string' ? '***' : value;
    throw new InvalidOptionError(name, expected, received, { owner });
  });
  return Object.fromEntries(entries) as Options;
}
