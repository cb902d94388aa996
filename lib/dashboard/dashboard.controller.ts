import type { IncomingMessage, ServerResponse } from 'node:http';
import { Controller, Get, Inject, Post, Req, Res, SetMetadata, UseGuards, VERSION_NEUTRAL } from '@nestjs/common';
import type { CanActivate, ExecutionContext, Type } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import type { AbstractHttpAdapter } from '@nestjs/core';
import { DashboardHost } from './dashboard-host.js';
import type { StanDashboardGuard, StanDashboardMount } from './dashboard-options.js';
import { routes } from './server/routes.js';
import type { Route } from './server/routes.js';

/** Express extends Node's request and response; Fastify wraps them. */
type Native<Raw> = Raw & { readonly raw?: Raw; readonly body?: unknown; readonly params?: Record<string, string> };

/** Creates a controller with one method for each route, since no wildcard syntax suits both adapters. */
export function createController(mount: StanDashboardMount, guards: readonly StanDashboardGuard[]): Type {
  @Controller({ path: mount.path ?? 'stan', version: VERSION_NEUTRAL })
  // What `@ApiExcludeController()` of @nestjs/swagger sets.
  @SetMetadata('swagger/apiExcludeController', [true])
  @UseGuards(RejectionAudit, ...guards)
  class StanDashboardController {
    constructor(
      @Inject(DashboardHost) private readonly host: DashboardHost,
      @Inject(HttpAdapterHost) private readonly http: HttpAdapterHost,
    ) {
      // Fastify matches "/stan/" only with a wildcard. Express needs none, and would let it hide the app's routes.
      const isFastify = (http.httpAdapter as AbstractHttpAdapter | undefined)?.getType() === 'fastify';
      const paths = isFastify && /[^/]/.test(mount.path ?? 'stan') ? ['', '*'] : '';
      Get(paths)(prototype, 'page', Object.getOwnPropertyDescriptor(prototype, 'page') ?? {});
    }

    async respond(route: Route, request: Native<IncomingMessage>, response: unknown): Promise<void> {
      admitted.add(request);
      const incoming = { raw: request.raw ?? request, native: request, body: request.body };
      const isBelowPage = Boolean(request.params?.['*']);
      const { status, headers, body } = await this.host.server.respond(isBelowPage ? undefined : route, incoming);
      const { httpAdapter } = this.http;
      for (const [name, value] of Object.entries(headers)) httpAdapter.setHeader(response, name, value);
      httpAdapter.reply(response, body, status);
    }
  }

  const { prototype } = StanDashboardController;
  const handlers: object[] = [];
  for (const [route, method] of routes) {
    const name = route === '' ? 'page' : route;
    const value = function (this: StanDashboardController, request: Native<IncomingMessage>, response: unknown) {
      return this.respond(route, request, response);
    };
    Object.defineProperty(value, 'name', { value: name });
    const descriptor = { value, writable: true, configurable: true };
    Object.defineProperty(prototype, name, descriptor);
    Req()(prototype, name, 0);
    // With `@Res()`, an interceptor cannot wrap the response.
    Res()(prototype, name, 1);
    (method === 'GET' ? Get : Post)(route)(prototype, name, descriptor);
    handlers.push(value);
  }
  const before = new Set<unknown>(Reflect.getMetadataKeys(StanDashboardController));
  const controller = Reflect.decorate([...(mount.decorators ?? [])], StanDashboardController) as Type;
  // Many guards read only the metadata of `context.getHandler()`, and admit everyone if it has none.
  for (const key of Reflect.getMetadataKeys(controller) as unknown[]) {
    if (before.has(key) || enhancerKeys.has(key)) continue;
    for (const handler of handlers) Reflect.defineMetadata(key, Reflect.getMetadata(key, controller), handler);
  }
  return controller;
}

/** Nest applies the enhancers of a class to its methods, so a copy would run twice. */
const enhancerKeys = new Set<unknown>(['__guards__', '__interceptors__', '__pipes__', '__exceptionFilters__']);

/** The requests that have passed all guards. */
const admitted = new WeakSet<object>();

/** Runs before the dashboard's guards, to audit the actions that they reject. It never rejects one itself. */
class RejectionAudit implements CanActivate {
  constructor(@Inject(DashboardHost) private readonly host: DashboardHost) {}

  canActivate(context: ExecutionContext): boolean {
    const request = context.switchToHttp().getRequest<Native<IncomingMessage>>();
    if (request.method !== 'POST') return true;
    const native = context.switchToHttp().getResponse<Native<ServerResponse>>();
    const response = native.raw ?? native;
    response.once('close', () => {
      if (admitted.has(request)) return;
      const incoming = { raw: request.raw ?? request, native: request, body: request.body };
      this.host.server.auditRejection(context.getHandler().name as Route, incoming, response.statusCode);
    });
    return true;
  }
}
