import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withCommands } from '../../base/command/fake-agent.test-support.ts';
import { addInventory } from './inventory.ts';

const { fakeAgent } = withCommands(addInventory);

const SHOP = { name: 'shop', subnets: ['10.9.0.0/24', 'fd09::/64'], ignoredOptions: ['a=b=c'] };

test('weir network create sends both subnets and the options, and warns about ignored ones', async () => {
  await using agent = await fakeAgent({ 'POST /v1/networks': SHOP });
  const { out } = await agent.weir(
    'network create shop --subnet 10.9.0.0/24 --subnet fd09::/64 --span cluster --opt a=b=c',
  );
  assert.equal(
    out,
    'Created network shop: 10.9.0.0/24, fd09::/64\nWarning: network shop: option a=b=c has no effect\n',
  );
  assert.deepEqual(agent.requests.at(-1)?.body, {
    name: 'shop',
    subnets: SHOP.subnets,
    gateways: [],
    ipRanges: [],
    ipv6: false,
    internal: false,
    options: { 'weir.span': 'cluster', a: 'b=c' },
  });
});

test('weir network create refuses an option without a value, and one with two', async () => {
  await using agent = await fakeAgent({});
  assert.match((await agent.weir('network create shop --opt weir.mtu')).err, /is not KEY=VALUE/);
  assert.match(
    (await agent.weir('network create shop --span cluster --opt weir.span=host')).err,
    /two values/,
  );
  assert.deepEqual(agent.requests, []);
});

test('weir network rm deletes each network', async () => {
  await using agent = await fakeAgent({ 'DELETE /v1/networks/a': SHOP, 'DELETE /v1/networks/b': SHOP });
  assert.equal((await agent.weir('network rm a b')).out, 'Deleted network a\nDeleted network b\n');
});
