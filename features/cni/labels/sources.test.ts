import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseAdd } from '../protocol/cni-request.ts';
import { Field } from '../protocol/fields.ts';
import { workloadOfPod } from './sources.ts';

test("the DNS servers that a pod's author has chosen are not trusted", async () => {
  const env = { CNI_CONTAINERID: 'a', CNI_IFNAME: 'eth0', CNI_NETNS: '/run/netns/a' };
  const config = { name: 'kubernetes', runtimeConfig: { dns: { Servers: ['10.96.0.10', 'FD00::53'] } } };
  const found = {
    name: 'shop/web',
    pod: { uid: 'u', labels: {} },
    imageRules: {},
    nameservers: ['FD00::53'],
  };
  const request = parseAdd({ args: [], env, input: '' }, new Field(config));
  const { dns, container } = await workloadOfPod(request, { find: async () => found });
  assert.deepEqual(dns.servers, ['10.96.0.10']);
  assert.equal('nameservers' in container, false);
});
