/**
 * A suggestion allows what has worked, and nothing else: with random stacks, rules and traffic on two hosts, as a policy
 * file and as Compose override files.
 */
import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { SEED } from '../../base/core/seed.test-support.ts';
import { identified } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import { addressOf, IMAGE, reachable, remove, start } from './containers.ts';
import { type LabHost, WEIR } from './host.ts';
import { lab, Random } from './lab-test.ts';
import { createOnAll } from './network-tests.ts';
import { until } from './run.ts';

const SEEDS = [SEED, SEED + 1];
const NETWORK = 'mesh';
/** Port 81 may have rules on requests. Port 82 refuses connections until the suggestion is applied. */
const TARGETS = ['80/a', '81/a', '81/b', '82/a'];
const SERVE = 'echo >/www/a; echo >/www/b; httpd -p 81 -h /www; exec httpd -f -p 80 -h /www';

interface Service {
  project: string;
  name: string;
  host: LabHost;
  /** Its rules show its requests to port 81. */
  showsRequests: boolean;
  /** Its rules allow only /a on port 81. */
  limitsRequests: boolean;
}

interface Attempt {
  client: Service;
  server: Service;
  target: string;
}

let cluster: ClusterLab;

const suggest = lab(
  async () => {
    cluster = await ClusterLab.start('suggest1', 'suggest2');
    return cluster.hosts[0]!;
  },
  async () => {
    await cluster.prepare();
    await createOnAll(cluster.hosts, NETWORK);
  },
);
after(() => cluster[Symbol.asyncDispose]());

const containerOf = ({ project, name }: Service): string => `${project}_${name}_1`;
const textOf = ({ client, server, target }: Attempt): string =>
  `${containerOf(client)} -> ${containerOf(server)}:${target}`;

function selectorOf({ project, name }: Service): object {
  return { matchLabels: { 'com.docker.compose.project': project, 'com.docker.compose.service': name } };
}

function ruleOf(service: Service, denied: Service): object {
  const toPorts = (http: object | false): object[] => [
    { ports: [{ port: '80' }, { port: '82' }] },
    { ports: [{ port: '81', protocol: 'TCP' }], ...(http && { rules: { http: [http] } }) },
  ];
  return {
    endpointSelector: selectorOf(service),
    ingress: [{ fromEndpoints: [{}], toPorts: toPorts(service.limitsRequests && { path: '/a' }) }],
    ingressDeny: [{ fromEndpoints: [selectorOf(denied)] }],
    egress: [{ toEndpoints: [{}], toPorts: toPorts(service.showsRequests && {}) }],
  };
}

/** Replaces the policy of all hosts. Returns what the import has printed. */
async function replacePolicy(host: LabHost, text: string): Promise<string> {
  const file = join(host.machine.folder, 'policy.json');
  writeFileSync(file, text);
  await host.weir('policy', 'delete', '--all');
  const imported = text === '' ? undefined : await host.attemptWeir('policy', 'import', file);
  assert.equal(imported?.code ?? 0, 0, imported?.stderr);
  await host.weir('policy', 'wait', String((await host.weirJson<api.Policy>('policy', 'get')).revision));
  return `${imported?.stdout}${imported?.stderr}`;
}

/** Writes the Compose file of each project on each host, and calls `prepare` in its folder before it starts it. */
async function up(services: Service[], prepare: string[] = ['true']): Promise<void> {
  const startOn = async (host: LabHost): Promise<void> => {
    const own = services.filter((each) => each.host === host);
    for (const project of new Set(own.map((each) => each.project))) {
      const folder = join(host.machine.folder, project);
      const service = { image: IMAGE, command: ['sh', '-c', SERVE], stop_signal: 'SIGKILL' };
      const names = own.filter((each) => each.project === project).map(({ name }) => [name, service]);
      const networks = { default: { external: true, name: NETWORK } };
      mkdirSync(folder, { recursive: true });
      const file = { version: '3.8', services: Object.fromEntries(names), networks };
      writeFileSync(join(folder, 'docker-compose.yml'), JSON.stringify(file));
      await host.run(['env', '-C', folder, ...prepare]);
      await host.compose('--project-directory', folder, 'up', '-d');
    }
    await identified(host);
  };
  await Promise.all(cluster.hosts.map(startOn));
}

async function succeeding(services: Service[], attempts: Attempt[]): Promise<Attempt[]> {
  const addresses = await Promise.all(
    services.map((each) => addressOf(each.host, containerOf(each), NETWORK)),
  );
  const urlOf = ({ server, target }: Attempt): string =>
    `http://${addresses[services.indexOf(server)]}:${target}`;
  const ofClient = async (client: Service): Promise<Attempt[]> => {
    const own = attempts.filter((each) => each.client === client);
    const reached = await reachable(client.host, containerOf(client), own.map(urlOf));
    return own.filter((each) => reached.has(urlOf(each)));
  };
  return (await Promise.all(services.map(ofClient))).flat();
}

