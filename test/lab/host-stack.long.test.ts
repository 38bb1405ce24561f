/** Tests traffic to and from the world on a host with rules of its own. Docker's bridge is the control. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { after } from 'node:test';
import { compile } from './compile.ts';
import { IMAGE, remove, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { HOST, ROUTER, sh, SIDES, StackLab, WORLD } from './host-stack-lab.ts';
import type { LabHost } from './host.ts';
import { LabNamespace } from './namespace.ts';
import { until } from './run.ts';
import { sharingPorts } from './shared-ports.ts';

const TUNNEL = { 4: '10.99.0.1', 6: '2001:db8:99::1' } as const;
const FAR = '10.99.0.2';
const FAMILIES = [4, 6] as const;
const BOTH = (rule: string): string[] => [`iptables ${rule}`, `ip6tables ${rule}`];
const ECHO = `const s = dgram.createSocket('udp4').on('message', (m, from) => s.send(m, from.port, from.address)).bind(10)`;
const [, BOX] = SIDES;

const stack = new StackLab('stack-long');
const { test } = stack.lab;
const machines: LabNamespace[] = [];
let far: LabNamespace;
after(async () => {
  for (const machine of machines) await machine[Symbol.asyncDispose]();
});

async function startMachine(name: string): Promise<LabNamespace> {
  const machine = await LabNamespace.start(name);
  machines.push(machine);
  await stack.serve(machine);
  return machine;
}

/** Connects the host and a machine by a device without Ethernet headers. Its addresses start with 10.NUMBER. */
async function dig(host: LabHost, other: LabNamespace, number: number): Promise<void> {
  const ends = [host.machine, other];
  const device = `vpn${number}`;
  const program = await compile(host, 'tunnel');
  const carrier = host.machine.background([program, device, ...ends.map(({ pid }) => `/proc/${pid}/ns/net`)]);
  await once(carrier.stdout!, 'data');
  for (const [index, machine] of ends.entries())
    await sh(
      machine,
      `ip address add 10.${number}.0.${index + 1}/24 dev ${device}`,
      `ip address add 2001:db8:${number}::${index + 1}/64 dev ${device} nodad`,
      `ip link set ${device} mtu 1280 up`,
    );
}

/** Returns the length of the echo of a datagram. */
function echoed(machine: LabNamespace, address: string, port: number, size: number): Promise<string> {
  const script = `const s = dgram.createSocket('udp4').on('message', (m) => { console.log(m.length); process.exit(); });
    setInterval(() => s.send(Buffer.alloc(${size}), ${port}, '${address}'), 200); setTimeout(process.exit, 4000)`;
  return machine.run([process.execPath, '-e', script]);
}

/** Returns the packets that the first rule of a chain has counted. */
async function counted(host: LabHost, chain: string): Promise<number> {
  return Number.parseInt(await sh(host, `iptables -nvxL ${chain} 1`), 10);
}

test('on the direct way, large datagrams are fragmented for a tunnel with MTU 1280', async (host, context) => {
  far = await startMachine('stack-far');
  await dig(host, far, 99);
  await stack.useDirect(context);
  for (const { name, port } of SIDES) {
    // a server that leaves fragmentation to routers
    const pid = await host.docker('inspect', '-f', '{{.State.Pid}}', name);
    await host.run(['nsenter', '-t', pid, '-n', 'sysctl', '-w', 'net.ipv4.ip_no_pmtu_disc=1']);
    host.machine.background(['nsenter', '-t', pid, '-n', process.execPath, '-e', ECHO]);
    for (const size of [1400, 3000])
      assert.equal(await echoed(far, TUNNEL[4], port + 1, size), `${size}`, name);
  }
});

test('on both ways, containers and a virtual machine on a bridge reach each other', async (host, context) => {
  const machine = await startMachine('stack-vm');
  await sh(
    host,
    'ip link add virbr0 up type bridge',
    `ip link add vnet0 master virbr0 up type veth peer eth0 netns ${machine.pid}`,
    'ip address add 192.168.122.1/24 dev virbr0',
  );
  await sh(machine, 'ip address add 192.168.122.2/24 dev eth0', 'ip link set eth0 up');
  const expectBoth = async (): Promise<void> => {
    for (const { name, port } of SIDES) {
      for (const protocol of ['tcp', 'udp'])
        await stack.sees('192.168.122.1', name, '192.168.122.2', 7, protocol);
      await stack.sees('192.168.122.2', machine, '192.168.122.1', port);
    }
    await stack.sees('', 'box', SIDES[0].address);
  };
  await expectBoth();
  await stack.useDirect(context);
  await expectBoth();
});

