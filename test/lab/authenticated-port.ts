/** A rule that requires authentication, for tests of the encryption. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { reaches } from './containers.ts';
import type { LabHost } from './host.ts';
import { until } from './run.ts';

/** Requires authentication for port 80 of the container db, and returns the kinds of the import's warnings. */
export async function requireAuthentication(host: LabHost): Promise<string[]> {
  const file = join(host.machine.folder, 'authentication.yaml');
  const item =
    '{fromEntities: [cluster], toPorts: [{ports: [{port: 80}]}], authentication: {mode: required}}';
  writeFileSync(
    file,
    `{endpointSelector: {matchLabels: {app: db}}, enableDefaultDeny: {ingress: false}, ingress: [${item}]}`,
  );
  const { rules } = await host.weirJson<api.Import>('policy', 'import', file);
  return rules.flatMap(({ warnings }) => warnings.map(({ kind }) => kind));
}

/** Asserts that packets, traces and flows from the container talker to db agree with the state of the encryption. */
export async function expectAuthenticated(host: LabHost, db: string, isEncrypted: boolean): Promise<void> {
  const since = new Date().toISOString();
  assert.equal(await reaches(host, 'talker', db), isEncrypted);
  for (const source of ['container-name:talker', 'reserved:host']) {
    const ends = ['-s', source, '-d', db, '--dport', '80/tcp'];
    const { verdict, reason } = await host.weirJson<api.TraceResult>('policy', 'trace', ...ends);
    assert.equal(verdict, isEncrypted ? 'allowed' : 'denied', reason);
    assert.match(reason, /authenticat/);
  }
  const filters = ['--since', since, '--to-port', '80', isEncrypted ? '--encrypted' : '--unencrypted'];
  const expected = isEncrypted ? /INGRESS ALLOWED .*; encrypted\)$/m : /Authentication required.* DROPPED/;
  await until('the flow is recorded', async () => expected.test(await host.weir('observe', ...filters)));
}
