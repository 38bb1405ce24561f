/** Tests who reaches what on a floating address, with both kinds of `host-routing`. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { remove, start } from './containers.ts';
import { Crowd, type CrowdOptions } from './crowd.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { FAMILIES, floatingOf, labelsOf, NEIGHBOUR, RouteLab } from './route-lab.ts';
import { until } from './run.ts';
import { sharingPorts } from './shared-ports.ts';

const WEB = floatingOf(1);
/** Ports on all addresses of each host: of a process, of weir's -p, and of the bridge's -p. */
const OTHER_PORTS = [8001, 8002, 8003];

let site: RouteLab;
const path = lab(
  async () => (site = await RouteLab.start('float-a', 'float-b')).hosts[0]!,
  async () => {
    await site.prepare();
    await site.serve(0, 'web-a', labelsOf('web', 1));
    await site.serve(1, 'web-b', labelsOf('web', 1));
    await site.serve(0, 'only-a', labelsOf('only', 2));
    for (const host of site.hosts) {
      host.machine.background(['busybox', 'httpd', '-f', '-p', '8001', '-h', '/run/netns']);
      await host.docker('network', 'create', '--ipv6', '--subnet', 'fd00:b::/64', 'plain');
      await host.docker('network', 'create', '--driver', 'weir', '--ipam-driver', 'weir', 'local');
      await start(host, 'ours', { network: 'local', flags: ['-p', '8002:80'] });
      await start(host, 'bridged', { network: 'plain', flags: ['-p', '8003:80', '-p', '80:80'] });
      await start(host, `client${site.hosts.indexOf(host)}`, { network: 'shop' });
    }
    await site.settled(1, 2);
    await site.settled(2, 1);
  },
);
after(() => site?.[Symbol.asyncDispose]());

function urlOf(address: string, port = 80): string {
  return `http://${address.includes(':') ? `[${address}]` : address}:${port}`;
}

async function answers(opening: Crowd | Promise<Crowd>): Promise<string[]> {
  using crowd = await opening;
  return await crowd.ask();
}

function fromOutside(options: CrowdOptions): Promise<string[]> {
  return answers(Crowd.on(site.neighbour, options));
}

type Runner = Pick<LabHost, 'attempt'>;

function inside(host: LabHost, name: string): Runner {
  return { attempt: (command) => host.attemptDocker('exec', name, ...command) };
}

async function connects({ attempt }: Runner, url: string): Promise<boolean> {
  return (await attempt(['curl', '-gs', '-m', '2', '-o/dev/null', url])).code === 0;
}

function clientsOf(index: number): Record<string, Runner> {
  const host = site.hosts[index]!;
  return {
    outside: { attempt: (command) => site.neighbour.attempt(command) },
    host: { attempt: (command) => host.attempt(command) },
    container: inside(host, `client${index}`),
    bridge: inside(host, 'bridged'),
  };
}

