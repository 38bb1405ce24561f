/** Tests that ufw closes a published port of weir wherever it closes that of the bridge of the same runtime. */
import assert from 'node:assert/strict';
import { eventually } from '../../base/core/wait.test-support.ts';
import { componentOf } from './api.ts';
import { CniContainer } from './cni.ts';
import { remove, start } from './containers.ts';
import { addressLine } from './floating-lab.ts';
import { HOST, mountFirewalls, ROUTER, sh, SIDES, StackLab, WORLD } from './host-stack-lab.ts';
import type { LabHost } from './host.ts';
import { until } from './run.ts';

const stack = new StackLab('closed-by-host');
const { test } = stack.lab;
const [CONTROL, BOX] = SIDES;
const ALL = ['tcp4', 'udp4', 'tcp6', 'udp6'];
const FLOATING = { lan: '192.168.77.240', lan6: 'fd77::240' };
const IPV4 = ['tcp4', 'udp4'];

/** Asserts which kinds of clients reach each of the ports. */
async function expectOpen(
  open: string[],
  ports: number[] = [CONTROL.port, BOX.port],
  addresses: Record<4 | 6, string> = HOST,
): Promise<void> {
  const tries = ports.flatMap((port) =>
    ALL.map(async (kind) => {
      const answers = async (): Promise<boolean> =>
        (await stack.seen(stack.router, addresses[kind.endsWith('4') ? 4 : 6], port, kind.slice(0, 3))) !==
        '';
      if (open.includes(kind)) await until(`${kind} reaches port ${port}`, answers);
      else assert.ok(!(await answers()), `${kind} reaches port ${port}`);
    }),
  );
  await Promise.all(tries);
}

async function drift(host: LabHost): Promise<string> {
  const { state, message } = (await componentOf(host, 'drift'))!;
  return state === 'ok' ? '' : (message ?? '');
}

/** Runs the command with which the status advises to open a port, or to keep it closed. */
async function follow(host: LabHost, port: string, advice: 'open' | 'close'): Promise<void> {
  const pattern = new RegExp(`port ${port}, [^\`]*\`([^\`]*)\`, or \`([^\`]*)\``);
  await eventually(async () => assert.match(await drift(host), pattern));
  await sh(host, pattern.exec(await drift(host))![advice === 'open' ? 1 : 2]!);
}

async function restartDocker(host: LabHost, ...flags: string[]): Promise<void> {
  await host.docker('kill', CONTROL.name, BOX.name);
  await host.stopDockerd();
  await host.startDockerd(flags);
  await host.docker('start', CONTROL.name, BOX.name);
}

test("Docker's iptables rules open its ports past ufw, and cause no warning", async (host) => {
  await mountFirewalls(host);
  await sh(host, 'ufw logging off', 'ufw --force enable');
  await expectOpen(ALL);
  assert.equal(await drift(host), '');
});

test("beside Docker, the port of another runtime needs a rule, also on Docker's network", async (host) => {
  const guest = await CniContainer.create(host.machine, 'guest');
  const portMappings = [{ hostPort: 8300, containerPort: 70 }];
  await guest.add({ network: BOX.name, config: { runtimeConfig: { portMappings } } });
  const server = host.machine.background(guest.command(stack.probe, 'mirror', '70'));
  await until('it listens', async () => (await stack.seen(BOX.name, HOST[4], 8300)) !== '');
  await expectOpen([], [8300]);
  await expectOpen(ALL);
  await follow(host, '8300/tcp', 'open');
  await expectOpen(['tcp4', 'tcp6'], [8300]);
  assert.equal(await drift(host), '');

  // the policy that dockerd sets is enough
  await sh(
    host,
    'ufw route delete allow proto tcp to any port 70',
    'ufw disable',
    'iptables -P FORWARD DROP',
  );
  await expectOpen(['tcp6'], [8300]);
  await follow(host, '8300/tcp', 'open');
  await expectOpen(['tcp4', 'tcp6'], [8300]);
  server.kill();
  await guest.succeed('DEL', { network: BOX.name });
  await sh(host, 'ufw --force enable');
});

test('without its rules for IPv6, the rules for input decide on that family', async (host) => {
  await restartDocker(host, '--ip6tables=false');
  await expectOpen(IPV4);
});

