/** /v1/cluster and /v1/health. */
import type { Express } from 'express';
import { backupOf, flag, joinRequestOf, newClusterOf, policyBody, queryOf, smallBody } from './request.ts';
import { pathOf, plain, respond } from './respond.ts';
import type { AgentState } from './state.ts';

export function clusterRoutes(app: Express, state: AgentState): void {
  app.get(
    '/v1/health',
    plain(() => state.health()),
  );
  app.get(
    '/v1/cluster',
    plain(() => state.cluster()),
  );
  app.post(
    '/v1/cluster',
    respond((request) => state.createCluster(newClusterOf(request))),
  );
  app.post(
    '/v1/cluster/recovery',
    respond((request) => state.recoverCluster(newClusterOf(request))),
  );
  app.delete(
    '/v1/cluster',
    respond((request) => state.leaveCluster({ force: flag(queryOf(request, ['force']), 'force') })),
  );
  app.delete(
    '/v1/cluster/members/:id',
    respond((request) => {
      queryOf(request, []);
      return state.evictMember(pathOf(request));
    }),
  );
  app.get(
    '/v1/cluster/backup',
    plain(() => state.backUpCluster()),
  );
  app.post(
    '/v1/cluster/backup',
    policyBody,
    respond((request) =>
      state.createCluster({ ...newClusterOf(request, ['force']), backup: backupOf(request) }),
    ),
  );
  app.post(
    '/v1/cluster/members',
    smallBody,
    respond((request) => {
      queryOf(request, []);
      return state.joinCluster(joinRequestOf(request));
    }),
  );
  app.post(
    '/v1/cluster/tokens',
    respond((request) => state.createToken({ rotate: flag(queryOf(request, ['rotate']), 'rotate') })),
  );
}

export function encryptionRoutes(app: Express, state: AgentState): void {
  app
    .route('/v1/cluster/encryption')
    .get(plain(() => state.encryption()))
    .post(plain(() => state.changeEncryption('on')))
    .delete(plain(() => state.changeEncryption('off')));
  app.route('/v1/cluster/encryption/keys').post(plain(() => state.changeEncryption('rotate')));
}