for (const [index, mode] of ['kernel', 'direct'].entries()) {
  path.test(`${mode}: outside clients reach the backends of all hosts, with their address`, async () => {
    await site.routeTo(index);
    for (const family of FAMILIES)
      for (const protocol of ['tcp', 'udp'] as const) {
        const all = await fromOutside({ address: WEB[family], count: 40, protocol });
        const [first = 0, second = 0] = ['a', 'b'].map(
          (name) => all.filter((answer) => answer === `web-${name} ${NEIGHBOUR[family]}`).length,
        );
        assert.equal(first + second, all.length, `${protocol} to ${WEB[family]}`);
        assert.ok(first > 0 && second > 0, `${first} and ${second}`);
      }
  });

  path.test(`${mode}: the host and its containers reach a backend by a floating address`, async () => {
    const host = site.hosts[index]!;
    for (const address of Object.values(floatingOf(2)))
      for (const protocol of ['tcp', 'udp'] as const) {
        const options = { address, count: 1, protocol };
        const names = [`client${index}`, 'bridged', ...(address.includes(':') ? [] : ['ours'])];
        assert.match((await answers(Crowd.on(host.machine, options))).join(), /^only-a /, `host, ${address}`);
        for (const name of names) {
          const [answer = ''] = await answers(Crowd.inContainer(host, name, options));
          assert.match(answer, /^only-a /, `${name}, ${protocol} to ${address}`);
        }
      }
  });

  path.test(
    `${mode}: a floating address answers ping, but no port that is open on all addresses`,
    async () => {
      await site.routeTo(index);
      const { outside } = clientsOf(index);
      for (const port of [80, ...OTHER_PORTS])
        assert.ok(await connects(outside!, urlOf(`192.168.80.${index + 1}`, port)), `${port} of the host`);
      for (const [name, client] of Object.entries(clientsOf(index)))
        for (const address of Object.values(WEB)) {
          const ping = await client.attempt(['busybox', 'ping', '-c1', '-W5', address]);
          assert.equal(ping.code, 0, `ping from ${name} to ${address}`);
          const open = await Promise.all(OTHER_PORTS.map((port) => connects(client, urlOf(address, port))));
          assert.deepEqual(open, [false, false, false], `from ${name} to ${address}`);
        }
    },
  );

  path.test(`${mode}: connections continue after the rule set was flushed, or saved and loaded`, async () => {
    const host = site.hosts[index]!;
    await site.routeTo(index);
    using crowd = Crowd.on(site.neighbour, { address: WEB[4], count: 20 });
    const before = await crowd.ask();
    assert.ok(!before.includes(''));
    const tables = 'nft list table ip weir; nft list table ip6 weir';
    const reload = `(${tables}) >/run/saved && (echo "delete table ip weir; delete table ip6 weir"; cat /run/saved) | nft -f -`;
    for (const script of [reload, 'nft delete table ip weir']) {
      await host.run(['sh', '-ec', script]);
      assert.deepEqual(await crowd.ask(), before, script);
    }
  });
}

path.test('a client with affinity gets the same backend from all hosts', async (host) => {
  await host.weir('service', 'create', 'kept', '--network', 'shop', '--port', '80', '--affinity', '1m');
  for (const index of [0, 1]) await site.serve(index, `kept${index}`, labelsOf('kept', 3));
  await site.settled(3, 2);
  for (const address of Object.values(floatingOf(3))) {
    const seen: string[] = [];
    for (const index of [0, 1]) {
      await site.routeTo(index);
      seen.push(...(await fromOutside({ address, count: 20 })));
    }
    assert.match([...new Set(seen)].join(), /^kept\d \S+$/);
  }
});

path.test(
  'open connections stay when a selector no longer matches, on whichever host they enter',
  async (host) => {
    for (const index of [0, 1]) await site.serve(index, `former${index}`, ['app=former']);
    const address = floatingOf(4)[4];
    const service = `chosen --network shop --port 80 --selector app=former --publish ${address}:80`;
    await host.weir('service', 'create', ...service.split(' '));
    const servers = async (): Promise<number> => new Set(await fromOutside({ address, count: 20 })).size;
    for (const index of [0, 1]) {
      await site.routeTo(index);
      await host.weir('service', 'update', 'chosen', '--selector', 'app=former');
      await until('it is open', () => connects(clientsOf(index)['outside']!, urlOf(address)));
      await until('both backends answer', async () => (await servers()) === 2);
      using crowd = Crowd.on(site.neighbour, { address, count: 40 });
      const before = await crowd.ask();
      assert.ok(!before.includes(''));
      await host.weir('service', 'update', 'chosen', '--selector', 'app=other');
      for (const each of [0, 1])
        await until('it is closed', async () => !(await connects(clientsOf(each)['host']!, urlOf(address))));
      assert.deepEqual(await crowd.ask(), before);
    }
  },
);

