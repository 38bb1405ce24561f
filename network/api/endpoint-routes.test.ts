import assert from 'node:assert/strict';
import test from 'node:test';
import { endpointOptions, setAudit } from './endpoint-routes.ts';

/** Returns endpoints in memory. Setting audit mode of the endpoint `broken` fails. */
function endpointsWith(audits: Record<string, boolean>, broken = ''): Parameters<typeof setAudit>[0] {
  return {
    list: () => Object.entries(audits).map(([key, audit]) => ({ key, audit }) as never),
    setAudit: async (key, audit) => {
      if (key === broken) throw new Error('disk full');
      audits[key] = audit;
    },
  };
}

test('audit mode is set on all endpoints of a container', async () => {
  const audits = { front: false, back: true, other: false };
  const endpoints = endpointsWith(audits);
  assert.deepEqual(endpointOptions(endpoints, ['front', 'back']), { policyAuditMode: 'mixed' });
  await setAudit(endpoints, ['front', 'back'], true);
  assert.deepEqual(audits, { front: true, back: true, other: false });
  assert.deepEqual(endpointOptions(endpoints, ['front', 'back']), { policyAuditMode: 'enable' });
  assert.deepEqual(endpointOptions(endpoints, ['other']), { policyAuditMode: 'disable' });
});

test('a failure on one endpoint restores all others', async () => {
  const audits = { front: false, middle: true, back: false };
  const set = setAudit(endpointsWith(audits, 'back'), ['front', 'middle', 'back'], true);
  await assert.rejects(set, /disk full/);
  assert.deepEqual(audits, { front: false, middle: true, back: false });
});
