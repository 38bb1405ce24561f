import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseEndpointRequest } from './request.ts';
import type { EndpointRequest } from '../../network/endpoint/index.ts';

const DISABLE = 'net.ipv6.conf.IFNAME.disable_ipv6';

function addressesWith(sysctls: string, Address = '10.210.1.2/24'): EndpointRequest['addresses'] {
  return parseEndpointRequest({
    ...{ NetworkID: 'a'.repeat(64), EndpointID: 'b'.repeat(64) },
    Interface: { Address, AddressIPv6: 'fd00::2/64' },
    Options: { 'com.docker.network.endpoint.sysctls': sysctls },
  }).addresses;
}

test('an endpoint whose sysctl disables IPv6 has only its IPv4 address', () => {
  for (const sysctls of [`${DISABLE}=1`, `net.ipv4.conf.ifname.forwarding=0,${DISABLE.toLowerCase()}=2`])
    assert.deepEqual(addressesWith(sysctls), { ipv4: '10.210.1.2', onLink: '10.210.1.0/24' });
  for (const sysctls of [
    '',
    `${DISABLE}=0`,
    `${DISABLE}=1,${DISABLE}=0`,
    'net.ipv6.conf.IFNAME.forwarding=1',
  ])
    assert.equal(addressesWith(sysctls).ipv6, 'fd00::2', sysctls);
  assert.throws(() => addressesWith(`${DISABLE}=1`, ''), { code: 'OPTION_INVALID' });
});
