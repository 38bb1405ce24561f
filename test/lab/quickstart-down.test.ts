/** Tests that `scripts/quickstart --down` leaves the user's containers alone, beside an agent that is already running. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { IMAGE, reaches, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { CHECKOUT } from './host.ts';
import { hideMachinesWeir, QUICKSTART, RECORD, TIMEOUT } from './quickstart-lab.ts';
import { scene } from './scene.ts';

let server = '';
let unbuilt = '';

const down = scene('one host', async (host) => {
  await hideMachinesWeir(host);
  await host.run(['cp', '-r', join(CHECKOUT, 'scripts'), host.machine.folder]);
  unbuilt = join(host.machine.folder, 'scripts/quickstart');
  // The user's network and containers have the names of the demonstration's.
  await host.docker('network', 'create', ...DRIVERS, 'weir-net');
  server = await start(host, 'weir-app1', { network: 'weir-net' });
  await start(host, 'weir-app2', { network: 'weir-net' });
});

function record(...lines: string[]): Promise<string> {
  return down.host.run(['tee', RECORD], { input: `${lines.join('\n')}\n` });
}

down.test('--down in a clone that is not built removes only what is recorded', async (host) => {
  assert.match(await host.run([unbuilt, '--down']), /has made nothing/);
  const id = await host.docker('create', '--name', 'weir-app3', '--network', 'weir-net', IMAGE, 'true');
  await record(`container ${id}`);
  await host.run([unbuilt, '--down']);
  assert.equal(await host.dockerHas(`/containers/${id}/json`), false);
  assert.equal(await reaches(host, 'weir-app2', server), true);
});

down.test("--down refuses while the user's containers are on its network", async (host) => {
  await record(`network ${await host.docker('network', 'inspect', '-f', '{{.Id}}', 'weir-net')}`);
  const { code, stderr } = await host.attempt([unbuilt, '--down']);
  assert.equal(code, 1);
  assert.match(stderr, /nothing was removed[^]*docker network disconnect weir-net weir-app1/);
});

down.test(
  '--down refuses while a network of the user needs its agent, if only for addresses',
  async (host) => {
    await host.docker('network', 'create', '--ipam-driver', 'weir', 'bridged');
    await host.docker('network', 'create', ...DRIVERS, 'weir-sandbox');
    await record('agent', 'state');
    const { code, stderr } = await host.attempt([QUICKSTART, '--down'], TIMEOUT);
    await host.run(['rm', RECORD]);
    assert.equal(code, 1);
    assert.match(stderr, /nothing was removed[^]*network weir-net: .*\(weir-app1 weir-app2\)/);
    assert.match(stderr, /network bridged: sudo docker network rm bridged/);
    assert.doesNotMatch(stderr, /weir-sandbox/);
    assert.equal(await reaches(host, 'weir-app2', server), true);
  },
);

down.test(
  'quickstart refuses a clone that the proxies cannot read, before it sets anything up',
  async (host) => {
    await host.run(['install', '-m', '640', '/dev/null', join(host.machine.folder, 'package.json')]);
    const { code, stdout, stderr } = await host.attempt([unbuilt]);
    assert.deepEqual([code, stdout], [1, '']);
    assert.match(stderr, /cannot read this clone.*\n.*chmod -R o\+rX/);
  },
);