path.test('one client port reaches one backend through two floating addresses', async () => {
  await site.serve(0, 'twice', ['weir.service=twice:80', 'weir.publish=203.0.113.5:80:80,203.0.113.6:80:80']);
  const targets = [5, 6].map((number) => [floatingOf(number)[4], 80] as const);
  for (const index of [0, 1]) {
    await site.routeTo(index);
    for (const [address] of targets)
      await until('it is open', () => connects(clientsOf(index)['outside']!, urlOf(address)));
    const request = 'GET / HTTP/1.1\r\nHost: twice\r\n\r\n';
    assert.equal((await site.neighbour.run(sharingPorts(targets, { ports: 30, request }))).trim(), 'ok');
  }
});

path.test('a floating address is no address of a node, and -p cannot use it', async (host) => {
  assert.doesNotMatch(await site.hosts[1]!.weir('bpf', 'ipcache', 'list'), /203\.0\.113\.1\/.*remote-node/);
  const flags = ['--network', 'shop', '-p', `${WEB[4]}:81:80`];
  const { stderr } = await host.attemptDocker('run', '--rm', ...flags, 'lab', 'true');
  assert.match(stderr, /cannot publish with -p on the floating address 203\.0\.113\.1/);
});

path.test('a host that does not hold an address reaches it, and so do its containers', async (host) => {
  const address = '192.168.80.240';
  await host.weir('floating', 'add', 'lan', address, '--hosts', 'node1');
  await site.serve(0, 'lan', ['weir.service=lan:80', 'weir.publish=lan:80:80']);
  for (const [name, client] of Object.entries(clientsOf(1))) {
    await until(`${name} reaches the service`, () => connects(client, urlOf(address)));
    const ping = await client.attempt(['busybox', 'ping', '-c1', '-W5', address]);
    assert.equal(ping.code, 0, `ping from ${name}`);
    const open = await Promise.all(OTHER_PORTS.map((port) => connects(client, urlOf(address, port))));
    assert.deepEqual(open, [false, false, false], name);
  }
  assert.equal(await site.hosts[1]!.run(['ip', 'address', 'show', 'to', address]), '');
});

for (const index of [0, 1])
  path.test(
    `a port on one ordinary address of host ${index + 1} leaves its other addresses alone`,
    async () => {
      const [host, own, second] = [site.hosts[index]!, `192.168.80.${index + 1}`, `192.168.80.${index + 11}`];
      await host.run(['ip', 'address', 'add', `${second}/24`, 'dev', 'eth0']);
      await site.serve(index, `bound${index}`, [
        `weir.service=bound${index}:80`,
        `weir.publish=${second}:90:80`,
      ]);
      await until('the service answers', () => connects(clientsOf(index)['outside']!, urlOf(second, 90)));
      assert.deepEqual(await fromOutside({ address: second, port: 90, count: 1 }), [
        `bound${index} ${NEIGHBOUR[4]}`,
      ]);
      for (const [name, client] of Object.entries(clientsOf(index))) {
        const open = [await connects(client, urlOf(second, 90)), await connects(client, urlOf(own, 90))];
        assert.deepEqual(open, [true, false], name);
      }
      await remove(host, `bound${index}`);
    },
  );

path.test(
  'the host firewall closes a floating port, also on a host that has given the address up',
  async (host) => {
    await site.routeTo(1);
    using crowd = Crowd.on(site.neighbour, { address: WEB[4], count: 10 });
    assert.ok(!(await crowd.ask()).includes(''));
    await host.weir(
      'floating',
      'add',
      'edge4',
      `${WEB[4]}-${floatingOf(9)[4]}`,
      '--announce',
      'route',
      '--hosts',
      'node1',
    );
    const held = (): Promise<string> => site.hosts[1]!.run(['ip', 'address', 'show', 'to', WEB[4]]);
    await until('the second host gives the address up', async () => (await held()) === '');
    assert.ok(!(await crowd.ask()).includes(''));
    for (const each of site.hosts) await each.weir('firewall', 'set', 'all:22');
    assert.deepEqual(new Set(await crowd.ask('/', 1500)), new Set(['']));
    await site.routeTo(0);
    assert.deepEqual(new Set(await crowd.ask('/', 1500)), new Set(['']));
  },
);
