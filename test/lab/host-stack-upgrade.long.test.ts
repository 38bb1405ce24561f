/** Upgrades a release that translates connections with the world itself. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { peer } from '../support/peers.ts';
import { compile } from './compile.ts';
import { importLabImage, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { HOST, ROUTER, sh } from './host-stack-lab.ts';
import { LabHost } from './host.ts';
import { Lan } from './lan.ts';
import { finish } from './probe.ts';
import { until } from './run.ts';

const FORMER = peer('release-a5d2c4af');
const SERVE = ['talk', 'serve', '11'];
/** With these, the former release takes the direct way, the stack, and the stack with netfilter for published ports. */
const RULES = ['-j RETURN', '-s 203.0.113.9 -j DROP', '-p tcp -m conntrack --ctorigdstport 9 -j DROP'];

interface Result {
  sent: number;
  answered: number;
}

for (const [index, rule] of RULES.entries())
  test(`open connections continue, and then obey the firewall, on a host with ${rule}`, async () => {
    await using segment = await Lan.start(`former-lan${index}`);
    const router = await segment.neighbour(`former-router${index}`, `${ROUTER[4]}/24`, `${ROUTER[6]}/64`);
    const lan = { segment, address: `${HOST[4]}/24`, gateway: ROUTER[4], address6: `${HOST[6]}/64` };
    await using host = await LabHost.start({ name: `former${index}`, lan });
    const talk = await compile(host, 'talk');
    await importLabImage(host, [talk]);
    await sh(host, 'iptables -P FORWARD DROP', `iptables -I DOCKER-USER ${rule}`);
    const former = host.spawnAgent([], `${FORMER}/bin/weir`);
    await former.ready();
    await host.docker('network', 'create', ...DRIVERS, 'shop');
    router.background([talk, 'serve', '11']);
    const labels = ['weir.service=talk:11', 'weir.publish=8012:11'];
    await start(host, 'server', { network: 'shop', labels, flags: ['-p', '8011:11'], command: SERVE });
    await start(host, 'client', { network: 'shop', command: ['talk', 'stream', ROUTER[4], '11', '2000'] });
    const streams = [`${HOST[4]} 8011`, `${HOST[4]} 8012`].map((target) =>
      router.attempt(['sh', '-c', `echo $$ >>/run/streams; exec ${talk} stream ${target} 2000`]),
    );
    const script = `const c = net.connect(8011, '${HOST[6]}'); c.resume(); setInterval(() => c.write(Buffer.alloc(8)), 5)`;
    router.background([process.execPath, '-e', script]);
    const open = async () => (await router.run(['ss', '-Htn', 'state', 'established'])).split('\n').length;
    await until('all are open', async () => (await open()) === 4);

    await former.stop();
    await host.agent();
    const counted = [
      'iptables -I FORWARD -p tcp --dport 11 -o eth0',
      'ip6tables -I INPUT -p tcp --dport 8011',
    ];
    counted.push(
      ...[8011, 8012].map((port) => `iptables -I FORWARD -p tcp -m conntrack --ctorigdstport ${port}`),
    );
    for (const command of counted) {
      await sh(host, command);
      const list = command.replace(/-I (\w+).*/, '-nvxL $1 1');
      await until(`packets pass ${command}`, async () => Number.parseInt(await sh(host, list), 10) > 50);
      await sh(host, command.replace('-I', '-D'));
    }
    assert.equal(await open(), 4);
    assert.equal((await host.weirJson<api.Status>('status')).components['firewall']?.state, 'ok');
    assert.doesNotMatch(await sh(host, 'nft list tables'), /inet weir/);
    await sh(router, 'kill $(cat /run/streams)');
    const results = (await Promise.all(streams)).map(({ stdout }) => JSON.parse(stdout) as Result);
    for (const { sent, answered } of [...results, await finish<Result>(host, 'client')])
      assert.ok(sent > 100 && answered >= sent - 1, `${answered} of ${sent}`);
  });
