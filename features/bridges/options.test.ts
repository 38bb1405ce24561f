import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { PolicyLabels } from '../../network/endpoint/index.ts';
import { driverAdvice } from './driver-labels.ts';
import { BRIDGE, endpointAt } from './host.test-support.ts';
import { checkedOptions, optionAdvice, requireNoBridgeRules } from './options.ts';

const policyLabels = sketchOf<PolicyLabels>({ checkOptions: async () => [] });

test('of the options of a bridge, rules count, and those that need the driver get advice', async () => {
  const options = { 'weir.egress': 'none', 'weir.span': 'host', 'weir.isolation': 'none' };
  const found = await checkedOptions(endpointAt(3, { bridge: { ...BRIDGE, options } }), policyLabels);
  assert.deepEqual([found.policy, found.ignored], [{ egress: 'none' }, ['weir.isolation=none']]);
  assert.match(optionAdvice(found).join(), /^network shop: weir.isolation=none cannot work/);
  assert.deepEqual(optionAdvice({ name: 'shop' }), []);
});

test('a mistake in an option of a bridge or of an endpoint is refused with the name of the network', async () => {
  const options = { 'weir.egres': 'none' };
  for (const change of [{ options }, { bridge: { ...BRIDGE, options } }])
    await assert.rejects(checkedOptions(endpointAt(3, change), policyLabels), { message: /^network shop/ });
});

test('only a container of a bridge with rules in its options cannot join a weir network', () => {
  const bridges = [
    { ...BRIDGE, options: { 'weir.span': 'host' } },
    { ...BRIDGE, name: 'strict', options: { 'weir.span': 'host', 'weir.egress': 'none' } },
  ];
  requireNoBridgeRules(['app', 'shop'], bridges);
  assert.throws(() => requireNoBridgeRules(['app', 'strict'], bridges), { code: 'BRIDGE_HAS_RULES' });
});

test('a label that needs the driver gets advice only if the container is on no weir network', () => {
  const [labels, bridged] = [{ 'weir.service': 'web:80', 'weir.egress': 'none' }, { port: {} }];
  assert.match(driverAdvice(labels, [bridged]).join(), /^weir.service cannot work on a bridge/);
  assert.deepEqual(driverAdvice(labels, [bridged, {}]), []);
  assert.deepEqual(driverAdvice({ 'weir.egress': 'none' }, [bridged]), []);
});
