/** The parameters of each change of the policy, and the routes that end a pending one. */
import type { Express } from 'express';
import type { api } from '../../base/core/index.ts';
import type { ChangeOptions } from '../policy/repository.ts';
import { flag, integer, single } from './request.ts';
import { plain } from './respond.ts';

export interface RollbackCalls {
  /** Both throw UserError POLICY_NOT_PENDING. */
  confirm(): Promise<api.Revision>;
  undo(): Promise<api.Revision>;
}

export const CHANGE_PARAMETERS = ['force', 'rollbackSeconds'] as const;
const MAX_SECONDS = 86_400;

export function changeOptionsOf(query: Map<string, string[]>): ChangeOptions {
  const seconds = single(query, 'rollbackSeconds');
  return {
    ...(flag(query, 'force') && { force: true }),
    ...(seconds !== undefined && { rollbackSeconds: integer(seconds, 'rollbackSeconds', [1, MAX_SECONDS]) }),
  };
}

export function rollbackRoutes(app: Express, rollback: RollbackCalls): void {
  app.post(
    '/v1/policy/confirm',
    plain(() => rollback.confirm()),
  );
  app.post(
    '/v1/policy/rollback',
    plain(() => rollback.undo()),
  );
}