/** Whether weir cannot tell two attempts apart: it sees paths only on ports with rules on requests. */
function isSame(a: Attempt, b: Attempt): boolean {
  if (a.client !== b.client || a.server !== b.server) return false;
  const seesPaths = a.client.showsRequests || a.server.limitsRequests;
  return seesPaths ? a.target === b.target : parseInt(a.target) === parseInt(b.target);
}

async function expectOnly(services: Service[], all: Attempt[], worked: Attempt[]): Promise<void> {
  for (const each of services)
    await each.host.docker('exec', containerOf(each), 'sh', '-c', 'httpd -p 82 -h /www; true');
  const expected = all.filter((each) => worked.some((other) => isSame(each, other))).map(textOf);
  let found: string[] = [];
  // a new container is known on the other host a moment later
  await until('all that had worked works', async () => {
    found = (await succeeding(services, all)).map(textOf);
    return expected.every((each) => found.includes(each));
  }).catch(() => {});
  assert.deepEqual(found, expected);
}

for (const seed of SEEDS)
  suggest.test(`a suggestion allows what has worked, and nothing else (seed ${seed})`, async (host) => {
    const random = new Random(seed);
    const projects = [`shop${seed}`, `blog${seed}`];
    const services = projects.flatMap((project) =>
      ['web', 'db', `${project}job`].map((name): Service => ({
        ...{ project, name, host: random.pick(cluster.hosts) },
        ...{ showsRequests: random.once(2), limitsRequests: random.once(2) },
      })),
    );
    const all = services.flatMap((client) =>
      services.flatMap((server) =>
        server === client ? [] : TARGETS.map((target) => ({ client, server, target })),
      ),
    );
    for (const each of cluster.hosts) await remove(each);
    await replacePolicy(host, JSON.stringify(services.map((each) => ruleOf(each, random.pick(services)))));
    await up(services);
    const tried = all.filter(() => random.once(2));
    const worked = await succeeding(services, tried);
    assert.ok(worked.length > 5 && worked.length < tried.length, `${worked.length} of ${tried.length}`);

    const suggested = await random.pick(cluster.hosts).weir('policy', 'suggest', '--policy');
    const rules = (JSON.parse(suggested) as { labels: string[] }[]).filter(({ labels }) =>
      projects.some((project) => labels.includes(`suggested=${project}`)),
    );
    const printed = await replacePolicy(host, JSON.stringify(rules));
    await expectOnly(services, all, worked);
    assert.doesNotMatch(printed, /warning/i);

    await replacePolicy(host, '');
    await up(services, [WEIR, 'policy', 'suggest', '--override']);
    await expectOnly(services, all, worked);
  });

suggest.test('credentials are hidden, and their rules allow the requests', async (host) => {
  const labels = ['traefik.http.middlewares.a.basicauth.users=bob:hunter2', 'weir.ingress=bot:80 /.*'];
  const server = await start(host, 'chat', { network: NETWORK, labels });
  await start(host, 'bot', { network: NETWORK });
  const statusOf = (path: string): Promise<string> =>
    host.docker('exec', 'bot', 'curl', '-so', '/dev/null', '-w', '%{http_code}', `http://${server}${path}`);
  const paths = ['/bot123456:hunter2/getMe', '/cart;jsessionid=hunter2'];
  for (const path of paths) assert.equal(await statusOf(path), '404');
  await until('the requests are flows', async () =>
    (await host.weir('observe')).includes('jsessionid=[secret]'),
  );
  const trace = 'policy trace -s container-name:bot -d container-name:chat --dport 80/tcp';
  for (const line of ['observe', 'endpoint list', 'identity list', 'ip list', 'policy suggest', trace])
    assert.doesNotMatch(await host.weir(...line.split(' '), '-o', 'json'), /hunter2/, line);
  await replacePolicy(host, await host.weir('policy', 'suggest', '--policy'));
  for (const path of paths) assert.equal(await statusOf(path), '404');
  assert.equal(await statusOf('/admin'), '403');
  await replacePolicy(host, '');
});

suggest.test(
  'clients of a published port are suggested, and a restart of an agent is reported',
  async (host) => {
    await cluster.restartAgent(1);
    await start(host, 'site', {
      network: NETWORK,
      flags: ['-p', '8080:80', '-p', '8081:81', '-p', '8082:82'],
    });
    for (const port of [8080, 8082])
      await cluster.hosts[1]!.attempt(['curl', '-sm', '3', `192.168.80.1:${port}`]);
    await host.run(['curl', '-sm', '3', '127.0.0.1:8081']);
    await until('both clients are suggested', async () => {
      const { stdout } = await host.attemptWeir('policy', 'suggest');
      return stdout.includes("--name site -l weir.ingress='host:81, remote-node:80'");
    });
    const { stderr } = await host.attemptWeir('policy', 'suggest');
    assert.match(stderr, /node2 cover only the last .* of 1h: the history begins then/);
  },
);
