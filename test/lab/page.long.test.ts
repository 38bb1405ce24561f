/** The permanent page of a real agent, behind Traefik in a container of the same host. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { peer } from '../support/peers.ts';
import { startBridged } from './bridge-lab.ts';
import { importLabImage } from './containers.ts';
import { type LabHost, WEIR } from './host.ts';
import { eventually, lab } from './lab-test.ts';
import { MACHINE_PROGRAMS } from './sandbox-lab.ts';

const [NAME, SUBNET, GATEWAY, PROXY] = ['weir.example', '172.30.0.0/24', '172.30.0.1', '172.30.0.200'];
const [PAGE, PASSWORD] = [`https://${NAME}/weir/`, 'the admin password'];
const FLAGS = [
  '--bridges',
  'on',
  '--page-listen',
  `${GATEWAY}:8480`,
  '--page-url',
  PAGE,
  '--page-proxies',
  PROXY,
];

/** Returns the command line of a request through the proxy. With a body, it is a POST as the page sends it. */
function curl({ machine: { folder } }: LabHost, path: string, body?: object): string[] {
  const post = ['-H', 'content-type: application/json', '-H', 'weir-page: 1', '-d', JSON.stringify(body)];
  const tls = ['--cacert', join(folder, 'cert.pem'), '--resolve', `${NAME}:443:${PROXY}`];
  const cookies = ['-b', join(folder, 'cookies'), '-c', join(folder, 'cookies')];
  return ['curl', '-sSN', '--noproxy', '*', ...tls, ...cookies, ...(body ? post : []), PAGE + path];
}

async function startTraefik(host: LabHost): Promise<void> {
  const { folder } = host.machine;
  const subject = `-subj /CN=${NAME} -addext subjectAltName=DNS:${NAME}`;
  await host.run(
    `openssl req -x509 -newkey rsa:2048 -nodes -keyout ${folder}/key.pem -out ${folder}/cert.pem ${subject}`.split(
      ' ',
    ),
  );
  const routes = {
    http: {
      routers: { weir: { rule: `Host(\`${NAME}\`) && PathPrefix(\`/weir\`)`, service: 'weir', tls: {} } },
      services: { weir: { loadBalancer: { servers: [{ url: `http://${GATEWAY}:8480` }] } } },
    },
    tls: { certificates: [{ certFile: '/cert.pem', keyFile: '/key.pem' }] },
  };
  writeFileSync(join(folder, 'routes.yaml'), JSON.stringify(routes));
  const mounts = [
    `${peer('traefik')}/bin/traefik:/bin/traefik`,
    ...['cert.pem', 'key.pem', 'routes.yaml'].map((name) => `${folder}/${name}:/${name}`),
  ];
  await startBridged(host, 'traefik', {
    network: 'proxy',
    flags: ['--ip', PROXY, ...MACHINE_PROGRAMS, ...mounts.flatMap((mount) => ['-v', `${mount}:ro`])],
    command: [
      'traefik',
      '--providers.file.filename=/routes.yaml',
      '--entrypoints.web.address=:443',
      '--global.checknewversion=false',
    ],
  });
}

const { test } = lab({ name: 'page' }, async (host) => {
  await Promise.all([importLabImage(host), host.agent(FLAGS)]);
  await host.run(['sh', '-c', `echo ${PASSWORD} | ${WEIR} ui password`]);
  // The page's address appears only now, as it does after a boot.
  await host.docker('network', 'create', '--subnet', SUBNET, '--gateway', GATEWAY, 'proxy');
  await Promise.all([startTraefik(host), startBridged(host, 'web', { network: 'proxy' })]);
  await eventually(async () => assert.match(await host.run(curl(host, 'session')), /"role":null/));
  assert.match(await host.run(curl(host, 'login', { password: PASSWORD })), /"role":"admin"/);
});

test('a cut from the page is in the history of the policy, and its drops arrive live', async (host) => {
  const flows = join(host.machine.folder, 'flows');
  host.machine.background([...curl(host, 'v1/flows'), '-o', flows]);
  await host.run(curl(host, 'v1/cuts', { containers: ['web'] }));
  assert.match(await host.weir('policy', 'history'), /page \(login \w+ from 172\.30\.0\.1\)/);
  await eventually(async () => {
    await host.attemptIn('web', 'nc', '-w', '1', PROXY, '4711');
    assert.match(await host.run(['cat', flows]), /\b4711\b/);
  });
  await host.run(curl(host, 'v1/cuts', { containers: ['web'], undo: true }));
});

test('the page undoes the newest change of the policy, and no older one', async (host) => {
  const { revision } = JSON.parse(await host.run(curl(host, 'v1/policy'))) as api.Revision;
  const revert = (): Promise<string> => host.run(curl(host, 'v1/policy/revert', { revision: revision - 1 }));
  assert.match(await revert(), /"restored"/);
  assert.match(await revert(), /^only the newest change can be undone.*$/);
});

test("a container that reaches the page's port gets nothing without a login", async (host) => {
  const { stderr } = await host.attemptIn('web', 'wget', '-qO-', `http://${GATEWAY}:8480/v1/status`);
  assert.match(stderr, /401/);
});

test('a login outlasts a killed agent', async (host) => {
  await host.killAgent();
  await host.agent(FLAGS);
  await eventually(async () =>
    assert.match(await host.run(curl(host, 'v1/status')), /the page is served on/),
  );
});
