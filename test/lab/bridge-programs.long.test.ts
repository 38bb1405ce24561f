/** Real programs that read, create or filter Docker's bridges keep working, and the rules hold beside them. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import { peer } from '../support/peers.ts';
import { setPolicy, statusOf } from './api.ts';
import { allAdmitted, isDenied, startBridged } from './bridge-lab.ts';
import { addressOf, IMAGE, importLabImage, remove, start } from './containers.ts';
import { cannotConnect, isDropped } from './denials.ts';
import { mountFirewalls, sh } from './host-stack-lab.ts';
import { CHECKOUT, LabHost } from './host.ts';
import { POWERS, WRITABLE } from './inner-dockerd.ts';
import { eventually, lab } from './lab-test.ts';
import { Lan } from './lan.ts';
import type { LabNamespace } from './namespace.ts';
import { MACHINE_PROGRAMS } from './sandbox-lab.ts';

const [HOST, WORLD, network] = ['192.168.88.1', '192.168.88.2', 'site'];
const CURL = ['curl', '-sSf', '--noproxy', '*', '-m', '20'];

let lan: Lan;
let outside: LabNamespace;

const { test } = lab(
  async () => {
    lan = await Lan.start('programs-lan');
    outside = await lan.neighbour('programs-outside', `${WORLD}/24`);
    await sh(outside, 'echo outside >/run/index.html');
    for (const port of ['80', '81']) outside.background(['busybox', 'httpd', '-f', '-p', port, '-h', '/run']);
    return LabHost.start({
      name: 'programs',
      lan: { segment: lan, address: `${HOST}/24`, gateway: WORLD },
      resolvConf: `nameserver ${WORLD}\n`,
    });
  },
  async (host) => {
    await Promise.all([importLabImage(host), host.agent(['--bridges', 'on'])]);
    await host.docker('network', 'create', network);
  },
);
after(() => lan[Symbol.asyncDispose]());

function clientEnvironment(host: LabHost): Record<string, string> {
  return { DOCKER_HOST: `unix://${host.dockerSocket}`, HOME: host.machine.folder };
}

test('Traefik finds a backend without a port label, and gets only what its rule allows', async (host) => {
  const mounts = [
    `${peer('traefik')}/bin/traefik:/bin/traefik:ro`,
    `${host.dockerSocket}:/var/run/docker.sock`,
  ];
  await startBridged(host, 'traefik', {
    network,
    labels: ['weir.ingress=world:80', 'weir.egress=blog:81'],
    flags: ['-p', '80:80', ...MACHINE_PROGRAMS, ...mounts.flatMap((mount) => ['-v', mount])],
    command: [
      'traefik',
      '--providers.docker',
      '--entrypoints.web.address=:80',
      '--global.checknewversion=false',
    ],
  });
  const blog = await startBridged(host, 'blog', {
    network,
    labels: ['traefik.http.routers.blog.rule=Host(`blog.example`)', 'weir.ingress=traefik:81 GET /'],
    flags: ['--expose', '81'],
  });
  const page = (path: string): Promise<string> =>
    outside.run([...CURL, '-H', 'Host: blog.example', HOST + path]);
  assert.equal(await eventually(() => page('/')), 'blog');
  await assert.rejects(page('/index.html'), /403/);
  assert.ok(await isDropped(host, 'traefik', blog, 80));
  assert.ok(await isDropped(host, 'traefik', WORLD));
  await remove(host);
});

test("Testcontainers finds its ports on Docker's own socket, under a rule", async (host) => {
  const endpointSelector = { matchLabels: { 'org.testcontainers': 'true' } };
  await setPolicy(host, [{ endpointSelector, ingress: [{ fromEntities: ['world', 'host'] }], egress: [{}] }]);
  const program = [process.execPath, join(CHECKOUT, 'test/lab/testcontainers.js'), IMAGE];
  const env = { ...clientEnvironment(host), TESTCONTAINERS_RYUK_DISABLED: 'true' };
  const expected = { random: 'copied', fixed: 'copied', port: 8181, stdout: 'executed\n' };
  for (const each of ['bridge', network])
    assert.deepEqual(JSON.parse(await host.run([...program, each], { env })), expected);
});

/** Runs Ansible's module on the host. Returns whether it has changed something. */
async function dockerNetwork(host: LabHost, settings: object): Promise<boolean> {
  const [root, playbook] = [peer('ansible'), join(host.machine.folder, 'playbook.json')];
  const vars = { ansible_python_interpreter: '/usr/bin/python3', ansible_remote_tmp: '/run/ansible' };
  const tasks = [{ 'community.docker.docker_network': settings }];
  writeFileSync(playbook, JSON.stringify([{ hosts: 'localhost', gather_facts: false, vars, tasks }]));
  const env = {
    ...clientEnvironment(host),
    LC_ALL: 'C.UTF-8',
    PYTHONPATH: `${root}/usr/lib/python3/dist-packages`,
  };
  const { code, stdout, stderr } = await host.attempt(
    ['/usr/bin/python3', '-m', 'ansible', 'playbook', playbook],
    { env },
  );
  assert.equal(code, 0, stdout + stderr);
  return stdout.includes('changed=1');
}

