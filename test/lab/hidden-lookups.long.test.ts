/** Suggestions on a host whose DNS server has a loopback address, so that Docker forwards queries where weir sees none. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after } from 'node:test';
import { fileURLToPath } from 'node:url';
import type { api } from '../../base/index.ts';
import { eventually } from '../../base/wait.test-support.ts';
import { setPolicy } from './api.ts';
import { IMAGE, importLabImage } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { LabHost } from './host.ts';
import { Lan } from './lan.ts';
import { lab } from './lab-test.ts';

const DNS_SERVER = fileURLToPath(new URL('./dns-server.js', import.meta.url));
const SERVER = '192.168.85.2';

let segment: Lan | undefined;
const names = lab(
  async () => {
    segment = await Lan.start('hidden-lan');
    const outside = await segment.neighbour('hidden-out', `${SERVER}/24`);
    outside.background(['busybox', 'httpd', '-f', '-p', '80', '-h', '/usr/share']);
    const lan = { segment, address: '192.168.85.1/24', gateway: SERVER };
    return LabHost.start({ name: 'hidden', lan, resolvConf: 'nameserver 127.0.0.1\n' });
  },
  async (host) => {
    await once(
      host.machine.background([process.execPath, DNS_SERVER, `api.example=${SERVER}`]).stdout!,
      'data',
    );
    await importLabImage(host);
    await host.agent();
    await host.docker('network', 'create', ...DRIVERS, 'shop');
  },
);
after(() => segment?.[Symbol.asyncDispose]());

names.test(
  'a suggestion keeps a site working whose lookups weir cannot see, and gets its name after learning',
  async (host) => {
    const job = (name: string, url: string, ...flags: string[]): Promise<string> =>
      host.docker(
        'run',
        '--rm',
        '--name',
        name,
        '--network',
        'shop',
        ...flags,
        IMAGE,
        'sh',
        '-c',
        `curl -so /dev/null -w '%{http_code}' ${url}; true`,
      );
    const suggested = (name: string, wanted: string): Promise<api.PolicySuggestion> =>
      eventually(async () => {
        const found = (await host.weirJson<api.PolicySuggestion[]>('policy', 'suggest')).find(
          (each) => each.name === name,
        );
        assert.equal(found?.egress.join(', '), wanted);
        return found;
      });
    assert.equal(await job('nightly', 'api.example'), '404');
    const { egress, notes } = await suggested('nightly', `${SERVER}:80, world:53, world:53/udp`);
    assert.match(notes?.[0] ?? '', /hidden its lookups/);
    assert.equal(await job('adopted', 'api.example', '--label', `weir.egress=${egress.join()}`), '404');
    assert.equal(
      await job('mixed', 'api.example', '--label', `weir.egress=other.example:80,${egress.join()}`),
      '404',
    );
    const toPorts = [{ ports: [{ port: '53', protocol: 'ANY' }], rules: { dns: [{ matchPattern: '*' }] } }];
    await setPolicy(host, [
      {
        endpointSelector: { matchLabels: { learn: '1' } },
        enableDefaultDeny: { egress: false },
        egress: [{ toPorts }],
      },
    ]);
    assert.equal(
      await job('early', `missing.example -o /dev/null ${SERVER}`, '--label', 'learn=1'),
      '000404',
    );
    assert.equal(await job('nightly', 'api.example', '--label', 'learn=1'), '404');
    assert.equal((await suggested('nightly', 'api.example:80')).notes, undefined);
    await suggested('early', `${SERVER}:80`);
    await setPolicy(host, []);
  },
);
