/** Containers of CNI on a host without Docker: their way to the world, and many calls while the agent is killed. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { AgentProcess } from './agent-process.ts';
import { addressIn, CniContainer, SERVER } from './cni.ts';
import { WEIR } from './host.ts';
import { Random } from './lab-test.ts';
import { Lan } from './lan.ts';
import { LabNamespace } from './namespace.ts';
import { sleep, until } from './run.ts';

const network = 'shop';
const [HOST, OUTSIDE] = ['192.168.141.1', '192.168.141.2'];
const [CALLS, KILLS, AT_ONCE] = [1000, 20, 4];
const CURL = ['curl', '-s', '--noproxy', '*', '--connect-timeout', '1.5'];

let lan: Lan;
let host: LabNamespace;
let outside: LabNamespace;
let agent: AgentProcess;

async function startAgent(): Promise<void> {
  agent = new AgentProcess(host.background([WEIR, 'agent']));
  await agent.ready();
}

async function weirJson<T>(...command: string[]): Promise<T> {
  return JSON.parse(await host.run([WEIR, ...command, '-o', 'json'])) as T;
}

before(async () => {
  lan = await Lan.start('cni-lan');
  outside = await lan.neighbour('cni-out', `${OUTSIDE}/24`);
  host = await LabNamespace.start('cni-host');
  await host.run(['sysctl', '-w', 'net.ipv4.ip_forward=0']);
  await lan.attach(host, 'eth0', `${HOST}/24`);
  await host.run(['ip', 'route', 'add', 'default', 'via', OUTSIDE]);
  await outside.run(['ip', 'route', 'add', 'default', 'via', HOST]);
  outside.background(SERVER);
  await startAgent();
  assert.equal((await weirJson<api.Status>('status')).state, 'ok');
  await host.run([WEIR, 'network', 'create', '--ipv6', network]);
});
after(async () => {
  await host?.[Symbol.asyncDispose]();
  await lan?.[Symbol.asyncDispose]();
});

test('containers reach the world and get clients, and the host forwards nothing else', async () => {
  const [web, machine] = [await CniContainer.create(host, 'web'), await CniContainer.create(host, 'machine')];
  const config = { runtimeConfig: { portMappings: [{ hostPort: 8080, containerPort: 80 }] } };
  const address = addressIn(await web.add({ network, config }));
  const behind = `ip link add lan1 type veth peer eth0 netns machine; ip address add 192.168.142.1/24 dev lan1; ip link set lan1 up
    ip -n machine address add 192.168.142.2/24 dev eth0; ip -n machine link set eth0 up; ip -n machine route add default via 192.168.142.1`;
  await host.run(['sh', '-ec', behind]);
  const servers = [web, machine].map((each) => host.background(each.command(...SERVER)));
  const reaches = async (target: string): Promise<boolean> =>
    (await outside.attempt([...CURL, target])).code === 0;
  await until('the container reaches the world', () => web.reaches(`http://${OUTSIDE}`));
  await until('a client reaches its port', () => reaches(`http://${HOST}:8080`));
  assert.equal((await weirJson<api.Status>('status')).state, 'ok');
  assert.deepEqual([await reaches(address), await reaches('192.168.142.2')], [false, false]);
  await host.run(['sysctl', '-w', 'net.ipv4.ip_forward=1']);
  await until("the administrator's setting counts", () => reaches('192.168.142.2'));
  await host.run(['sysctl', '-w', 'net.ipv4.ip_forward=0']);
  await until('the container reaches the world again', () => web.reaches(`http://${OUTSIDE}`));
  assert.equal(await reaches('192.168.142.2'), false);
  await host.run(['iptables', '-P', 'FORWARD', 'DROP']);
  const advice = async (): Promise<string | undefined> =>
    /port 8080\/tcp.*? run `(.*?)`/.exec((await host.attempt([WEIR, 'status'])).stdout)?.[1];
  await until('the status says so', async () => (await advice()) !== undefined);
  assert.deepEqual(
    [await web.reaches(`http://${OUTSIDE}`), await reaches(`http://${HOST}:8080`)],
    [true, false],
  );
  await host.run(['sh', '-c', (await advice())!]);
  await until('a rule opens the port', () => reaches(`http://${HOST}:8080`));
  for (const server of servers) server.kill();
  await web.succeed('DEL', { network });
});

/** Everything that a container has on the host, apart from identities, which are collected later. */
async function leftOn(): Promise<unknown> {
  const entries: Record<string, number> = {};
  for (const map of ['device', 'endpoint', 'service', 'frontend', 'backend', 'checksum', 'claim', 'name']) {
    const path = await host.run(['find', '/sys/fs/bpf/weir', '-name', `weir_${map}`]);
    entries[map] = (
      JSON.parse(await host.run(['bpftool', '-j', 'map', 'dump', 'pinned', path])) as unknown[]
    ).length;
  }
  return {
    entries,
    pins: (await host.run(['find', '/sys/fs/bpf/weir'])).match(/weir[1-9]\d*/g),
    links: (await host.run(['ip', '-brief', 'link'])).match(/^weir[1-9]\d*/gm),
    addresses: (await weirJson<api.Pool[]>('ipam', 'list')).map(({ allocated }) => allocated),
    endpoints: await weirJson('endpoint', 'list'),
    ports: await host.run(['ss', '-Hlta', 'sport', '>=', '20000', 'and', 'sport', '<', '21000']),
    status: (await weirJson<api.Status>('status')).components['cni'],
  };
}

test(`${CALLS} times ADD and DEL with ${KILLS} kills of the agent leak nothing`, async () => {
  const clean = await leftOn();
  const random = new Random(41);
  let [started, done] = [0, 0];
  const work = async (worker: number): Promise<void> => {
    const container = await CniContainer.create(host, `worker${worker}`);
    while (started < CALLS) {
      const env = { CNI_CONTAINERID: `c${started++}`, CNI_IFNAME: `eth${started}` };
      const config = { runtimeConfig: { portMappings: [{ hostPort: 20_000 + worker, containerPort: 80 }] } };
      const call = { network, env, config, args: `role=r${started % 7};weir.egress=192.0.2.1:443` };
      await container.add(call);
      await container.succeed('DEL', call);
      done++;
    }
  };
  const kill = async (): Promise<void> => {
    for (let count = 1; count <= KILLS; count++) {
      const due = (count * CALLS) / (KILLS + 1);
      await until('calls succeed', async () => done >= due);
      await sleep(random.below(50));
      await agent.kill();
      await startAgent();
    }
  };
  await Promise.all([kill(), ...Array.from({ length: AT_ONCE }, (_, worker) => work(worker))]);
  assert.deepEqual(await leftOn(), clean);
});
