/** Tests rules of the host that name a published port. Docker's bridge is the control. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { compile } from './compile.ts';
import { remove, start } from './containers.ts';
import { HOST, ROUTER, sh, SIDES, StackLab } from './host-stack-lab.ts';
import type { LabHost } from './host.ts';
import { until } from './run.ts';

const FAMILIES = [4, 6] as const;
const PROTOCOLS = ['tcp', 'udp'] as const;
const [, BOX] = SIDES;
const PORTS = SIDES.map(({ port }) => port);

const stack = new StackLab('port-rules');
const { test } = stack.lab;

/** Asserts for both networks and families which protocols answer at the published port. */
async function answers(...open: (typeof PROTOCOLS)[number][]): Promise<void> {
  for (const protocol of PROTOCOLS)
    await Promise.all(
      PORTS.flatMap((port) =>
        FAMILIES.map((family) =>
          stack.sees(
            open.includes(protocol) ? ROUTER[family] : '',
            stack.router,
            HOST[family],
            port,
            protocol,
          ),
        ),
      ),
    );
}

/** Returns the commands that add a rule for each family and port. */
function each(rule: string): string[] {
  const commands = FAMILIES.flatMap((family) =>
    PORTS.map((port) => {
      const text = rule.replace('PORT', String(port)).replace('HOST', HOST[family]);
      // Docker 20.10 has no such chain for IPv6
      return family === 4 ? `iptables ${text}` : `ip6tables ${text.replace('DOCKER-USER', 'FORWARD')}`;
    }),
  );
  return [...new Set(commands)];
}

async function nft(context: TestContext, hook: string, rules: string): Promise<void> {
  const { host } = stack.lab;
  context.after(() => sh(host, 'nft delete table inet own'));
  await sh(host, `nft 'table inet own { chain own { type filter hook ${hook}; ${rules}; }; }'`);
}

async function inBox(host: LabHost): Promise<string[]> {
  return ['nsenter', '-t', await host.docker('inspect', '-f', '{{.State.Pid}}', 'box'), '-n'];
}

for (const [rule, open] of [
  ['-I DOCKER-USER -p tcp -m conntrack --ctorigdstport PORT -j DROP', 'udp'],
  ['-I DOCKER-USER -p udp -m conntrack --ctorigdst HOST -j DROP', 'tcp'],
  ['-I DOCKER-USER -p tcp -m conntrack --ctstate DNAT -j REJECT --reject-with tcp-reset', 'udp'],
  ['-t raw -I PREROUTING -p tcp --dport PORT -j DROP', 'udp'],
  ['-t mangle -I PREROUTING -d HOST -p udp --dport PORT -j DROP', 'tcp'],
] as const)
  test(`iptables ${rule}`, async (host, context) => {
    await stack.configure(context, ...each(rule));
    await answers(open);
    assert.equal((await host.weirJson<api.Status>('status')).components['firewall']?.state, 'ok');
  });

test('a firewall of nftables accepts only translated connections', async (_, context) => {
  const rules = 'policy drop; ct state established accept; meta l4proto udp ct status dnat accept';
  await nft(context, 'forward priority 0', rules);
  await answers('udp');
});

test('a concatenation of nftables', async (_, context) => {
  const set = PORTS.map((port) => `udp . ${port}`).join(', ');
  await nft(
    context,
    'forward priority 0',
    `meta l4proto udp meta l4proto . ct original proto-dst { ${set} } drop`,
  );
  await answers('tcp');
});

test('policy and rules on requests apply', async (host, context) => {
  const labels = ['weir.ingress=world:80 GET /'];
  await start(host, 'checked', { network: 'box', labels, flags: ['-p', '8300:80', '-p', '8301:81'] });
  context.after(() => remove(host, 'checked'));
  const status = async (path: string): Promise<string> =>
    (await stack.router.attempt(['curl', '-sm3', '-o/dev/null', '-w%{http_code}', HOST[4] + path])).stdout;
  await until('the page is served', async () => (await status(':8300/')) === '200');
  assert.equal(await status(':8300/other'), '403');
  // curl's code for a timeout: the container would refuse the connection
  assert.equal((await stack.router.attempt(['curl', '-sm2', `${HOST[4]}:8301`])).code, 28);
});

test('a UDP client follows its port to another container, also with fragments', async (host) => {
  const script = `const s = dgram.createSocket('udp4').on('message', () => { console.log('answered'); process.exit(); });
    s.bind(40000, () => setInterval(() => s.send(Buffer.alloc(3000), 8400, '${HOST[4]}'), 200));
    setTimeout(process.exit, 3000)`;
  const ask = (): Promise<string> => stack.router.run([process.execPath, '-e', script]);
  assert.equal(await ask(), '');
  for (const port of ['7', '8']) {
    const flags = ['-p', `8400:${port}/udp`];
    await start(host, 'moved', { network: 'box', flags, command: ['probe', 'mirror', port] });
    assert.equal(await ask(), 'answered', port);
    await remove(host, 'moved');
  }
});

