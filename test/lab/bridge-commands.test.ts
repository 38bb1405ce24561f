/** A user protects running containers on a bridge, loses the agent, and removes weir. Each test continues the one before. */
import assert from 'node:assert/strict';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { callApi, setPolicy, statusOf } from './api.ts';
import { IMAGE, reaches, remove, start } from './containers.ts';
import { isDenied } from './denials.ts';
import type { LabHost } from './host.ts';
import { decide, entryId, fetches, startService } from './protect-lab.ts';
import { scene } from './scene.ts';

const [WEB, DB, network] = ['shop-web-1', 'shop-db-1', 'plain'];
let [db, free] = ['', ''];

function idle(host: LabHost, flags: string): Promise<string> {
  return host.docker('run', '-d', ...flags.split(' '), IMAGE, 'sleep', '600');
}

function fromHost(host: LabHost, port: number): Promise<string> {
  return host.run(['curl', '-sSf', '-m', '1', `127.0.0.1:${port}`]);
}

const { test } = scene('restarts', async (host) => {
  await host.docker('network', 'create', network);
  [db, free] = await Promise.all([
    startService(host, 'db', { network }),
    start(host, 'free', { network, labels: ['weir.service=free:80'] }),
    startService(host, 'web', { network, flags: ['-p', '8080:80', '-p', '8081:81'] }),
    idle(host, `--name typo --network ${network} -l weir.egress=db:99999`),
  ]);
  await idle(host, '--name guest --network container:free -l weir.egress=none');
});

test('while it is off, warnings name the remedy, and protect lists what would apply', async (host) => {
  assert.match((await statusOf(host)).components['policy']!.message, /typo.*weir bridges on/);
  await assert.rejects(host.weir('cut', DB), /weir bridges on/);
  await setPolicy(host, [
    { endpointSelector: { matchLabels: { 'com.docker.compose.service': 'db' } }, egress: [{}] },
  ]);
  const { code, stderr } = await host.attemptWeir('protect', '--all');
  assert.match(
    stderr,
    /free +label of guest weir.egress=none\n +shop-db-1 +imported rule 1.*\n +typo +cut off: .*99999/,
  );
  assert.equal(code, 2);
  assert.match(await host.weir('protect', 'shop', '--dry-run'), /shop would learn/);
  assert.equal((await host.weirJson<api.Bridges>('bridges')).on, false);
  await setPolicy(host, []);
});

test('it is refused if the kernel cannot hold back the first DNS queries', async (host) => {
  await host.run(['mount', '-t', 'tmpfs', 'none', '/sys/kernel/btf']);
  const { stderr } = await host.attemptWeir('bridges', 'on', '--yes');
  await host.run(['umount', '/sys/kernel/btf']);
  assert.match(stderr, /need a kernel with BTF/);
  assert.equal((await host.weirJson<api.Bridges>('bridges')).on, false);
});

test('protect turns it on, and ps shows what holds', async (host) => {
  assert.match(await host.weir('protect', 'shop', '--yes'), /^shop: learn$/m);
  const text = await host.weir('ps');
  assert.match(text, /^shop-web-1 +learning +learning +\S+ +all: 8080,8081/m);
  assert.match(text, /^free +open +restricted[^]*^free: weir.service .*weir adopt/m);
  assert.match(text, /^typo +cut +cut [^]*^typo: cut off: .*99999/m);
  assert.doesNotMatch(text + JSON.stringify(await statusOf(host)), /weir bridges on/);
  assert.ok(await isDenied(host, 'free', db), 'by the label of its guest');
  await remove(host, 'typo', 'guest');
  await eventually(async () =>
    assert.match((await statusOf(host)).components['bridges']!.message, /^free: weir.service/),
  );
  await assert.rejects(host.weir('bridges', 'release'), /the agent runs/);
});

test('a client that Docker hides is learned and reviewed as hidden, and a cut holds', async (host) => {
  await fetches(host, WEB, 'db');
  await eventually(() => fromHost(host, 8080));
  await entryId(host, 'new hidden shop/web 80/tcp');
  assert.match(
    await host.weir('protect', 'shop', '--enforce', '--yes'),
    /shop\/web +ingress +hidden:80\/tcp\n +egress +db@shop:80/,
  );
  const { containers } = await host.weirJson<api.ContainerList>('ps');
  assert.ok(Date.parse(containers.find(({ name }) => name === WEB)?.startedAt ?? '') > 0);
  assert.ok(await isDenied(host, WEB, db, 81));
  assert.equal((await statusOf(host)).components['protect']!.state, 'ok');
  await assert.rejects(fromHost(host, 8081));
  await decide(host, 'allow', 'denied hidden shop/web 81/tcp');
  await eventually(() => fromHost(host, 8081));
  await host.weir('cut', DB);
  assert.ok(await isDenied(host, WEB, db));
});

test('without the agent, status names who waits, and release lets only these pass', async (host) => {
  await host.killAgent();
  await host.docker('restart', '-t', '0', DB);
  await idle(host, `--name late --network ${network} -l weir.egress=none`);
  await assert.rejects(host.weir('status'), /no network: late, shop-db-1 .*weir bridges release/);
  assert.match(
    await host.weir('bridges', 'release'),
    /^Released late, shop-db-1\.[^]*loses them[^]*reserved/,
  );
  assert.doesNotMatch(await host.weir('firewall-table', 'load'), /wait for the agent/);
  await fetches(host, 'late', free);
  assert.equal(await reaches(host, WEB, free), false);
  await fetches(host, DB, free);
  await host.agent();
  assert.ok(await isDenied(host, 'late', free));
});

test('the removal of a package opens all containers, and the setting off keeps the gate away at boot', async (host) => {
  await host.killAgent();
  assert.match(await host.weir('cleanup', '--firewall-only'), /gate on Docker's bridges removed/);
  await idle(host, `--name new --network ${network}`);
  for (const name of ['new', 'late', WEB]) await fetches(host, name, 'db:81');
  await remove(host);
  assert.doesNotMatch(await host.weir('firewall-table', 'load', '--bridges', 'off'), /wait for the agent/);
  await eventually(async () => assert.match(await host.weir('firewall-table', 'load'), /wait for the agent/));
  await host.agent();
  await callApi(host, '/v1/cuts', { containers: [DB], undo: true }, 'POST');
  await callApi(host, '/v1/protection', { action: 'off', all: true }, 'POST');
  assert.match(await host.weir('bridges', 'off', '--yes'), /^Rules do not hold/);
});
