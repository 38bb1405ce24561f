import assert from 'node:assert/strict';
import { test } from 'node:test';
import { workloadOfNomad } from '../labels/sources.ts';
import { decodeCall } from './call.ts';
import { type CniRequest, parseAdd } from './cni-request.ts';
import { Field } from './fields.ts';

function parse(config: object, args = ''): CniRequest {
  const env = {
    CNI_CONTAINERID: '5e0f2b1c-7a',
    CNI_IFNAME: 'eth0',
    CNI_NETNS: '/var/run/netns/x',
    CNI_ARGS: args,
  };
  return parseAdd({ args: [], env, input: '' }, new Field({ name: 'shop', ...config }));
}

test('a call keeps equals signs and zero bytes of its parts', () => {
  assert.deepEqual(decodeCall(Buffer.from('setup\0/run/netns/a\0\0CNI_ARGS=a=b\0\0{\0}')), {
    args: ['setup', '/run/netns/a'],
    env: { CNI_ARGS: 'a=b' },
    input: '{\0}',
  });
  assert.deepEqual(decodeCall(Buffer.from('\0\0')), { args: [], env: {}, input: '' });
});

test('keys count in any letter case, and null as missing', () => {
  const upper = {
    portMappings: [{ HostPort: 81, ContainerPort: 80, Protocol: 'TCP', HostIP: '' }],
    dns: { Servers: ['192.0.2.53'], Searches: ['Shop.Example.'], Options: null },
  };
  const lower = {
    portMappings: [{ hostPort: 81, containerPort: 80 }],
    dns: { servers: ['192.0.2.53'], searches: ['shop.example'] },
    ips: null,
  };
  for (const runtimeConfig of [upper, lower]) {
    const { ports, dns, addresses } = parse({ runtimeConfig });
    assert.deepEqual(ports, [{ protocol: 'tcp', hostAddress: '', port: 80, hostPort: 81, hostPortEnd: 81 }]);
    assert.deepEqual(dns, { servers: ['192.0.2.53'], searches: ['shop.example'] });
    assert.deepEqual(addresses, []);
  }
});

test('an address may be given in several places, but only one of each family', () => {
  const runtimeConfig = { ips: ['10.0.0.5/24', 'FD00::5'] };
  assert.deepEqual(parse({ runtimeConfig }, 'IP=10.0.0.5').addresses, ['10.0.0.5', 'fd00::5']);
  assert.throws(() => parse({ runtimeConfig }, 'IP=10.0.0.6'), { code: 'CNI_CONFIG' });
});

test('aliases are a list, or one for each network', () => {
  for (const aliases of [['db'], { shop: ['db'], other: ['cache'] }])
    assert.deepEqual(parse({ runtimeConfig: { aliases } }).aliases, ['db']);
});

test('a wrong value is named by its path', () => {
  assert.throws(() => parse({ runtimeConfig: { portMappings: [{ hostPort: '81', containerPort: 80 }] } }), {
    message: 'runtimeConfig.portMappings[0].hostPort is "81"',
  });
  assert.throws(() => parse({ runtimeConfig: { bandwidth: { EgressRate: 1000 } } }), {
    code: 'CNI_UNSUPPORTED',
  });
  assert.throws(() => parse({ runtimeConfig: { mac: 'ff:ff:ff:ff:ff:ff' } }), { code: 'MAC_INVALID' });
});

test("a job of Nomad has its arguments as labels, but cannot change Nomad's", () => {
  const own = 'NOMAD_REGION=global;NOMAD_NAMESPACE=prod;NOMAD_JOB_ID=mail/periodic-17;NOMAD_GROUP_NAME=send';
  const args = `IgnoreUnknown=true;${own};NOMAD_ALLOC_ID=5e0f2b1c-7a;weir.egress=role=db:5432;nomad.namespace=dev`;
  const { container, aliases } = workloadOfNomad(parse({}, args));
  assert.equal(container.name, 'mail-periodic-17-send-5e0f2b1c');
  assert.deepEqual(aliases, ['mail-periodic-17-send']);
  assert.deepEqual(container.labels, {
    'weir.egress': 'role=db:5432',
    'nomad.region': 'global',
    'nomad.namespace': 'prod',
    'nomad.job': 'mail/periodic-17',
    'nomad.group': 'send',
  });
});
