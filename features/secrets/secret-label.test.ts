import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeError, UserError } from '../../base/core/index.ts';
import type { Member } from '../../network/endpoint/index.ts';
import { withSecretLabel } from './secret-label.ts';
import type { Secret } from './secret.ts';

const SECRET: Secret = { name: 'a', value: 'v', names: ['a.example'], header: { name: 'X', template: '{}' } };

function member(key: string, labels: Member['labels'] = { 'weir.secrets': 'a' }): Member {
  return { key, networkId: 'n', containerId: key, containerName: key, labels, addresses: [] };
}

function setUp() {
  const host = { hasSecret: true, hasProxy: true, isRestoring: false };
  const require = (): Secret => {
    if (host.hasSecret) return SECRET;
    throw new UserError('SECRET_NOT_FOUND', 'no secret a');
  };
  const requireProxy = (): void => {
    if (!host.hasProxy) throw new UserError('PROXY_MISSING', 'no proxy', { hint: 'install it' });
  };
  const policyLabels = Object.assign(host, { requireProxy });
  const next = { join: async () => {}, leave: async () => {} };
  return { host, membership: withSecretLabel({ secrets: { require }, policyLabels }, next) };
}

test('a host without a proxy refuses only containers with secrets', async () => {
  const { host, membership } = setUp();
  host.hasProxy = false;
  await membership.join(member('plain', {}));
  assert.equal(
    await membership.join(member('agent')).catch(describeError),
    'label weir.secrets: no proxy (install it)',
  );
});

test('after a secret is deleted, its container can be renamed and restored, but cannot start again', async () => {
  const { host, membership } = setUp();
  await membership.join(member('running'));
  host.hasSecret = false;
  await membership.join(member('running'));
  host.isRestoring = true;
  await membership.join(member('restored'));
  host.isRestoring = false;
  await membership.leave('running');
  await assert.rejects(membership.join(member('running')), { code: 'SECRET_NOT_FOUND' });
});

test('an error that is not about the label is passed on as it is', async () => {
  const error = new Error('an unexpected state');
  const require = (): never => {
    throw error;
  };
  const options = { secrets: { require }, policyLabels: { isRestoring: false, requireProxy: () => {} } };
  const membership = withSecretLabel(options, { join: async () => {}, leave: async () => {} });
  await assert.rejects(membership.join(member('agent')), (thrown) => thrown === error);
});
