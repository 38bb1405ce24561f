import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RESERVED } from '../../../base/identity/index.ts';
import { ConfigFlag } from '../../../bpf/index.ts';
import { committed, manyPorts, parsed } from './enforcement.test-support.ts';

const { CONFIG_HOST_POLICY: POLICY, CONFIG_HOST_AUDIT: AUDIT } = ConfigFlag;
const HOST = { host: { name: 'a', labels: [] }, isAudit: false };

function hostRule(item: object): ReturnType<typeof parsed> {
  return parsed({ nodeSelector: {}, ingress: [item] });
}

test('the host has entries and its flags only while its firewall is on and a rule selects it', (t) => {
  const { enforcement, fake, entriesOf } = committed(t);
  const state = (): unknown[] => [fake.maps.config.get(0)?.flags, entriesOf(RESERVED.host).length > 0];
  enforcement.setHost(HOST);
  assert.deepEqual(state(), [0, false]);
  enforcement.apply(hostRule({ toPorts: manyPorts(1) }));
  assert.deepEqual(state(), [POLICY, true]);
  enforcement.setHost({ ...HOST, isAudit: true });
  assert.deepEqual(state(), [POLICY | AUDIT, true]);
  enforcement.setHost(undefined);
  enforcement.addIdentity(300, []);
  assert.deepEqual(state(), [0, false]);
});

test("the host's rules for a range also apply to a smaller one that a container declares later", (t) => {
  const { enforcement, hasPeer, policyMap, entriesOf } = committed(t);
  enforcement.setHost(HOST);
  enforcement.apply(hostRule({ fromCIDR: ['10.0.0.0/8'] }));
  enforcement.addIdentity(300, ['container:weir.egress=10.1.0.0/16']);
  assert.deepEqual(
    enforcement.ranges.map(({ id }) => hasPeer(RESERVED.host, id)),
    [true, true],
  );
  assert.equal(policyMap.size, entriesOf(RESERVED.host).length + entriesOf(300).length);
});

test("the host's entries count in a check, and a firewall without space stays off", (t) => {
  const { enforcement, fake, entriesOf } = committed(t);
  const rules = hostRule({ toPorts: manyPorts(30) });
  fake.raw('weir_policy').maxEntries = 40;
  enforcement.setHost(HOST);
  assert.throws(() => enforcement.check(rules), { code: 'POLICY_TOO_LARGE' });
  enforcement.setHost(undefined);
  enforcement.apply(rules);
  assert.throws(() => enforcement.setHost(HOST), { code: 'POLICY_TOO_LARGE' });
  enforcement.refresh();
  assert.deepEqual(entriesOf(RESERVED.host), []);
});
