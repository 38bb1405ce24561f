/** Tests many networks, and networks with more containers than their first subnet has addresses. */
import assert from 'node:assert/strict';
import { variants } from '../support/long.ts';
import { IMAGE, reaches, start } from './containers.ts';
import type { LabHost } from './host.ts';
import { create, networkTests } from './network-tests.ts';

/** Each subnet has space for five containers and the gateway. */
const test = networkTests('growth', ['--node-prefix-length', '29']);
const IDLE = ['sleep', '300'];

/** Returns the source address that a container uses for a destination. */
async function sourceOf(host: LabHost, name: string, destination: string): Promise<string> {
  const route = await host.docker('exec', name, 'ip', 'route', 'get', destination);
  return /src (\S+)/.exec(route)?.[1] ?? '';
}

for (const flags of variants([[], ['--internal']]))
  test(
    `a network that is full continues in a further subnet${flags.length > 0 ? ', also an internal one' : ''}`,
    ['grown', 'a-bridge'],
    async (host) => {
      await host.docker('network', 'create', '--driver', 'bridge', 'a-bridge'); // has the default route because it is the first by name
      await create(host, 'grown', ...flags);
      const first = await start(host, 'first', { network: 'grown' });
      await host.docker('network', 'connect', 'a-bridge', 'first');
      for (let n = 0; n < 4; n++) await start(host, `idle${n}`, { network: 'grown', command: IDLE });
      const last = await start(host, 'last', { network: 'grown' });
      assert.match(await host.docker('exec', 'last', 'ip', '-4', 'addr', 'show', 'eth0'), /\/29 /);
      assert.deepEqual(
        [await reaches(host, 'first', last), await reaches(host, 'last', first)],
        [true, true],
      );
      assert.equal(await sourceOf(host, 'first', last), first, 'the address on this network');
      assert.ok(await reaches(host, 'idle0', last), 'a container from before the network grew');
      await host.docker('restart', '-t', '1', 'first');
      assert.ok(await reaches(host, 'first', last));
    },
  );

const MANY = Array.from({ length: 40 }, (_, n) => `net${n}`);
test.long('more networks are possible than with Docker’s default address pools', MANY, async (host) => {
  for (const name of MANY) await create(host, name);
  const subnets = await host.docker(
    ...['network', 'inspect', '-f', '{{range .IPAM.Config}}{{.Subnet}} {{.Gateway}}{{end}}'],
    ...MANY,
  );
  assert.equal(new Set(subnets.split('\n')).size, MANY.length);
  const address = await start(host, 'server', { network: MANY.at(-1)! });
  const run = [
    'run',
    '--rm',
    '--network',
    MANY.at(-1)!,
    IMAGE,
    'curl',
    '-s',
    '--retry',
    '3',
    `http://${address}`,
  ];
  assert.equal(await host.docker(...run), 'server');
});
