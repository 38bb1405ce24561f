/** `weir adopt` moves a running stack to weir and back. Its tests follow each other, on one stack. */
import assert from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { eventually } from '../../base/core/wait.test-support.ts';
import { peer } from '../support/peers.ts';
import { addressesOf, composeAt, containersOf, driversOf, serves, settingsOf, Stack } from './adopt-lab.ts';
import { callApi, statusOf } from './api.ts';
import { addressOf, CURL_RETRY, IMAGE, remove, start } from './containers.ts';
import { isDenied } from './denials.ts';
import { type LabHost, USER_CHAIN, WEIR } from './host.ts';
import { exitCode, until } from './run.ts';
import { scene } from './scene.ts';

const MAC = '02:00:00:00:00:2a';
const NETWORKS = ['proxy', 'shop_back', 'shop_default'];
/** If this file of the stack exists, the next start of `web` removes it, and opens no port. */
const TRAP = 'trap/set';

const FILES = {
  'compose.yaml': `# The shop.
services:
  web:
    ${serves('web', `if rm /${TRAP}; then exec sleep 600; fi`)}
    ports: ['8080:80']
    volumes: [/data, ./trap:/trap]
    networks: [default, back, proxy]
    depends_on: { db: { condition: service_healthy } }
  db:
    ${serves('db')}
    mac_address: '${MAC}'
    healthcheck: { test: [CMD, nc, localhost, '80', -e, 'true'], interval: 1s, retries: 1000 }
    networks:
      back: { ipv4_address: 172.29.7.2, aliases: [database] }
  sidecar:
    image: ${IMAGE}
    stop_signal: SIGKILL
    command: sleep 600
    network_mode: service:web
  cron:
    ${serves('cron')}
networks:
  back:
    driver: bridge # closed
    internal: true
    driver_opts: { com.docker.network.driver.mtu: '1400' }
    ipam: { config: [{ subnet: 172.29.7.0/24 }] }
  proxy: { external: true }
`,
  'trap/README': '',
};

let stack: Stack;
let addresses: string[];
let before: { containers: Awaited<ReturnType<typeof containersOf>>; settings: object };

const { test } = scene('dual stack', async (host) => {
  stack = new Stack(host, 'shop', FILES);
  await host.docker('network', 'create', 'proxy');
  await start(host, 'plain', { network: 'proxy' });
  await start(host, 'fleeting', { network: 'proxy', flags: ['--rm'] });
  await stack.compose('up', '-d');
  await stack.compose('stop', 'cron');
  await callApi(host, '/v1/bridges', { on: true }, 'PUT');
  addresses = await addressesOf(host);
  before = { containers: await containersOf(host), settings: await settingsOf(host) };
  await host.runIn(idOf('web'), 'sh', '-c', 'echo volume >/data/file; echo own >/file');
  await assertAsBefore(host, 'bridge');
});

const idOf = (name: string): string => before.containers[name]!.id;
const drift = async (host: LabHost): Promise<string> =>
  (await statusOf(host)).components['drift']?.message ?? '';
const allWith = (driver: string): object => Object.fromEntries(NETWORKS.map((name) => [name, driver]));

async function assertAsBefore(host: LabHost, driver: string): Promise<void> {
  assert.deepEqual(await driversOf(host), allWith(driver));
  assert.deepEqual({ containers: await containersOf(host), settings: await settingsOf(host) }, before);
  assert.equal(await host.runIn(idOf('web'), 'cat', '/data/file', '/file'), 'volume\nown');
  assert.deepEqual(await addressesOf(host), addresses);
  const page = (from: string, name: string): Promise<string> =>
    host.runIn(idOf(from), 'curl', '-s', ...CURL_RETRY, name);
  await eventually(async () => {
    const pages = [
      page('web', 'database'),
      page('plain', 'web'),
      page('web', 'fleeting'),
      page('sidecar', 'db'),
    ];
    assert.deepEqual(await Promise.all(pages), ['db', 'web', 'fleeting', 'db']);
    assert.equal(await host.run(['curl', '-s', '127.0.0.1:8080']), 'web');
  });
}

