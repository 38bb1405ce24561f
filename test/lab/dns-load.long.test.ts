/** Tests DNS rules under load, and while the agent is killed again and again. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import type { api } from '../../base/core/index.ts';
import { CLIENT, dnsLab, loadDns, MANY, SERVERS } from './dns-lab.ts';
import type { LabHost } from './host.ts';
import { exitCode, until } from './run.ts';

const KILLS = 20;
const lab = dnsLab('dns-load');

lab.test('no answer to 500 queries per second is lost in a minute', async (host, context) => {
  context.diagnostic(await loadDns(host, 60));
});

async function learned(host: LabHost): Promise<string[]> {
  const names = await host.weirJson<api.ResolvedName[]>('fqdn', 'cache', 'list');
  return names.map(({ name, address }) => `${name} ${address}`);
}

lab.test(
  'clients that retry lose nothing while the agent is killed, and nothing opens',
  async (host, context) => {
    const [known = ''] = MANY;
    await host.docker('exec', 'bind', 'curl', '-s', 'http://n0.test');
    const flags = [
      'exec',
      'bind',
      'sh',
      '-c',
      `echo $$; exec node ${CLIENT} retry ${known} ${SERVERS.dnsmasq}`,
    ];
    const client = host.machine.background(['docker', '-H', 'unix:///run/docker.sock', ...flags]);
    let output = '';
    client.stdout?.on('data', (text: Buffer) => (output += text.toString()));
    await once(client.stdout!, 'data');
    for (let kills = 0; kills < KILLS; kills++) {
      await sleep(Math.random() * 1000);
      const before = await learned(host);
      await host.killAgent();
      await host.agent();
      const after = new Set(await learned(host));
      assert.deepEqual(
        before.filter((entry) => !after.has(entry)),
        [],
      );
    }
    const count = (await learned(host)).length;
    await until(
      'names resolve again',
      async () => (await learned(host)).length > count || count >= MANY.length,
    );
    await host.docker('exec', 'bind', 'kill', output.trim());
    await exitCode(client);
    const result = JSON.parse(output.split('\n')[1]!) as Record<string, number>;
    context.diagnostic(JSON.stringify(result));
    assert.deepEqual(
      { ...result, resolved: result['resolved']! > KILLS },
      { resolved: true, failed: 0, lost: 0, opened: 0 },
    );
  },
);
