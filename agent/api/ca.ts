/** /v1/ca: the certificate authority for rules inside TLS. */
import { X509Certificate } from 'node:crypto';
import type { Express } from 'express';
import type { api } from '../../base/core/index.ts';
import { plain } from './respond.ts';
import type { AgentState } from './state.ts';

function shown({ authority }: AgentState): api.Authority {
  const certificate = authority.certificate();
  return { certificate, fingerprint: new X509Certificate(certificate).fingerprint256 };
}

export function authorityRoutes(app: Express, state: AgentState): void {
  const rotate = (): Promise<api.Authority> => state.authority.rotate().then(() => shown(state));
  app
    .route('/v1/ca')
    .get(plain(() => shown(state)))
    .post(plain(rotate));
}
