import assert from 'node:assert/strict';
import { test } from 'node:test';
import { UserError } from '../../base/core/index.ts';
import type { Member } from './contract.ts';
import { appHost, fakeHost } from './host.test-support.ts';

/** Records the members of networks, and refuses containers with the label `wrong`. */
function memberList() {
  const members = new Map<string, Member>();
  return {
    members,
    join: async (member: Member): Promise<void> => {
      if (member.labels['wrong'] !== undefined) throw new UserError('SERVICE_INVALID', 'wrong label');
      members.set(member.key, member);
    },
    leave: async (key: string): Promise<void> => void members.delete(key),
  };
}

test('reports containers that join and leave a network', async () => {
  const list = memberList();
  const host = await appHost({}, list);
  await host.run('web-app', 'n-app', '10.210.0.2', '/ns/web');
  assert.deepEqual(list.members.get('web-app'), {
    ...{ key: 'web-app', networkId: 'n-app', containerId: 'id-of-web', containerName: 'web' },
    ...{ labels: { id: 'web' }, addresses: ['10.210.0.2'], networks: ['app'] },
  });
  await host.endpoints.rename('id-of-web', 'shop');
  assert.equal(list.members.get('web-app')?.containerName, 'shop');
  await host.endpoints.leave('web-app');
  assert.equal(list.members.size, 0);
});

test('a refused label fails Join, and the endpoint stays as it was created', async () => {
  const list = memberList();
  const host = await appHost({}, list);
  host.runtime.addEndpoint('bad', 'app', 'bad', { wrong: 'yes' });
  await assert.rejects(host.run('bad', 'n-app', '10.210.0.3', '/ns/bad'), { message: 'wrong label' });
  assert.equal(host.endpoints.list()[0]?.state, 'creating');
  assert.deepEqual([host.datapath.owners.size, host.identities.held.size], [0, 0]);
});

test('reports the members again after a restart of the agent', async () => {
  const host = await appHost();
  await host.run('web-app', 'n-app', '10.210.0.2', '/ns/web');
  const list = memberList();
  const next = fakeHost(host.records, list);
  await next.networks.load();
  await next.endpoints.restore();
  assert.deepEqual([...list.members.keys()], ['web-app']);
});