test('with iptables=false, the rules for input decide, although the rules of the last dockerd remain', async (host) => {
  await restartDocker(host, '--iptables=false', '--ip6tables=false');
  await expectOpen([]);
  await stack.sees(HOST[4], BOX.name, WORLD[4]);
  await sh(host, 'ufw default allow routed');
  await expectOpen([]);
  await sh(host, 'ufw default deny routed', `ufw allow ${CONTROL.port}`);
  await follow(host, `${BOX.port}/tcp`, 'open');
  await expectOpen(['tcp4', 'tcp6'], [BOX.port]);
  await follow(host, `${BOX.port + 1}/udp`, 'close');
  await follow(host, `${BOX.port + 2}/tcp`, 'close');
  await follow(host, `${BOX.port}/udp`, 'open');
  assert.equal(await drift(host), '');
  await expectOpen(ALL);
  for (const family of [4, 6] as const)
    await stack.sees(ROUTER[family], stack.router, HOST[family], BOX.port);
});

test('the first packet is not lost on its way through input, also if it is a large datagram', async () => {
  const send = (type: string, address: string, size: number): Promise<string> =>
    stack.router.run([
      process.execPath,
      '-e',
      `const s = dgram.createSocket('${type}').on('message', () => process.exit());
       s.send(Buffer.alloc(${size}), ${BOX.port}, '${address}')`,
    ]);
  await send('udp4', HOST[4], 4000);
  await send('udp6', HOST[6], 1400);
});

for (const way of ['kernel', 'direct'])
  test(`the rules for input then decide on the clients of a floating address, with host-routing ${way}`, async (host, context) => {
    if (way === 'direct') await stack.useDirect(context);
    const names = Object.keys(FLOATING);
    for (const [name, address] of Object.entries(FLOATING)) await host.weir('floating', 'add', name, address);
    const publish = names.flatMap((name) => [`${name}:8400:7`, `${name}:8400:7/udp`]);
    const labels = ['weir.service=site:7,site:7/udp', `weir.publish=${publish.join()}`];
    await start(host, 'site', { network: BOX.name, labels, command: ['probe', 'mirror', '7'] });
    const expect = (open: string[]): Promise<void> =>
      expectOpen(open, [8400], { 4: FLOATING.lan, 6: FLOATING.lan6 });
    try {
      for (const address of Object.values(FLOATING))
        await until(`the host has ${address}`, async () => (await addressLine(host, address)) !== '');
      await expect([]);
      await follow(host, '8400/tcp', 'open');
      await expect(['tcp4', 'tcp6']);
      await follow(host, '8400/udp', 'open');
      await expect(ALL);
      await stack.sees(ROUTER[4], stack.router, FLOATING.lan, 8400);
      assert.equal(await drift(host), '');
    } finally {
      await sh(host, 'ufw delete allow 8400/tcp', 'ufw delete allow 8400/udp');
      await remove(host, 'site');
      for (const name of names) await host.weir('floating', 'delete', name);
    }
  });

test('rules in FORWARD still apply then, and a new rule for input needs no agent', async (host, context) => {
  context.after(() => host.agent());
  await host.killAgent();
  await stack.configure(context, 'iptables -I FORWARD -i eth0 -o weir+ -p udp -j DROP');
  await sh(
    host,
    'ufw default allow incoming',
    `ufw insert 1 deny proto tcp from ${ROUTER[4]} to any port ${BOX.port}`,
  );
  await expectOpen(['tcp6', 'udp6'], [BOX.port]);
  await sh(host, 'ufw --force reset', 'ufw logging off', 'ufw --force enable');
});

test("with Docker's nftables backend, the rules in FORWARD decide", async (host, context) => {
  if ((await host.dockerdMajor()) < 29) return context.skip('the nftables backend needs Docker 29');
  await restartDocker(host, '--firewall-backend=nftables');
  await expectOpen([]);
  await follow(host, `${BOX.port}/tcp`, 'open');
  await expectOpen(['tcp4', 'tcp6']);
  await sh(host, 'ufw default allow routed');
  await expectOpen(ALL);
  assert.equal(await drift(host), '');
});