test('a change of the way ends no connection, in either direction', async (host) => {
  const talk = await compile(host, 'talk');
  const pid = await host.docker('inspect', '-f', '{{.State.Pid}}', 'box');
  const inside = ['nsenter', '-t', pid, '-n', talk];
  stack.router.background([talk, 'serve', '11']);
  host.machine.background([...inside, 'serve', '11']);
  await until('both servers listen', async () => {
    const lists = [stack.router.run(['ss', '-ltn']), host.run(['nsenter', '-t', pid, '-n', 'ss', '-ltn'])];
    return (await Promise.all(lists)).every((list) => list.includes(':11 '));
  });
  const streams: Promise<{ stdout: string }>[] = [];
  const stream = (address: string, port: number) => [
    'sh',
    '-c',
    `echo $$ >>/run/streams; exec ${talk} stream ${address} ${port} 5000`,
  ];
  const open = async (): Promise<void> => {
    streams.push(
      host.attempt(['nsenter', '-t', pid, '-n', ...stream(WORLD[4], 11)]),
      stack.router.attempt(stream(HOST[4], BOX.port + 2)),
    );
    await until('all are open', async () => (await established()) === streams.length);
  };
  const established = async () =>
    (await stack.router.run(['ss', '-Htn', 'state', 'established'])).split('\n').length;
  await open();
  await stack.restart('--host-routing', 'direct');
  await open();
  await stack.restart();
  await sh(host, 'iptables -I DOCKER-USER -m conntrack --ctstate INVALID -j DROP');
  const ports = (await stack.router.run(['ss', '-Htn', 'state', 'established'])).match(/:\d+/g) ?? [];
  for (const port of new Set(ports.map((text) => text.slice(1)))) {
    if (port === '11' || port === `${BOX.port + 2}`) continue;
    await sh(host, `iptables -I DOCKER-USER -p tcp -m conntrack --ctrepldstport ${port}`);
    await until(`the stack forwards port ${port}`, async () => (await counted(host, 'DOCKER-USER')) > 20);
    await sh(host, 'iptables -D DOCKER-USER 1');
  }
  await sh(host, 'iptables -D DOCKER-USER 1');
  assert.equal(await established(), streams.length);
  for (const machine of [host, stack.router]) await sh(machine, 'kill $(cat /run/streams)');
  for (const { stdout } of await Promise.all(streams)) {
    const { sent, answered } = JSON.parse(stdout) as { sent: number; answered: number };
    assert.ok(sent > 10 && answered >= sent - 1, stdout);
  }
});

test('a connection that got another source port on the direct way continues in the stack', async (host, context) => {
  context.after(() => remove(host, 'twice'));
  const flags = ['-p', '8500:7', '-p', '8501:7'];
  await start(host, 'twice', { network: BOX.name, flags, command: ['nc', '-ll', '-p', '7', '-e', 'cat'] });
  await stack.restart('--host-routing', 'direct');
  const targets = [8500, 8501].map((port) => [HOST[4], port] as const);
  const client = stack.router.background(sharingPorts(targets, { ports: 4, pauses: true }));
  const lines = createInterface(client.stdout!)[Symbol.asyncIterator]();
  client.stderr?.pipe(process.stderr);
  const first = await lines.next();
  await stack.restart();
  assert.equal(first.value, 'open');
  await stack.configure(context, 'iptables -I DOCKER-USER -m conntrack --ctstate INVALID -j DROP');
  await stack.configure(context, 'iptables -I DOCKER-USER -p tcp -m conntrack --ctstate SNAT');
  client.stdin?.end('\n');
  assert.equal((await lines.next()).value, 'ok');
  assert.ok((await counted(host, 'DOCKER-USER')) > 0, 'netfilter changes the source port');
});

test('a firewall that accepts only known states and ports sees whole connections', async (_, context) => {
  await stack.configure(
    context,
    ...BOTH('-I FORWARD -j DROP'),
    ...BOTH('-I FORWARD -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT'),
    ...BOTH('-I FORWARD -p tcp --syn --dport 7 -m conntrack --ctstate NEW -j ACCEPT'),
  );
  for (const { name, port } of SIDES)
    for (const family of FAMILIES) {
      await stack.sees(HOST[family], name, WORLD[family]);
      await stack.sees(ROUTER[family], stack.router, HOST[family], port);
      await stack.sees('', name, ROUTER[family], 7, 'udp');
      await stack.sees('', stack.router, HOST[family], port, 'udp');
    }
});