test('the plan names networks, files and containers, and changes nothing', async (host) => {
  const [move, other] = JSON.parse(await stack.weir('adopt', '--dry-run', '-o', 'json')).moves;
  const count = (action: string): number =>
    move.containers.filter((each: { action: string }) => each.action === action).length;
  assert.equal(other, undefined);
  assert.deepEqual(
    move.networks.map(({ name }: { name: string }) => name),
    NETWORKS,
  );
  assert.deepEqual(['restart', 'reconnect', 'stay-stopped'].map(count), [4, 1, 1]);
  assert.match(JSON.stringify(move.files), /compose\.override\.yaml","action":"create"/);
  const unasked = await stack.attemptWeir('adopt');
  assert.equal(unasked.code, 2);
  assert.match(unasked.stdout, /network +shop_back \(172\.29\.7\.0\/24\) to weir/);
  assert.deepEqual([stack.files(), await driversOf(host)], [FILES, allWith('bridge')]);
});

test("a stack stays on its bridge while the host's firewall restricts only that", async (host) => {
  const rule = (verb: string): Promise<string> =>
    host.run(['iptables', verb, USER_CHAIN, '-i', 'br-+', '-d', '192.0.2.1', '-j', 'DROP']);
  await rule('-I');
  const { code, stdout } = await stack.attemptWeir('adopt', '--yes');
  await rule('-D');
  assert.equal(code, 1);
  assert.match(stdout, /WOULD OPEN +chain \S+ \(ip filter\) has rules for br-\+/);
  assert.deepEqual([stack.files(), await driversOf(host)], [FILES, allWith('bridge')]);
});

/** Starts a move during which `web` does not open its port, and resolves when the command waits for that. */
async function startBrokenMove(host: LabHost, ...flags: string[]) {
  stack.write(TRAP, '');
  const child = host.machine.background(stack.command(WEIR, 'adopt', '--yes', ...flags));
  const ended = exitCode(child);
  let output = '';
  child.stdout?.resume();
  child.stderr?.on('data', (chunk: Buffer) => (output += chunk.toString()));
  await until('the move checks the ports', async () => output.includes('checking'), 120_000);
  return { child, ended, output: () => output };
}

test('a move after which a published port does not answer goes back by itself', async (host) => {
  const { ended, output } = await startBrokenMove(host, '--timeout', '6s');
  assert.equal(await ended, 1);
  assert.match(output(), /not moved, and as before: \S*web\S*: does not answer on port 8080/);
  assert.deepEqual(stack.files(), FILES);
  await assertAsBefore(host, 'bridge');
});

test.long('Ctrl-C takes a move back', async (host) => {
  const { child, ended, output } = await startBrokenMove(host);
  child.kill('SIGINT');
  assert.equal(await ended, 1);
  assert.match(output(), /not moved, and as before: interrupted/);
  assert.deepEqual(stack.files(), FILES);
  await assertAsBefore(host, 'bridge');
});

test('status names a move that was killed, and the next run moves the stack with all its data', async (host) => {
  const { child, ended } = await startBrokenMove(host);
  assert.match((await stack.attemptWeir('adopt', '--yes')).stderr, /another weir adopt is running/);
  child.kill('SIGKILL');
  await ended;
  assert.match(await drift(host), /the move of shop has not ended/);
  await stack.weir('adopt', '--yes');
  await assertAsBefore(host, 'weir');
  assert.match(await drift(host), /^no differences/);
  assert.equal(
    stack.files()['compose.yaml']?.replaceAll(/.*# weir adopt\n|# weir adopt replaced: /g, ''),
    FILES['compose.yaml'],
  );
});

test('the usual command recreates no container of an adopted stack, and keeps it on weir after down', async (host) => {
  await stack.compose('up', '-d', 'web', 'db', 'sidecar');
  await assertAsBefore(host, 'weir');
  await stack.compose('down');
  await stack.compose('up', '-d');
  assert.deepEqual(await driversOf(host), allWith('weir'));
  assert.match(await stack.weir('adopt', '--yes'), /shop: no network has to move/);
});

test('suggested rules join the drivers in their file, and status says until they are in force', async (host) => {
  const id = async (name: string): Promise<string> => (await containersOf(host))[name]!.id;
  await host.runIn(await id('web'), 'sh', '-c', `echo >/file; curl -s ${CURL_RETRY.join(' ')} db`);
  const names = Object.keys(stack.files());
  await eventually(async () => {
    const { stderr } = await stack.attemptWeir('policy', 'suggest', '--override', '--since', '1m');
    assert.match(stderr, /lose files that are in no volume: .*web \(\/file\)/);
    assert.match(stack.files()['compose.override.yaml']!, /weir\.ingress: '.*web:80\/tcp[^]*driver: weir/);
  });
  assert.deepEqual(Object.keys(stack.files()), names);
  assert.match(
    await drift(host),
    /rules for .*db.* in \S+compose\.override\.yaml are not in force: run docker.compose up -d/,
  );
  await stack.compose('up', '-d');
  assert.match(await drift(host), /^no differences/);
  assert.ok(await isDenied(host, await id('cron'), await addressOf(host, await id('web'), 'shop_default')));
});

test('status warns when an adopted stack runs on a bridge again, and an undo restores files and networks', async (host) => {
  await stack.compose('down');
  assert.match(
    (await host.attemptWeir('cleanup')).stderr,
    /lose their networks: shop .*`weir adopt --undo --all`/,
  );
  rmSync(join(stack.folder, 'compose.override.yaml'));
  await stack.compose('up', '-d');
  assert.match(await drift(host), /adopted project shop runs on a bridge again \(.*shop_default/);
  assert.match((await statusOf(host)).components['bridges']?.message ?? '', /^rules hold/);
  await stack.weir('adopt', '--yes');
  assert.match(await drift(host), /rules for .*db.* have vanished/);
  await stack.weir('policy', 'suggest', '--project', 'shop', '--forget');
  assert.match(await drift(host), /^no differences/);
  const containers = await containersOf(host);
  await stack.weir('adopt', '--undo', '--yes');
  assert.deepEqual(
    [stack.files(), await driversOf(host), await containersOf(host)],
    [FILES, allWith('bridge'), containers],
  );
  assert.equal(await host.run(['curl', '-s', '127.0.0.1:8080']), 'web');
  assert.match(await drift(host), /^no differences/);
  writeFileSync(join(stack.folder, 'compose.yaml'), 'services: [');
  assert.match(
    (await stack.attemptWeir('adopt', '--yes')).stdout,
    /skipped, because Compose cannot read[^]*back:\n +driver: weir[^]*weir adopt --edited -p shop/,
  );
  const edited = await stack.weir('adopt', '--edited', '-p', 'shop', '--dry-run', '--force');
  assert.match(edited, /network +shop_back .* to weir[^]*WOULD BREAK +shop: Compose cannot read/);
});

test("weir cannot be removed under a stack with the user's own drivers, and the advice keeps its containers", async (host) => {
  const plain = `services:\n  wiki:\n    ${serves('wiki')}\n    ports: ['8081:80']\n`;
  const wiki = new Stack(host, 'wiki', {
    'compose.yaml': `${plain}networks:\n  default: { driver: weir, ipam: { driver: weir } }\n`,
  });
  // Another container takes the first address, so that Docker would not give wiki its own by itself.
  await wiki.compose('up', '--no-start');
  await start(host, 'first', { network: 'wiki_default' });
  await wiki.compose('up', '-d');
  await remove(host, 'first');
  const addresses = await addressesOf(host);
  const containers = await containersOf(host);
  const { code, stderr } = await host.attemptWeir('cleanup', '--check');
  assert.equal(code, 1);
  const [, advice] = /files of wiki, .* and run `weir (.*?)`/.exec(stderr) ?? assert.fail(stderr);
  const undo = [...advice!.split(' '), '--yes'];
  assert.match((await wiki.attemptWeir(...undo)).stderr, /not moved.*still have `driver: weir` for default/);
  wiki.write('compose.yaml', `${plain}networks:\n  default:\n    ipam:\n`);
  assert.match((await wiki.attemptWeir(...undo)).stdout, /WOULD BREAK +wiki: Compose cannot read/);
  wiki.write('compose.yaml', plain);
  await wiki.weir(...undo);
  assert.deepEqual(await addressesOf(host), addresses);
  await wiki.compose('up', '-d');
  assert.deepEqual([await host.weir('cleanup', '--check'), await containersOf(host)], ['', containers]);
  assert.equal(await host.run(['curl', '-s', '127.0.0.1:8081']), 'wiki');
});

/** `site` has a higher address than `app`, but must start first. `app` crashes once if it has the file /crash. */
const BLOG = `services:
  site:
    ${serves('site')}
    expose: [80]
    labels: { traefik.enable: 'true' }
  app:
    ${serves('app', '(until rm /crash; do sleep 0.5; done 2>&-; killall httpd) & true')}
    init: true
    restart: always
    depends_on: [site]
    cap_add: [NET_ADMIN]
    post_start:
      - command: ip route add blackhole \${CLOSED:-192.0.2.0}/24
      - command: sh -c '! rm /fail'
      - command: sh -c 'mv /crash-next /crash && sleep 60; true'
    pre_stop:
      - { command: sh -c 'echo $$WORD >>stops', environment: { WORD: bye }, working_dir: /www }
networks:
  default:
    enable_ipv6: true
    ipam: { config: [{ subnet: 172.29.8.0/24 }, { subnet: 'fd00:29:8::/64' }] }
`;
let blog: Stack;

test('a stack is not moved unasked if Traefik would lose its port, or a rule within its subnet would end', async (host) => {
  // The Compose of an older Docker knows no hooks.
  const isOld = (await host.dockerdMajor()) < 28;
  blog = new Stack(
    host,
    'blog',
    { 'stack.yml': BLOG, '.env': 'COMPOSE_FILE=stack.yml' },
    isOld ? composeAt(host, join(peer('dockerd-28'), 'usr/libexec/docker/cli-plugins/docker-compose')) : {},
  );
  await blog.compose('up', '-d', '--no-deps', 'app');
  await start(host, 'gap', { network: 'blog_default', flags: ['--ip', '172.29.8.99'] });
  await blog.compose('up', '-d', 'site');
  await remove(host, 'gap');
  await host.run(blog.command('sh', '-c', 'git init -q && git add stack.yml'));
  const { stdout, stderr } = await blog.attemptWeir('adopt', '--yes');
  assert.match(stdout, /WOULD BREAK +\S*site\S*: Traefik[^]*stack\.yml: git tracks it/);
  assert.match(stderr, /not moved: a part of it would stop working/);
  const rule = `${USER_CHAIN} -s 172.29.8.0/24 -d 172.29.8.0/24 -j REJECT`.split(' ');
  await host.run(['iptables', '-I', ...rule]);
  // The rule applies on the bridge only if the kernel has loaded br_netfilter.
  const { code } = await host.attemptIn(
    (await containersOf(host))['app']!.id,
    'curl',
    '-sm',
    '3',
    '172.29.8.3',
  );
  const plan = (await blog.attemptWeir('adopt', '--dry-run')).stdout;
  await host.run(['iptables', '-D', ...rule]);
  assert.equal(/WOULD OPEN +rule 1 of .* may drop traffic within blog_default/.test(plan), code !== 0, plan);
});

test('a hook with another variable than in the deployment stops a move, and a rule for a published port does not', async (host) => {
  const rule = `${USER_CHAIN} -p tcp -m conntrack --ctorigdstport 8081 -j DROP`.split(' ');
  await host.run(['iptables', '-I', ...rule]);
  blog.write('.env', 'COMPOSE_FILE=stack.yml\nCLOSED=198.51.100.0');
  const { stdout } = await blog.attemptWeir('adopt', '--dry-run');
  blog.write('.env', 'COMPOSE_FILE=stack.yml');
  await host.run(['iptables', '-D', ...rule]);
  assert.match(stdout, /WOULD OPEN +\S*app\S*: its files or variables may differ/);
  assert.doesNotMatch(stdout, /WOULD OPEN +rule/);
});

test("a move keeps each address and runs Compose's hooks, also if a hook fails or a container crashes", async (host) => {
  const state = async (): Promise<unknown[]> => [
    await addressesOf(host),
    await containersOf(host),
    await host.docker('images', '-q'),
  ];
  const [former, { id }] = [await state(), (await containersOf(host))['app']!];
  const moveWith = async (file: string, result: RegExp): Promise<void> => {
    await host.runIn(id, 'touch', file);
    assert.match((await blog.attemptWeir('adopt', '--yes', '--force')).stderr, result);
    assert.deepEqual(await state(), former);
    assert.match(await host.runIn(id, 'ip', 'route'), /blackhole 192\.0\.2\.0/);
  };
  await moveWith('/fail', /not moved, and as before: \S+ its post_start hook sh exits with code 1/);
  assert.equal(await host.runIn(id, 'cat', '/www/stops'), 'bye\nbye');
  await moveWith('/crash-next', /once more[^]*runs on weir/);
  await blog.compose('down');
  await blog.weir('adopt', '--undo', '--yes');
});
