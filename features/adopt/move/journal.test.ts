import assert from 'node:assert/strict';
import test from 'node:test';
import { container, network } from '../container.test-support.ts';
import { type Container, nameOf } from '../docker.ts';
import { affectedAmong, dynamicAmong, MAC_OPTION, specOf, toMember, withDockerIpam } from './journal.ts';

const ICC = 'com.docker.network.bridge.enable_icc';
const BINDING = 'com.docker.network.bridge.host_binding_ipv4';

test("a bridge that is older than dockerd's defaults does not get them by a move", () => {
  const { Options } = specOf(network('net', { Options: { [ICC]: 'false' } }), [ICC, BINDING]);
  assert.deepEqual(Options, { [ICC]: 'false', [BINDING]: '0.0.0.0' });
  assert.deepEqual(specOf(network('net', { Driver: 'weir' }), [ICC, BINDING]).Options, {});
});

test('a specification has the subnets of its network in the form that each Docker accepts', () => {
  const Config = [
    { Subnet: 'fd00::/64', Gateway: 'fd00::1/64', IPRange: 'invalid Prefix' },
    { Subnet: '10.1.0.0/16', Gateway: '', IPRange: '10.1.2.0/24' },
  ];
  const spec = specOf(network('net', { EnableIPv4: false, IPAM: { Driver: 'default', Config } }), []);
  assert.deepEqual(spec.IPAM.Config, [
    { Subnet: 'fd00::/64', Gateway: 'fd00::1' },
    { Subnet: '10.1.0.0/16', IPRange: '10.1.2.0/24' },
  ]);
  assert.deepEqual([spec.EnableIPv4, 'EnableIPv4' in specOf(network('net'), [])], [false, false]);
});

test("only weir's IPAM driver is replaced by Docker's, and its options go with it", () => {
  const after = (Driver: string) =>
    withDockerIpam(network('net', { IPAM: { Driver, Options: { a: 'b' } } })).IPAM;
  assert.deepEqual(after('weir'), { Driver: 'default', Options: null });
  assert.deepEqual(after('other'), { Driver: 'other', Options: { a: 'b' } });
});

test('a container keeps the MAC address that its user has set, and those of further networks unless they follow the address', () => {
  const [own, random] = ['02:00:00:00:00:0a', '06:11:22:33:44:55'];
  const networks = {
    first: { MacAddress: random },
    derived: { MacAddress: '02:42:0a:00:00:02', IPAddress: '10.0.0.2' },
    further: { MacAddress: random, IPAddress: '10.0.1.2', DriverOpts: { a: 'b' } },
    staying: { MacAddress: random },
  };
  const macsOf = (each: Container) =>
    Object.values(toMember(each, ['first', 'derived', 'further']).endpoints).map(
      ({ MacAddress, DriverOpts }) => [MacAddress, DriverOpts],
    );
  const others = [
    [undefined, null],
    [random, { a: 'b', [MAC_OPTION]: random }],
  ];
  const web = container('web', { networks });
  assert.deepEqual(macsOf(web), [[undefined, null], ...others]);
  const moved = container('web', { networks: { ...networks, first: { DriverOpts: { [MAC_OPTION]: own } } } });
  for (const each of [{ ...web, Config: { ...web.Config, MacAddress: own.toUpperCase() } }, moved])
    assert.deepEqual(macsOf(each), [[own, { [MAC_OPTION]: own }], ...others]);
});

test('the journal has the state of a container, and one that Docker would remove stays up', () => {
  const Health = { Status: 'healthy' };
  const recorded = (change: Partial<Container['State']>, AutoRemove = false) => {
    const web = container('web', { host: { AutoRemove } });
    const { state, staysUp, wasHealthy } = toMember({ ...web, State: { ...web.State, ...change } }, []);
    return [state, staysUp, wasHealthy];
  };
  assert.deepEqual(recorded({}, true), ['running', true, false]);
  assert.deepEqual(recorded({ Health }), ['running', false, true]);
  assert.deepEqual(recorded({ Health, Paused: true }), ['paused', false, false]);
  assert.deepEqual(recorded({ Restarting: true }), ['restarting', false, false]);
  assert.deepEqual(recorded({ Running: false }, true), ['stopped', false, false]);
});

test('an address that the user has set is not among those that Docker has chosen', () => {
  const settings = { IPAMConfig: { IPv4Address: '10.0.0.2' } };
  assert.deepEqual(dynamicAmong(['10.0.0.2', 'fd00::2'], settings), ['fd00::2']);
});

test('a move affects the containers of its networks, and the running ones that share a namespace with them', () => {
  const Id = '0123456789abcdef';
  const guest = (name: string, host: Partial<Container['HostConfig']>) =>
    container(name, { networks: {}, host });
  const stopped = guest('stopped', { NetworkMode: 'container:web' });
  stopped.State.Running = false;
  const all = [
    container('web', { rest: { Id } }),
    container('elsewhere', { networks: { other: {} } }),
    guest('chained', { PidMode: 'container:by-id' }),
    guest('by-id', { NetworkMode: `container:${Id.slice(0, 12)}`, IpcMode: 'container:gone' }),
    guest('by-name', { IpcMode: 'container:web' }),
    guest('short', { NetworkMode: 'container:0123' }),
    guest('foreign', { NetworkMode: 'container:fedcba9876543210' }),
    stopped,
  ];
  assert.deepEqual(affectedAmong(all, ['net', 'unused']).map(nameOf), ['by-id', 'by-name', 'chained', 'web']);
});