test('a mark and a routing rule lead into a tunnel', async (_, context) => {
  await stack.configure(
    context,
    ...FAMILIES.flatMap((family) => [
      `ip -${family} route add default dev vpn99 table 99`,
      `ip -${family} rule add fwmark 9 table 99`,
    ]),
    ...SIDES.flatMap(({ subnets }) => [
      `iptables -t mangle -A PREROUTING -s ${subnets[0]} -j MARK --set-mark 9`,
      `ip6tables -t mangle -A PREROUTING -s ${subnets[1]} -d ${WORLD[6]} -j MARK --set-mark 9`,
    ]),
  );
  for (const { name } of SIDES)
    for (const family of FAMILIES) await stack.sees(TUNNEL[family], name, WORLD[family]);
});

test('the stack tells senders on both sides about a smaller MTU', async (host) => {
  for (const { name, port } of SIDES) {
    assert.equal(await echoed(far, TUNNEL[4], port + 1, 1400), '1400', name);
    const ping = await host.attemptDocker('exec', name, 'ping', '-c3', '-s1400', '2001:db8:99::2');
    assert.match(ping.stdout, /1408 bytes from/, name);
    // quotes the published address and port, or the client's kernel would ignore it
    await sh(host, 'iptables -I DOCKER-USER -p udp --dport 7 -j REJECT');
    const script = `const s = dgram.createSocket('udp4').on('error', (e) => { console.log(e.code); process.exit(); });
      s.connect(${port}, '${HOST[4]}', () => setInterval(() => s.send('?'), 300)); setTimeout(process.exit, 4000)`;
    const said = await stack.router.run([process.execPath, '-e', script]);
    await sh(host, 'iptables -D DOCKER-USER 1');
    assert.equal(said, 'ECONNREFUSED', name);
  }
});

test('an IPsec policy for the subnet holds its packets back while there is no key', async (_, context) => {
  const policies = SIDES.map(({ subnets }) => `src ${subnets[0]} dst ${WORLD[4]} dir out`);
  const { host } = stack.lab;
  context.after(() => sh(host, 'ip xfrm policy flush'));
  const template = `tmpl src ${HOST[4]} dst ${ROUTER[4]} proto esp mode tunnel`;
  await sh(host, ...policies.map((policy) => `ip xfrm policy add ${policy} ${template}`));
  for (const { name } of SIDES) {
    await stack.sees(HOST[4], name, ROUTER[4]);
    await stack.sees('', name, WORLD[4]);
  }
});

for (const kind of ['blocks', 'has no key'])
  test(`nothing leaves in the clear past an IPsec policy for the host’s address that ${kind}`, async (host, context) => {
    context.after(() => sh(host, 'ip xfrm policy flush'));
    const add = (family: 4 | 6, selector: string): string => {
      const template = `tmpl src ${HOST[family]} dst ${ROUTER[family]} proto esp mode tunnel`;
      return `ip xfrm policy add src ${HOST[family]} ${selector} dir out priority 9 ${kind === 'blocks' ? 'action block' : template}`;
    };
    for (const family of FAMILIES) await stack.sees(HOST[family], 'box', WORLD[family]);
    await sh(host, ...FAMILIES.map((family) => add(family, `dst ${WORLD[family]}`)));
    for (const { name } of SIDES)
      for (const family of FAMILIES) {
        await stack.sees(HOST[family], name, ROUTER[family]);
        await stack.sees('', name, WORLD[family]);
      }
    await sh(host, add(4, 'dst 0.0.0.0/0 proto udp'));
    for (const { name, port } of SIDES) {
      await stack.sees('', stack.router, HOST[4], port, 'udp');
      await stack.sees(ROUTER[4], stack.router, HOST[4], port);
      await stack.sees('', name, ROUTER[4], 7, 'udp');
    }
    await sh(host, `ip xfrm policy add src ${HOST[4]} dst ${ROUTER[4]} dir out priority 1`);
    for (const { port } of SIDES) await stack.sees(ROUTER[4], stack.router, HOST[4], port, 'udp');
  });

