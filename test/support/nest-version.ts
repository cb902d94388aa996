import { Server } from '@nestjs/microservices';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { versionAbove } from '../../lib/core/errors/installed-version.js';

const installed = createRequire(join(process.env['TEST_DEPENDENCIES'] ?? import.meta.dirname, 'package.json'));

/** The version of a package in this run, which scripts/test-versions.mjs may have replaced. */
export const getInstalledVersion = (name: string): string => versionAbove(dirname(installed.resolve(name)), name)!;

export const nestVersion = getInstalledVersion('@nestjs/microservices');
export const nestMajor = Number.parseInt(nestVersion, 10);

/** They are missing in Nest 10 and 11.0. */
export const hasProcessingHooks = 'setOnProcessingStartHook' in Server.prototype;
export const isNestAtLeast = (version: string): boolean =>
  nestVersion.localeCompare(version, 'en', { numeric: true }) >= 0;
