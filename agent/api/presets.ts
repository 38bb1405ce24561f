/** /v1/presets: the named lists of items for `weir.egress`. */
import type { Express } from 'express';
import type { api } from '../../base/core/index.ts';
import { queryOf } from './request.ts';
import { pathOf, plain, respond } from './respond.ts';

export interface PresetCalls {
  list(): api.Preset[] | Promise<api.Preset[]>;
  /** Throws UserError PRESET_NOT_FOUND. */
  get(name: string): api.Preset | Promise<api.Preset>;
}

export function presetRoutes(app: Express, presets: PresetCalls): void {
  app.get(
    '/v1/presets',
    plain(() => presets.list()),
  );
  app.get(
    '/v1/presets/:id',
    respond((request) => {
      queryOf(request, []);
      return presets.get(pathOf(request).replace(/^@/, ''));
    }),
  );
}
