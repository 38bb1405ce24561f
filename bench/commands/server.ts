/**
 * Sets up a server that has been in use for 30 days. A quarter of its projects are on weir networks, the others on Docker's
 * bridges. weir has learned their real connections, and enforces them. Each container was then denied five names.
 */
import { hash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { allAdmitted, Lan, lookUp, Mirror, placeOf, serveNames, visitNames } from '../../test/index.ts';
import { installHistory } from '../history.ts';
import { IMAGE, Testbed } from '../testbed.ts';
import { type Container, planContainers, SERVICE_PORT, SITE_PORT, sitesIn } from './stacks.ts';

const [HOST, ROUTER] = ['192.168.83.1', '192.168.83.2'];
const BLOCKED_FOR_CONTAINER = 500;

export interface Server {
  testbed: Testbed;
  containers: Container[];
}

const addressOf = (name: string): string => `11.${hash('sha256', name, 'buffer').subarray(0, 3).join('.')}`;

async function startContainers(
  { testbed: { host }, containers }: Server,
  resources: AsyncDisposableStack,
): Promise<void> {
  const projects = [...new Set(containers.map(({ project }) => project))];
  for (const [at, project] of projects.entries()) {
    const flags = at % 4 === 0 ? ['-d', 'weir', '--ipam-driver', 'weir'] : ['--subnet', `172.28.${at}.0/24`];
    await host.docker('network', 'create', ...flags, `${project}_default`);
  }
  for (const [at, { name, project, service, isPublished }] of containers.entries()) {
    const labels = Object.entries({ project, service }).map(
      (pair) => `-lcom.docker.compose.${pair.join('=')}`,
    );
    const published = isPublished ? ['-p', `${20_000 + at}:${SERVICE_PORT}`] : [];
    const network = [
      '--network',
      `${project}_default`,
      '--network-alias',
      service,
      '--dns',
      ROUTER,
      ...published,
    ];
    await host.docker('run', '-d', '--name', name, ...labels, ...network, IMAGE, 'sleep', '1d');
    resources.use(new Mirror(await placeOf(host, name), SERVICE_PORT, ['0.0.0.0']));
  }
}

/** Makes the connections and denials of each container. */
export async function makeTraffic({ testbed: { host }, containers }: Server, denials: number): Promise<void> {
  const denied: Promise<unknown>[] = [];
  for (const { name, siblings, sites } of containers) {
    const place = await placeOf(host, name);
    await visitNames(place, siblings, SERVICE_PORT);
    await visitNames(place, sites, SITE_PORT);
    for (let at = 0; at < denials; at++)
      denied.push(lookUp(place, `${name}.denied${at}.example`).catch(() => {}));
  }
  await Promise.all(denied);
}

/** Writes the files that commands read, and gives the agent a block list, services and secrets. */
async function addSettings({ testbed: { host }, containers }: Server): Promise<void> {
  const rules = containers.map(({ name }, at) => ({
    labels: [`name=${name}`, 'file=bench'],
    endpointSelector: { matchLabels: { 'com.docker.compose.project': containers[at]!.project } },
    egressDeny: [{ toCIDR: [`198.51.100.${at}/32`] }],
    enableDefaultDeny: { egress: false },
  }));
  const blocked = Array.from({ length: BLOCKED_FOR_CONTAINER * containers.length }, (_, at) =>
    addressOf(String(at)).replace('11', '12'),
  );
  const files = {
    'policy.json': JSON.stringify(rules),
    blocked: blocked.join('\n'),
    key: 'a-key-of-the-benchmark',
    words: 'weir cut ',
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(host.machine.folder, name), text);
  await host.weir('block', 'import', join(host.machine.folder, 'blocked'), '--list', 'feed');
  for (let at = 0; at < containers.length / 10; at++) {
    const key = join(host.machine.folder, 'key');
    await host.weir('secret', 'set', `key${at}`, '--for', `api${at}.example`, '--file', key);
    const backend = ['--backend', `${ROUTER}:${SITE_PORT}`, '--check', 'none'];
    await host.weir('service', 'create', `outer${at}`, '--network', 'bench-weir', '--port', '80', ...backend);
  }
}

/** Starts a server with `copies` times the usual containers, which ends with `resources`. */
export async function startServer(
  seed: string,
  copies: number,
  resources: AsyncDisposableStack,
): Promise<Server> {
  const lan = resources.use(await Lan.start(`lan-${copies}`));
  const testbed = resources.use(await Testbed.start(4, `server-${copies}`));
  const [{ host }, containers] = [testbed, planContainers(seed, copies)];
  await host.join({ segment: lan, address: `${HOST}/24`, gateway: ROUTER });
  const internet = await lan.neighbour(`sites-${copies}`, `${ROUTER}/24`);
  await internet.run(['ip', 'route', 'add', 'local', '11.0.0.0/8', 'dev', 'lo']);
  resources.use(serveNames(internet, ROUTER, (name) => [addressOf(name)]));
  resources.use(new Mirror(internet, SITE_PORT));
  const server = { testbed, containers };
  await startContainers(server, resources);
  await installHistory(testbed, (period) =>
    containers.flatMap(({ project, service, siblings }, at) =>
      [
        ...siblings.map((each) => ({ server: `${project}/${each}`, port: SERVICE_PORT })),
        ...sitesIn(period, seed, containers[at]!).map((site) => ({ server: site, port: SITE_PORT })),
      ].map((edge) => ({ ...edge, client: `${project}/${service}` })),
    ),
  );
  await host.weir('bridges', 'on', '--yes');
  await host.weir('protect', '--all', '--yes');
  await allAdmitted(host);
  await makeTraffic(server, 0);
  await host.weir('protect', '--all', '--enforce', '--yes');
  await addSettings(server);
  await makeTraffic(server, 5);
  return server;
}
