/** Podman 5 with weir as a plugin of netavark, beside Docker. */
import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { CniContainer, RELAY } from './cni.ts';
import { IMAGE, importLabImage, reaches, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { lab } from './lab-test.ts';
import { LabPodman } from './podman.ts';
import { run, until } from './run.ts';

const SERVER = [
  IMAGE,
  'sh',
  '-c',
  'echo ok >/www/index.html; httpd -p 81 -h /www; exec httpd -f -p 80 -h /www',
];
const CURL = ['curl', '-gsf', '--noproxy', '*', '--connect-timeout', '1.5'];
let podman: LabPodman;
let web = '';

const shared = lab({ name: 'podman' }, async (host) => {
  await importLabImage(host);
  await host.agent();
  podman = await LabPodman.start(host);
  await host.docker('network', 'create', ...DRIVERS, '--subnet', '10.99.0.0/24', 'shop');
  web = await start(host, 'web', { network: 'shop', labels: ['weir.ingress=role=client:80'] });
  await cli('network create -d weir shop');
  await cli('network create -d weir --subnet 10.98.0.0/24 --subnet fd98::/64 own');
});

const cli = (line: string, ...more: string[]): Promise<string> => podman.run(...line.split(' '), ...more);
const serve = (name: string, flags: string): Promise<string> =>
  cli(`run -d --stop-timeout 0 --name ${name} ${flags}`, ...SERVER);
const gets = async (from: string, url: string): Promise<boolean> =>
  (await podman.attempt(['exec', from, ...CURL, url])).code === 0;
const hostGets = async (url: string): Promise<boolean> =>
  (await shared.host.attempt([...CURL, url])).code === 0;
const endpoints = (): Promise<api.Endpoint[]> => shared.host.weirJson<api.Endpoint[]>('endpoint', 'list');

async function refuses(line: string, message: RegExp): Promise<void> {
  const { code, stderr } = await podman.attempt(line.split(' '));
  assert.notEqual(code, 0, line);
  assert.match(stderr, message);
}

async function endpointOf(name: string): Promise<api.Endpoint> {
  const endpoint = (await endpoints()).find(({ containerName }) => containerName === name);
  assert.ok(endpoint, `${name} has an endpoint`);
  return endpoint;
}

shared.test('containers of Podman and Docker share a network under one policy', async (host) => {
  await serve('client', '--network shop -l role=client -l weir.ingress=web:81');
  await serve('other', '--network shop');
  await serve('locked', '--network shop:weir.egress=none,role=client');
  assert.equal(await gets('client', web), true);
  assert.equal(await gets('other', web), false);
  assert.equal(await gets('locked', web), false);
  await cli(`run --rm --uidmap 0:100000:65536 --network shop -l role=client ${IMAGE}`, ...CURL, web);
  const { ipv4 } = await endpointOf('client');
  assert.equal(await reaches(host, 'web', ipv4, 81), true);
  assert.equal(await reaches(host, 'web', ipv4, 80), false);
  assert.equal(await cli('inspect client -f {{.NetworkSettings.Networks.shop.IPAddress}}'), ipv4);
  await refuses(`run --rm --network shop:role=a -l role=b ${IMAGE} true`, /LABELS_CONFLICT/);
  await refuses(`run --rm --network shop -l weir.egress=a:b:c ${IMAGE} true`, /weir\.egress/);
  await refuses(
    `run --rm --network shop:weir.egress=web:80,db:5432 ${IMAGE} true`,
    /"db:5432".*has no value/,
  );
  await cli('rename other renamed');
  await until('the new name applies', async () =>
    (await endpoints()).some((each) => each.containerName === 'renamed'),
  );
  await cli('rename renamed other');
});

shared.test('a container keeps its fixed addresses, and its ports in both families', async (host) => {
  const fixed = '--ip 10.98.0.50 --ip6 fd98::50 --mac-address 02:11:22:33:44:55';
  await serve('fixed', `--network own ${fixed} -p 8080-8081:80-81 -p 127.0.0.1:8082:80 --dns 10.98.0.53`);
  const check = async (): Promise<void> => {
    const { ipv4, ipv6, mac } = await endpointOf('fixed');
    assert.deepEqual([ipv4, ipv6, mac], ['10.98.0.50', 'fd98::50', '02:11:22:33:44:55']);
    for (const url of ['127.0.0.1:8080', '127.0.0.1:8081', '127.0.0.1:8082', '[fd98::1]:8081'])
      await until(`${url} answers`, () => hostGets(url), 20_000);
  };
  await check();
  assert.match(await cli('exec fixed cat /etc/resolv.conf'), /nameserver 10\.98\.0\.53/);
  for (const command of ['restart fixed', 'network reload fixed']) {
    await cli(command);
    await check();
  }
  await host.killAgent();
  assert.equal(await hostGets('127.0.0.1:8080'), true);
  await host.agent();
  await check();
  await refuses(`run --rm --network own --ip 10.98.0.50 ${IMAGE} true`, /10\.98\.0\.50/);
  await refuses(`run --rm --network own --ip 10.1.0.50 ${IMAGE} true`, /ADDRESS_OUTSIDE/);
});

shared.test('a container keeps its address over a restart, and stops without the agent', async (host) => {
  await serve('first', '--network own');
  await serve('second', '--network own');
  const { ipv4 } = await endpointOf('second');
  await host.killAgent();
  await cli('stop first second');
  await host.agent();
  assert.ok(!(await endpoints()).some(({ containerName }) => containerName === 'first'));
  await cli('start second');
  assert.equal((await endpointOf('second')).ipv4, ipv4);
});

shared.test('ports and the default route move when a container leaves a network', async () => {
  await serve('moving', '--network own -p 8090:80 -l role=client');
  await cli('network connect shop moving');
  assert.equal(await gets('moving', web), true);
  await cli('network disconnect own moving');
  await until('the port answers', () => hostGets('127.0.0.1:8090'), 20_000);
  assert.match(await cli('exec moving ip route'), /^default via 10\.99\.0\.1/m);
  await serve('both', '--network own --network shop -p 8091:80');
  await until('the port answers', () => hostGets('127.0.0.1:8091'), 20_000);
  await cli('rm -f both moving');
  assert.ok(!(await endpoints()).some(({ containerName }) => ['both', 'moving'].includes(containerName)));
});

shared.test('a network gets the settings of its latest definition, or is refused', async (host) => {
  await cli(
    'network create -d weir --subnet 10.97.0.0/24 --ip-range 10.97.0.128/25 -o weir.egress=none again',
  );
  await serve('ranged', '--network again');
  await serve('target', '--network again');
  assert.match((await endpointOf('ranged')).ipv4, /^10\.97\.0\.1[23]\d$/);
  assert.equal(await gets('ranged', (await endpointOf('target')).ipv4), false);
  await cli('network rm -f again');
  await cli('network create -d weir --subnet 10.97.0.0/24 --gateway 10.97.0.9 again');
  await serve('ranged', '--network again');
  await serve('target', '--network again');
  assert.equal(await gets('ranged', (await endpointOf('target')).ipv4), true);
  assert.match(await cli('exec ranged ip route'), /^default via 10\.97\.0\.9/m);
  await cli('network rm -f again');
  await cli('network create -d weir --subnet 10.97.0.0/24 --internal renamed');
  await host.weir('network', 'delete', 'renamed');
  const routes = await cli(`run --rm --network renamed ${IMAGE} ip route`);
  assert.match(routes, /10\.97\.0\./);
  assert.doesNotMatch(routes, /default/);
  await host.docker('network', 'create', ...DRIVERS, 'open');
  for (const flag of ['--internal', '--ipv6', '-o weir.egress=none', '--subnet 10.96.0.0/24'])
    await refuses(`network create -d weir ${flag} open`, new RegExp(`without ${flag}`));
  await cli('network create -d weir open');
  await host.docker('network', 'rm', 'open');
  await refuses(`run --rm --network open ${IMAGE} true`, /NETWORK_UNKNOWN/);
});

shared.test("an image cannot set weir's labels", async (host) => {
  await cli(`create --name draft --network none ${IMAGE} true`);
  await cli('commit -q draft claiming -c', 'LABEL weir.service=claimed:80 weir.publish=8099:80 tier=front');
  await cli('run -d --stop-timeout 0 --name claims --network own claiming sleep 600');
  assert.match(await host.weir('endpoint', 'get', 'claims'), /tier=front/);
  await serve('backend', '--network own -l weir.service=real:80');
  const services = await host.weir('service', 'list');
  assert.match(services, /real/);
  assert.doesNotMatch(services, /claimed/);
});

shared.test('the labels of a pod count, and those of its members are not lost silently', async (host) => {
  await cli('pod create --name front --network shop -l role=client');
  await serve('member', '--pod front');
  await endpointOf('front');
  assert.equal(await gets('member', web), true);
  await cli(`run -d --stop-timeout 0 --name late --pod front -l weir.egress=none ${IMAGE} sleep 600`);
  const warns = async (): Promise<boolean> =>
    (await host.attemptWeir('status')).stdout.includes('weir.egress of late also restricts front');
  await until('the status warns', warns, 30_000);
  await until('the rule applies', async () => !(await gets('late', web)));
  assert.equal(await gets('member', web), false);
  await cli('pod stop -t 0 front');
  await refuses('pod start front', /LABELS_OF_MEMBER/);
  await cli('pod rm -f front');
  await cli('pod create --name loose --share ipc -l weir.egress=none');
  await serve('apart', '--pod loose --network shop -l role=client');
  assert.equal(await gets('apart', web), false);
  await cli('pod rm -f -t 0 loose');
  await refuses(
    `run --rm --network shop --annotation weir.egress=none ${IMAGE} true`,
    /annotation weir\.egress/,
  );
});

shared.test('`podman kube play` gives a pod its labels', async () => {
  const containers = [{ name: 'main', image: IMAGE, imagePullPolicy: 'Never', command: ['sleep', '600'] }];
  const metadata = { name: 'played', labels: { role: 'client', 'weir.egress': 'web:80' } };
  const input = JSON.stringify({ apiVersion: 'v1', kind: 'Pod', metadata, spec: { containers } });
  const { code, stderr } = await podman.attempt(['kube', 'play', '--network', 'shop', '-'], { input });
  assert.equal(code, 0, stderr);
  await serve('bystander', '--network shop');
  assert.equal(await gets('played-main', web), true);
  assert.equal(await gets('played-main', (await endpointOf('bystander')).ipv4), false);
});

shared.test('a build gets the rules of its network', async (host) => {
  await cli('network create -d weir -o weir.egress=none jail');
  const folder = join(host.machine.folder, 'build');
  mkdirSync(folder);
  const isRefused = `${CURL.join(' ').replace('*', '10.98.0.1')} 10.98.0.1:9; test $? = 7`;
  writeFileSync(join(folder, 'Containerfile'), `FROM ${IMAGE}\nRUN ${isRefused}\n`);
  await cli('build --ulimit nofile=1024 --ulimit nproc=1024 --no-cache --network own', folder);
  await refuses(
    `build --ulimit nofile=1024 --ulimit nproc=1024 --no-cache --network jail ${folder}`,
    /at STEP "RUN.*exit status 1/,
  );
});

shared.test('a container keeps DNS servers when it leaves one of its networks', async () => {
  await cli('network create -d weir --internal inner');
  await serve('both', '--network inner --network shop');
  await cli('network disconnect inner both');
  assert.equal(await gets('both', 'http://both'), true);
  assert.match(await cli('exec both cat /etc/resolv.conf'), /^nameserver/m);
  await cli('rm -f both');
});

shared.test('the commands that Quadlet generates create a network and a container', async (host) => {
  const folder = join(host.machine.folder, 'quadlet');
  mkdirSync(folder);
  writeFileSync(join(folder, 'unit.network'), '[Network]\nDriver=weir\nOptions=weir.mtu=1300\n');
  const lines = [`Image=localhost/${IMAGE}`, 'Network=unit.network', 'Label=tier=unit', 'Exec=sleep 600'];
  writeFileSync(join(folder, 'unit.container'), ['[Container]', ...lines, 'CgroupsMode=disabled'].join('\n'));
  const env = { QUADLET_UNIT_DIRS: folder };
  const units = await run(podman.enter('/usr/libexec/podman/quadlet', '-dryrun'), { env });
  for (const verb of ['network', 'run']) {
    const [, line = ''] = new RegExp(`^ExecStart=\\S+ (${verb} .*)`, 'm').exec(units) ?? [];
    await cli(line.replaceAll('%N', 'unit').replaceAll('%t', '/run'));
  }
  assert.match(await host.weir('endpoint', 'get', 'systemd-unit'), /tier=unit/);
  assert.match(await cli('exec systemd-unit ip link show eth0'), /mtu 1300/);
});

shared.test('a container starts from any store, but not if its labels cannot be read', async (host) => {
  const rootfs = await cli('image mount', IMAGE);
  const store = `--root ${join(host.machine.folder, 'other')} --runroot /run/other --tmpdir /run/other-tmp`;
  await cli(`${store} run --rm --network shop -l role=client --rootfs ${rootfs}:O`, ...CURL, web);
  const { namespace } = await CniContainer.create(host.machine, 'stranger');
  const call = { container_id: 'a1', network: { name: 'shop' }, network_options: { interface_name: 'eth0' } };
  const { code, stdout } = await host.attempt([RELAY, 'setup', namespace], { input: JSON.stringify(call) });
  assert.equal(code, 1);
  assert.match(stdout, /databaseBackend sqlite.*LABELS_UNKNOWN/);
});

shared.test('after a reboot, containers start with their addresses, ports and rules', async (host) => {
  await serve('lasting', '--network own -p 8095:80 -l weir.egress=none');
  await serve('neighbour', '--network own');
  const { ipv4 } = await endpointOf('lasting');
  await host.reboot();
  await host.agent();
  await host.startDockerd();
  podman = await LabPodman.start(host);
  await cli('start neighbour lasting');
  assert.equal((await endpointOf('lasting')).ipv4, ipv4);
  await until('the port answers', () => hostGets('127.0.0.1:8095'), 20_000);
  assert.equal(await gets('neighbour', ipv4), true);
  assert.equal(await gets('lasting', (await endpointOf('neighbour')).ipv4), false);
});
