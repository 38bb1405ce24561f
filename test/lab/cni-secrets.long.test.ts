/** Rules on requests and secrets for a container of another runtime that resolves names with its gateway. */
import assert from 'node:assert/strict';
import { CniContainer, withResolver } from './cni.ts';
import { WEIR } from './host.ts';
import { httpsLab, NETWORK } from './https-lab.ts';

const sites = httpsLab('cni-secrets');
const BINDING = ['--for', 'api.example', '--header', 'Authorization: Bearer {}'];

sites.test(
  'a secret is added for a name that the gateway has resolved, with the host firewall on',
  async (host) => {
    await host.weir('firewall', 'mode', 'enforce');
    await host.run([WEIR, 'secret', 'set', 'api', ...BINDING], { input: 'the-value-of-the-secret' });
    const container = await CniContainer.create(host.machine, 'agent');
    const { ips } = await container.add({
      network: NETWORK,
      args: 'weir.secrets=api;weir.egress=api.example:443',
    });
    for (const { gateway } of ips) {
      const curl = ['curl', '-sS', '-m', '20', '--noproxy', '*', '--cacert', '/run/weir/ca/bundle.crt'];
      const command = withResolver(`nameserver ${gateway}\n`, curl);
      assert.equal(await container.run(...command, 'https://api.example'), 'ok');
      assert.equal(sites.outside.server.take()?.headers['authorization'], 'Bearer the-value-of-the-secret');
    }
  },
);