test('an IPsec policy for the host’s address stops open connections, and sees new ones masqueraded', async (host, context) => {
  context.after(() => sh(host, 'ip xfrm policy flush'));
  const script = `const s = dgram.createSocket('udp4').on('message', () => { console.log('answered'); process.exit(); });
    s.bind(40000, () => setInterval(() => s.send('?', 7, '${ROUTER[4]}'), 200)); setTimeout(process.exit, 2000)`;
  const ask = async (name: string): Promise<string> => {
    const pid = await host.docker('inspect', '-f', '{{.State.Pid}}', name);
    return host.run(['nsenter', '-t', pid, '-n', process.execPath, '-e', script]);
  };
  for (const { name } of SIDES) assert.equal(await ask(name), 'answered', name);
  await sh(
    host,
    `ip xfrm policy add src ${HOST[4]} dst ${ROUTER[4]} proto udp dport 7 dir out action block`,
    // takes no packet of the test, so only Linux can tell that they may leave
    `ip xfrm policy add src ${HOST[4]} dst ${WORLD[4]} proto tcp sport 9 dir out action block`,
    `ip xfrm policy add src ${HOST[6]} dst ${WORLD[6]} proto tcp sport 9 dir out action block`,
  );
  for (const { name } of SIDES) {
    assert.equal(await ask(name), '', name);
    for (const family of FAMILIES) await stack.sees(HOST[family], name, WORLD[family]);
  }
  await sh(host, 'ip xfrm policy flush');
  assert.equal(await ask('box'), 'answered');
});

test('the host’s own SNAT, MASQUERADE and DNAT apply', async (_, context) => {
  await stack.configure(
    context,
    'ip address add 192.168.77.9/24 dev eth0',
    'iptables -t nat -I POSTROUTING -o eth0 -p udp -j SNAT --to 192.168.77.9',
    `iptables -t nat -I POSTROUTING -s ${FAR} -j MASQUERADE`,
    `iptables -t nat -I PREROUTING -d 203.0.113.5 -p tcp -j DNAT --to ${WORLD[4]}:7`,
  );
  for (const { name, port, address } of SIDES) {
    await stack.sees('192.168.77.9', name, ROUTER[4], 7, 'udp');
    await stack.sees(HOST[4], name, '203.0.113.5', 70);
    assert.notEqual(await stack.seen(far, TUNNEL[4], port), '', address);
  }
});

test('REDIRECT leads to a published port, also from the port of the container', async (_, context) => {
  const rules = SIDES.map(({ name, port }) => [name === 'box' ? 7 : 70, port] as const);
  await stack.configure(
    context,
    ...rules.flatMap(([from, to]) =>
      BOTH(`-t nat -A PREROUTING -i eth0 -p tcp --dport ${from} -j REDIRECT --to-ports ${to}`),
    ),
  );
  for (const port of rules.flat())
    for (const family of FAMILIES)
      assert.notEqual(await stack.seen(stack.router, HOST[family], port), '', `${port}`);
  await stack.sees(ROUTER[6], stack.router, HOST[6], 7);
  await stack.sees(ROUTER[4], stack.router, HOST[4], 7);
  await stack.sees('', far, TUNNEL[4], 7);
});

test('the guard of wg-quick keeps the LAN from a port on the tunnel’s address', async (host, context) => {
  await sh(stack.router, `ip route add ${TUNNEL[4]} via ${HOST[4]}`);
  for (const { port } of SIDES) await stack.sees(ROUTER[4], stack.router, TUNNEL[4], port);
  context.after(() => sh(host, 'nft delete table ip wg-quick'));
  await sh(
    host,
    `nft 'add table ip wg-quick; add chain ip wg-quick preraw { type filter hook prerouting priority -300; }'`,
    `nft 'add rule ip wg-quick preraw iifname != vpn99 ip daddr ${TUNNEL[4]} fib saddr type != local drop'`,
  );
  for (const { port } of SIDES) {
    await stack.sees('', stack.router, TUNNEL[4], port);
    await stack.sees(FAR, far, TUNNEL[4], port);
  }
});