test("rules hold on a network that Ansible's docker_network creates, keeps and replaces", async (host) => {
  await start(host, 'db', { network: 'bridge' });
  await start(host, 'app', { network: 'bridge', labels: ['weir.egress=db:80'] });
  const settings = { name: 'managed', connected: ['app', 'db'] };
  for (const [force, changes] of [
    [false, true],
    [false, false],
    [true, true],
  ]) {
    assert.equal(await dockerNetwork(host, { ...settings, force }), changes);
    await allAdmitted(host);
    const db = await addressOf(host, 'db', 'managed');
    assert.equal(await host.runIn('app', ...CURL, db), 'db');
    assert.ok(await isDropped(host, 'app', db, 81));
    assert.ok(await isDropped(host, 'app', WORLD));
  }
  await remove(host);
});

/** With version 2, a cgroup that has processes cannot give controllers to its children. */
const INNER_DOCKERD = `
  if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    mkdir /sys/fs/cgroup/dockerd
    echo $$ >/sys/fs/cgroup/dockerd/cgroup.procs
  fi
  PATH=/usr/sbin:/usr/bin exec dockerd --storage-driver vfs --bip 10.88.0.1/24 -H unix:///inner/docker.sock`;

test('the containers of Docker in Docker have a network, with the rules of the outer one', async (host) => {
  await startBridged(host, 'outer', {
    network,
    labels: ['id=outer'],
    flags: [
      ...POWERS,
      '--cgroupns=private',
      '--tmpfs=/var/lib/docker:exec,dev',
      '-p',
      '8000:8000',
      '-v',
      '/run/inner:/inner',
      ...MACHINE_PROGRAMS,
    ],
    command: ['sh', '-c', WRITABLE, 'sh', '-ec', INNER_DOCKERD],
  });
  const inner = 'docker -H unix:///run/inner/docker.sock';
  await eventually(() => sh(host, `${inner} version`));
  await sh(
    host,
    `docker -H unix://${host.dockerSocket} save ${IMAGE} | ${inner} load`,
    `${inner} run -d --name inner --hostname inner -p 8000:80 ${IMAGE} httpd -f -h /etc`,
  );
  const curl = [...inner.split(' '), 'exec', 'inner', ...CURL];
  assert.equal(await eventually(() => outside.run([...CURL, `${HOST}:8000/hostname`])), 'inner');
  assert.equal(await host.run([...curl, `${WORLD}:81`]), 'outside');
  const egress = [{ toCIDR: [WORLD], toPorts: [{ ports: [{ port: '80' }] }] }];
  await setPolicy(host, [{ endpointSelector: { matchLabels: { id: 'outer' } }, egress }]);
  assert.equal(await host.run([...curl, WORLD]), 'outside');
  await isDenied(host, () => host.attempt([...curl, '-m', '1', `${WORLD}:81`]));
  await sh(host, `${inner} rm -f inner`);
  await remove(host);
});

test('ufw opens nothing that a rule closes, and the reverse, also after a reload', async (host) => {
  await mountFirewalls(host);
  for (const port of ['7000', '7001'])
    host.machine.background(['busybox', 'httpd', '-f', '-p', port, '-h', '/etc']);
  const ingress = 'weir.ingress=world:80, client:80 GET /';
  const web = await startBridged(host, 'web', {
    network,
    labels: [ingress],
    flags: ['-p', '8080-8081:80-81'],
  });
  const labels = [`weir.egress=web:80, ${WORLD}/32:80 GET /, host:7000, host:7001`];
  await sh(host, 'ufw logging off', 'ufw allow 7000/tcp', 'ufw allow 8081/tcp');
  for (const command of ['ufw --force enable', 'ufw reload']) {
    await sh(host, command);
    await startBridged(host, 'client', { network, labels });
    for (const target of ['web', WORLD, `${HOST}:7000/passwd`]) await host.runIn('client', ...CURL, target);
    assert.equal(await outside.run([...CURL, `${HOST}:8080`]), 'web');
    await assert.rejects(host.runIn('client', ...CURL, `${WORLD}/index.html`), /403/);
    assert.ok(await isDropped(host, 'client', web, 81), command);
    assert.ok(await isDropped(host, outside, HOST, 8081), command);
    assert.ok(await cannotConnect(host, 'client', HOST, 7001), command);
    await eventually(async () => assert.equal((await statusOf(host)).components['bridges']?.state, 'ok'));
    await remove(host, 'client');
  }
});

test('a reload of ufw leaves the gate closed while the agent is away', async (host) => {
  await host.killAgent();
  await sh(host, 'ufw reload');
  await host.docker('run', '-d', '--name=late', `--network=${network}`, IMAGE, 'sleep', '1d');
  assert.ok(await cannotConnect(host, 'late', WORLD));
  assert.equal(await outside.run([...CURL, `${HOST}:8080`]), 'web');
  await host.agent(['--bridges', 'on']);
  assert.equal(await host.runIn('late', ...CURL, WORLD), 'outside');
});
