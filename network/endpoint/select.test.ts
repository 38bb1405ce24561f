import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { selectEndpoint, selectEndpoints, selectIdentity } from './select.ts';

function endpoint(id: number, containerName: string, containerId: string, identity = 300): api.Endpoint {
  const fields: Partial<api.Endpoint> = {
    ...{ id, containerName, containerId, endpointId: `eee${id}00`, network: 'app' },
    ...{ ipv4: `10.210.0.${id}`, ipv6: id === 1 ? 'fd00::1' : '', identity: { id: identity, labels: [] } },
  };
  return fields as api.Endpoint;
}

const ENDPOINTS = [
  endpoint(1, 'web', 'abcd11'),
  endpoint(2, 'web', 'abcd11'),
  endpoint(3, 'db', 'abcd22'),
  endpoint(4, 'db', 'abcd22', 301),
  endpoint(5, 'abcd2', 'fff055'),
  endpoint(6, '', ''),
];

test('a number, a name, the start of an ID or an address selects endpoints, and a name precedes an ID', () => {
  for (const [text, ids] of Object.entries({
    ...{ '3': [3], web: [1, 2], abcd1: [1, 2], abcd2: [5], fff0: [5] },
    ...{ 'container-name:db': [3, 4], 'container-id:abcd2': [3, 4], 'docker-endpoint:eee6': [6] },
    ...{ 'ipv4:10.210.0.2': [2], 'ipv6:fd00::1': [1] },
  }))
    assert.deepEqual(
      selectEndpoints(ENDPOINTS, text).map(({ id }) => id),
      ids,
      text,
    );
});

test('an empty text, a short start of an ID and an unknown prefix select no endpoint', () => {
  for (const text of ['', '7', 'fff', 'ipv6:', 'container-name:', 'docker-endpoint:eee', 'toString:web'])
    assert.throws(() => selectEndpoints(ENDPOINTS, text), { code: 'ENDPOINT_NOT_FOUND' }, text);
});

test('a text that matches several containers is ambiguous, also if they are not known yet', () => {
  assert.throws(() => selectEndpoints(ENDPOINTS, 'abcd'), { code: 'ENDPOINT_AMBIGUOUS' });
  const unknown = [endpoint(10, '', ''), endpoint(11, '', '')];
  assert.throws(() => selectEndpoints(unknown, 'docker-endpoint:eee1'), { code: 'ENDPOINT_AMBIGUOUS' });
});

test('the name of a container on two networks selects its one identity, but not one endpoint', () => {
  assert.throws(() => selectEndpoint(ENDPOINTS, 'web'), { hint: /1 \(web on app\), 2 \(web on app\)$/ });
  assert.equal(selectEndpoint(ENDPOINTS, 'fff0').id, 5);
  assert.equal(selectIdentity(ENDPOINTS, 'web').id, 300);
  assert.throws(() => selectIdentity(ENDPOINTS, 'db'), { code: 'ENDPOINT_AMBIGUOUS' });
});
