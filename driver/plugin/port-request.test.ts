import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parsePortRequests } from './port-request.ts';

/** Returns the options in the format of dockerd 20.10 and 28. */
function withPorts(...ports: object[]): Record<string, unknown> {
  return { Options: { 'com.docker.network.portmap': ports } };
}

const web = { Proto: 6, IP: '', Port: 80, HostIP: '', HostPort: 8080, HostPortEnd: 8080 };

test('parses a TCP port', () => {
  assert.deepEqual(parsePortRequests(withPorts(web)), [
    { protocol: 'tcp', port: 80, hostAddress: '', hostPort: 8080, hostPortEnd: 8080 },
  ]);
});

test('parses UDP, a host address and a port range', () => {
  const dns = { ...web, Proto: 17, Port: 53, HostIP: 'FD00:0::1', HostPort: 5300, HostPortEnd: 5310 };
  assert.deepEqual(parsePortRequests(withPorts(dns)), [
    { protocol: 'udp', port: 53, hostAddress: 'fd00::1', hostPort: 5300, hostPortEnd: 5310 },
  ]);
});

test('sorts ports: given host ports first, then by container port', () => {
  const any = (Port: number): object => ({ ...web, Port, HostPort: 0, HostPortEnd: 0 });
  const requests = parsePortRequests(
    withPorts(any(90), { ...web, HostPort: 9000, HostPortEnd: 9000 }, any(82), web),
  );
  assert.deepEqual(
    requests.map(({ hostPort, port }) => [hostPort, port]),
    [
      [8080, 80],
      [9000, 80],
      [0, 82],
      [0, 90],
    ],
  );
});

test('returns an empty list without published ports', () => {
  assert.deepEqual(parsePortRequests({}), []);
  assert.deepEqual(parsePortRequests({ Options: {} }), []);
  assert.deepEqual(parsePortRequests(withPorts()), []);
});

for (const [name, item, code] of [
  ['SCTP', { ...web, Proto: 132 }, 'PORT_PROTOCOL'],
  ['no protocol', { ...web, Proto: undefined }, 'PORT_PROTOCOL'],
  ['no container port', { ...web, Port: 0 }, 'BAD_REQUEST'],
  ['a port above 65535', { ...web, HostPort: 65536 }, 'BAD_REQUEST'],
  ['a fractional port', { ...web, HostPort: 80.5 }, 'BAD_REQUEST'],
  ['a port as text', { ...web, HostPort: '80' }, 'BAD_REQUEST'],
  ['a host name as address', { ...web, HostIP: 'eth0' }, 'BAD_REQUEST'],
  ['a number as address', { ...web, HostIP: 7 }, 'BAD_REQUEST'],
  ['a value that is not an object', 80, 'BAD_REQUEST'],
] as const) {
  test(`rejects a published port with ${name}`, () => {
    assert.throws(() => parsePortRequests(withPorts(item as object)), { code });
  });
}

test('rejects a port map that is not a list', () => {
  assert.throws(() => parsePortRequests({ Options: { 'com.docker.network.portmap': {} } }), {
    code: 'BAD_REQUEST',
  });
});
