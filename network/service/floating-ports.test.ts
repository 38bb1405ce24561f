import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeError } from '../../base/core/index.ts';
import type { FloatingAddresses } from './contract.ts';
import { declarationLabels } from './declarations.ts';
import { container, run, serviceHost } from './service.test-support.ts';
import { parseLabels } from './sources/labels.ts';

const ADDRESS = '192.0.2.240';
const ONE_ADDRESS: FloatingAddresses = {
  find: () => ({ address: ADDRESS, isOfHost: false }),
  check: () => 4,
  assign: () => Promise.resolve(),
  isOfOtherHost: () => false,
};
const WEB = { 'weir.service': 'web:80', 'weir.publish': 'lan:80:80' };

test('weir.publish takes a range, an address, and an IPv6 address in brackets', () => {
  const [port] = parseLabels({
    ...WEB,
    'weir.publish': '- lan:80:80\r\n- 192.0.2.5:81:80/tcp\r\n- [FD00:0::5]:80:80\r\n- 80:80\r\n',
  });
  assert.deepEqual(port?.publish, [80]);
  assert.deepEqual(port?.floating, [
    { on: 'lan', port: 80 },
    { on: '192.0.2.5', port: 81 },
    { on: 'fd00::5', port: 80 },
  ]);
});

for (const [publish, message] of [
  ['lan:80', /has only one port \(write lan:80:80\)/],
  ['[fd00::5]:80', /has only one port \(write \[fd00::5\]:80:80\)/],
  ['fd00::5:80:80', /\(write \[fd00::5\]\)/],
  ['LAN:80:80', /\(write lan\)/],
  ['192.0.2.256:80:80', /neither the name of a range nor an address/],
  ['0.0.0.0:80:80', /omit it to publish on all addresses/],
  ['lan:0:80', /"0" is not a port/],
  ['lan:80:80,lan:80:80', /port 80\/tcp of lan leads to web:80\/tcp already/],
] as const)
  test(`refuses weir.publish=${publish}`, () => {
    assert.throws(
      () => parseLabels({ ...WEB, 'weir.publish': publish }),
      (error) => (assert.match(describeError(error), message), true),
    );
  });

test('other hosts get the floating ports in a field of their own', async () => {
  const host = await serviceHost(ONE_ADDRESS);
  await run(host, container('web', { ...WEB, 'weir.publish': 'lan:80:80, 8080:80' }));
  const declaration = host.registry.declarationOf('web') ?? {};
  assert.deepEqual(declaration, { ports: 'web:80', publish: '8080:80', floating: 'lan:80:80' });
  assert.equal(declarationLabels(declaration)['weir.publish'], '8080:80,lan:80:80');
});

test('a taken port of an address refuses a container, and goes to a service of another host when it is free', async () => {
  const host = await serviceHost(ONE_ADDRESS);
  const [web, blog] = [container('web', WEB), { ...WEB, 'weir.service': 'blog:80' }];
  await run(host, web);
  await assert.rejects(host.registry.join(container('blog', blog)), { code: 'PORT_IN_USE' });
  await run(host, container('far', blog, { node: 'two' }));
  assert.match(host.registry.unpublished()[0]?.reason ?? '', /published for service web on network app/);
  await host.registry.leave(web.key);
  assert.deepEqual(host.balancer.ports.get('app/blog:80/tcp')?.floating, [{ address: ADDRESS, port: 80 }]);
  assert.deepEqual(host.registry.unpublished(), []);
});

test('a container on two networks has its port once, without a warning', async () => {
  const host = await serviceHost(ONE_ADDRESS);
  await run(host, container('web', WEB), container('web', WEB, { networkId: 'db' }));
  assert.equal(host.registry.floating.list().length, 1);
  assert.deepEqual(host.registry.unpublished(), []);
});