test('the proxy for requests and a service with a backend outside obey the firewall', async (host, context) => {
  const serve = 'mkdir -p "$0"; echo world >"$0/index.html"; exec busybox httpd -f -p 80 -h "$0"';
  stack.router.background(['sh', '-c', serve, `${stack.router.folder}/www`]);
  const labels = [`weir.egress=${WORLD[4]}/32:80 GET /`, 'weir.ingress=world:80 GET /'];
  await start(host, 'checked', { network: 'box', labels, flags: ['-p', '8300:80'] });
  context.after(() => remove(host, 'checked'));
  const service = ['outside', '--network', 'box', '--port', '80', '--backend', `${WORLD[4]}:80`];
  await host.weir('service', 'create', ...service);
  const pages = async (): Promise<string> => {
    const results = await Promise.all([
      host.attemptDocker('exec', 'checked', 'curl', '-sfm3', WORLD[4]),
      host.attemptDocker('exec', 'box', 'curl', '-sfm3', 'outside'),
      stack.router.attempt(['curl', '-sfm3', `${HOST[4]}:8300`]),
    ]);
    return results.map(({ stdout }) => stdout.trim()).join();
  };
  await until('all answer', async () => (await pages()) === 'world,world,checked');
  await stack.configure(context, 'iptables -I DOCKER-USER -p tcp --dport 80 -j DROP');
  assert.equal(await pages(), ',,');
});

test('the stack is no way to a container past policy, neither for containers nor for the LAN', async (host, context) => {
  const labels = ['weir.ingress=host:7, 192.168.77.0/24:7'];
  const address = await start(host, 'closed', { network: 'box', labels, command: ['probe', 'mirror', '7'] });
  context.after(() => remove(host, 'closed'));
  await stack.configure(context, `iptables -t nat -I PREROUTING -d 203.0.113.6 -j DNAT --to ${address}`);
  await stack.sees('10.210.7.1', host, address);
  await stack.sees('', 'box', '203.0.113.6');
  await sh(stack.router, `ip route add ${address} via ${HOST[4]}`);
  await stack.sees('', stack.router, address);
  await stack.configure(context, `iptables -t nat -I POSTROUTING -d ${address} -j MASQUERADE`);
  await stack.sees('', 'box', '203.0.113.6');
});

test('a container on two networks answers from its published port under a reverse path filter', async (host, context) => {
  context.after(() => sh(host, 'sysctl -w net.ipv4.conf.all.rp_filter=0'));
  await sh(host, 'sysctl -w net.ipv4.conf.all.rp_filter=2');
  await host.docker('network', 'create', ...DRIVERS, '--subnet', '10.210.9.0/24', 'other');
  await start(host, 'both', { network: 'box', flags: ['-p', '8500:7'], command: ['probe', 'mirror', '7'] });
  context.after(() => remove(host, 'both'));
  await host.docker('network', 'connect', 'other', 'both');
  const pid = await host.docker('inspect', '-f', '{{.State.Pid}}', 'both');
  await host.run(['nsenter', '-t', pid, '-n', 'ip', 'route', 'replace', 'default', 'via', '10.210.9.1']);
  await stack.sees(ROUTER[4], stack.router, HOST[4], 8500);
});

test('a helper of netfilter lets a TFTP server reply from another port', async (host, context) => {
  await stack.configure(context, 'iptables -t raw -I PREROUTING -p udp --dport 69 -j CT --helper tftp');
  const server = `dgram.createSocket('udp4').on('message', (_, from) =>
    dgram.createSocket('udp4').send('\\0\\x03\\0\\x01file', from.port, from.address)).bind(69)`;
  stack.router.background([process.execPath, '-e', server]);
  for (const { name } of SIDES)
    await until(`${name} gets the file`, async () => {
      const command = `timeout 2 tftp -g -r file -l /tmp/file ${ROUTER[4]}; cat /tmp/file`;
      return (await host.attemptDocker('exec', name, 'sh', '-c', command)).stdout === 'file';
    });
});

test('while the agent is stopped, a ban applies to the next packet, and a new device carries traffic', async (host, context) => {
  context.after(() => host.agent());
  await host.killAgent();
  await dig(host, far, 98);
  await stack.configure(
    context,
    `iptables -I DOCKER-USER -d ${WORLD[4]} -j DROP`,
    `iptables -I DOCKER-USER -s ${FAR} -j DROP`,
  );
  for (const { name, port } of SIDES) {
    await stack.sees('', name, WORLD[4], 7, 'udp');
    await stack.sees('', far, TUNNEL[4], port, 'udp');
    await stack.sees('10.98.0.1', name, '10.98.0.2');
    await stack.sees('10.98.0.2', far, '10.98.0.1', port);
  }
  await host.docker('network', 'create', '--subnet', '172.31.0.0/24', 'late');
  await host.docker('run', '-d', '--name', 'late', '--network', 'late', IMAGE, 'probe', 'mirror', '7');
  await stack.sees('172.31.0.1', host, '172.31.0.2');
  await stack.sees('', 'box', '172.31.0.2');
});