test('the rule holds while the agent is stopped', async (host, context) => {
  await stack.configure(context, ...each('-I DOCKER-USER -p tcp -m conntrack --ctorigdstport PORT -j DROP'));
  await host.killAgent();
  await answers('udp');
  await sh(host, 'nft delete table ip weir');
  await stack.sees('', stack.router, HOST[4], BOX.port);
  await host.agent();
  await answers('udp');
});

test('rules that name the port apply to a service, and to clients on a bridge', async (host, context) => {
  const labels = ['weir.service=mirror:7', 'weir.publish=8600:7'];
  await start(host, 'backend', { network: 'box', labels, command: ['probe', 'mirror', '7'] });
  context.after(() => remove(host, 'backend'));
  for (const family of FAMILIES) await stack.sees(ROUTER[family], stack.router, HOST[family], 8600);
  for (const port of [8600, BOX.port]) await stack.sees(SIDES[0].address, 'control', HOST[4], port);
  await stack.configure(
    context,
    ...[8600, BOX.port].map(
      (port) => `iptables -I DOCKER-USER -p tcp -m conntrack --ctorigdstport ${port} -j DROP`,
    ),
  );
  await stack.sees('', stack.router, HOST[4], 8600);
  for (const port of [8600, BOX.port]) await stack.sees('', 'control', HOST[4], port);
});

test('clients outside are spread over the backends, and keep theirs with affinity while more start', async (host, context) => {
  const names = ['one', 'two', 'three', 'four', 'five'].map((name) => `backend-${name}`);
  const launch = (name: string) =>
    start(host, name, { network: 'box', labels: ['weir.service=site:80', 'weir.publish=8800:80'] });
  context.after(() => remove(host, ...names));
  const clients = Array.from({ length: 20 }, (_, at) => `192.168.77.${100 + at}`);
  await sh(stack.router, ...clients.map((address) => `ip address add ${address}/24 dev eth0`));
  const pages = async (from: string[]) =>
    (
      await sh(stack.router, ...from.map((address) => `curl -sm3 --interface ${address} ${HOST[4]}:8800`))
    ).split('\n');
  const usesAll = (count: number) =>
    until(
      `${count} backends answer`,
      async () => new Set(await pages(clients.map(() => ROUTER[4]))).size === count,
    );
  for (const name of names.slice(0, 2)) await launch(name);
  await usesAll(2);
  await host.weir('service', 'update', 'site', '--affinity', '10m');
  const before = await pages(clients);
  assert.equal(new Set(before).size, 2);
  for (const name of names.slice(2)) await launch(name);
  await stack.restart();
  assert.deepEqual(await pages(clients), before);
  await host.weir('service', 'update', 'site', '--affinity', '0');
  await usesAll(names.length);
});

test('a client that has used a port does not reach a container that is no backend', async (host) => {
  const script = `const s = dgram.createSocket('udp4').on('message', () => { console.log('answered'); process.exit(); });
    s.bind(40002, () => setInterval(() => s.send('?', 8701, '${HOST[4]}'), 200)); setTimeout(process.exit, 3000)`;
  const labels = ['weir.service=voice:7/udp', 'weir.publish=8701:7/udp'];
  for (const [own, expected] of [
    [labels, 'answered'],
    [[], ''],
  ] as const) {
    await start(host, 'tenant', {
      network: 'box',
      labels: [...own],
      flags: ['--ip', '10.210.7.76'],
      command: ['probe', 'mirror', '7'],
    });
    assert.equal(await stack.router.run([process.execPath, '-e', script]), expected);
    await remove(host, 'tenant');
  }
});

test('a client that has used a port does not reach the next container with that address', async (host) => {
  const script = `const s = dgram.createSocket('udp4').on('message', () => { console.log('answered'); process.exit(); });
    s.bind(40001, () => setInterval(() => s.send('?', 8700, '${HOST[4]}'), 200)); setTimeout(process.exit, 2000)`;
  const command = ['probe', 'mirror', '7'];
  for (const [flags, expected] of [
    [['-p', '8700:7/udp'], 'answered'],
    [[], ''],
  ] as const) {
    await start(host, 'tenant', { network: 'box', flags: ['--ip', '10.210.7.77', ...flags], command });
    assert.equal(await stack.router.run([process.execPath, '-e', script]), expected);
    await remove(host, 'tenant');
  }
});

test('a container leaves with its published port, a reserved one, its own, or a masquerade port', async (host) => {
  const server = `const s = dgram.createSocket('udp4').on('message', (_, from) => s.send(String(from.port), from.port, from.address)).bind(12)`;
  stack.router.background([process.execPath, '-e', server]);
  const seenFrom = async (port: number): Promise<number> => {
    const client = `const s = dgram.createSocket('udp4').on('message', (m) => { console.log(String(m)); process.exit(); });
      s.bind(${port}, () => setInterval(() => s.send('?', 12, '${ROUTER[4]}'), 100))`;
    return Number(await host.run([...(await inBox(host)), process.execPath, '-e', client]));
  };
  for (const [port, first, last] of [
    [10, BOX.port + 1, BOX.port + 1],
    [700, 512, 599],
    [5060, 5060, 5060],
    [8472, 8475, 32_767],
    [50_000, 1024, 32_767],
  ] as const) {
    const seen = await seenFrom(port);
    assert.ok(seen >= first && seen <= last, `${port} leaves as ${seen}`);
  }
});

