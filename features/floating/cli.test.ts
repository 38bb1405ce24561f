import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withCommands } from '../../base/command/fake-agent.test-support.ts';
import { addFloating } from './cli.ts';

const { fakeAgent } = withCommands(addFloating);

const LAN = {
  name: 'lan',
  first: '192.0.2.240',
  last: '192.0.2.249',
  announce: 'arp',
  hosts: ['a', 'b', 'c'],
};

test('weir floating add sends the addresses and all hosts', async () => {
  await using agent = await fakeAgent({ 'PUT /v1/floating/ranges/lan': { range: LAN, change: 'added' } });
  const { out } = await agent.weir('floating add lan 192.0.2.240-249 --hosts a,b --hosts c');
  assert.match(out, /^Added range lan: 192\.0\.2\.240-192\.0\.2\.249\./);
  assert.deepEqual(agent.requests[0]?.body, { addresses: '192.0.2.240-249', hosts: LAN.hosts });
});

test('weir floating delete releases an address, and deletes a range', async () => {
  await using agent = await fakeAgent({
    'DELETE /v1/floating/ranges/lan': LAN,
    'DELETE /v1/floating/addresses/192.0.2.240': { address: LAN.first, network: 'shop', service: 'web' },
  });
  assert.equal(
    (await agent.weir('floating delete 192.0.2.240')).out,
    'Released 192.0.2.240 of service web\n',
  );
  assert.equal((await agent.weir('floating delete lan')).out, 'Deleted range lan\n');
});