test('a server that has sent first from its published port is replaced by one with another address', async (host) => {
  const script = `const s = dgram.createSocket('udp4').on('message', (m) => { console.log('answered'); process.exit(); });
    s.bind(51820, () => setInterval(() => s.send('?', 7, '${ROUTER[4]}'), 100)); setTimeout(process.exit, 10000)`;
  for (const address of ['10.210.7.78', '10.210.7.79']) {
    await start(host, 'peer', { network: 'box', flags: ['--ip', address, '-p', '51820:51820/udp'] });
    const pid = await host.docker('inspect', '-f', '{{.State.Pid}}', 'peer');
    assert.equal(
      await host.run(['nsenter', '-t', pid, '-n', process.execPath, '-e', script]),
      'answered',
      address,
    );
    await remove(host, 'peer');
  }
});

for (const [way, port] of [
  ['default', 13],
  ['direct', 14],
] as const)
  test(`${way}: a large range of published UDP ports costs other containers no packet`, async (host, context) => {
    stack.router.background([stack.probe, 'mirror', `${port}`]);
    if (way === 'direct') await stack.useDirect(context);
    await start(host, 'media', {
      network: 'box',
      flags: ['-p', '10000-20000:10000-20000/udp'],
      command: ['probe', 'mirror', '15000'],
    });
    context.after(() => remove(host, 'media'));
    await stack.sees(ROUTER[4], stack.router, HOST[4], 15_000, 'udp');
    const script = `let left = 300; const next = () => { if (left-- === 0) return console.log('all');
      const s = dgram.createSocket('udp4').on('message', () => { s.close(); next(); }); s.send('?', ${port}, '${ROUTER[4]}'); }; next()`;
    assert.equal(
      await host.run([...(await inBox(host)), 'timeout', '30', process.execPath, '-e', script]),
      'all',
    );
  });

test('connections in both directions pause while the rule set is flushed, and the agent is stopped', async (host) => {
  const talk = await compile(host, 'talk');
  const inside = await inBox(host);
  host.machine.background([...inside, talk, 'serve', '11']);
  const pushing = `net.createServer((c) => setInterval(() => c.write('.'), 5)).listen(11)`;
  stack.router.background([process.execPath, '-e', pushing]);
  const count = async (machine: Pick<LabHost, 'run'>, state: string, ...prefix: string[]) =>
    (await machine.run([...prefix, 'ss', '-Htn', 'state', state]))
      .split('\n')
      .filter((line) => /:(?:11|8202) /.test(`${line} `)).length;
  await until(
    'the servers listen',
    async () => (await count(host, 'listening', ...inside)) * (await count(stack.router, 'listening')) > 0,
  );
  const stream = stack.router.attempt([
    'sh',
    '-c',
    `echo $$ >/run/stream; exec ${talk} stream ${HOST[4]} ${BOX.port + 2} 2000`,
  ]);
  host.machine.background([...inside, process.execPath, '-e', `net.connect(11, '${ROUTER[4]}').resume()`]);
  await until('both are open', async () => (await count(stack.router, 'established')) === 2);
  await host.killAgent();
  const saved = `${host.machine.folder}/rules`;
  for (const program of ['iptables', 'ip6tables']) await sh(host, `${program}-save >${saved}.${program}`);
  await sh(host, 'nft flush ruleset', 'sleep 0.5');
  for (const program of ['iptables', 'ip6tables']) await sh(host, `${program}-restore ${saved}.${program}`);
  await host.agent();
  await stack.sees(ROUTER[4], stack.router, HOST[4], BOX.port);
  assert.equal(await count(stack.router, 'established'), 2);
  await sh(stack.router, 'kill $(cat /run/stream)');
  assert.ok((JSON.parse((await stream).stdout) as { answered: number }).answered > 0);
});

test('the ports stay open when the uplink becomes a bridge with br_netfilter, and rules apply', async (host, context) => {
  await sh(
    host,
    'sysctl -w net.bridge.bridge-nf-call-iptables=1 net.bridge.bridge-nf-call-ip6tables=1',
    "ip link add vmbr0 address $(ip -br link show eth0 | awk '{ print $3 }') up type bridge mcast_snooping 0",
    'ip address flush dev eth0',
    'ip link set eth0 master vmbr0',
    `ip address add ${HOST[4]}/24 dev vmbr0`,
    `ip address add ${HOST[6]}/64 dev vmbr0 nodad`,
    ...FAMILIES.map((family) => `ip route replace default via ${ROUTER[family]}`),
  );
  await stack.configure(context, ...each('-t mangle -I PREROUTING -p tcp -j MARK --set-mark 3'));
  await answers('tcp', 'udp');
  for (const { name } of SIDES)
    for (const family of FAMILIES) await stack.sees(HOST[family], name, ROUTER[family]);
  await stack.configure(context, ...each('-I DOCKER-USER -p tcp -m conntrack --ctorigdstport PORT -j DROP'));
  await answers('udp');
});
