/** Sites with a smaller MTU between them than their hosts have, for hosts with IPv4 and with only IPv6. */
import { test } from 'node:test';
import { Guest } from '../mesh-guest.ts';
import { MeshLab } from '../mesh-lab.ts';
import { until } from '../run.ts';

/** Runs before the router joins fragments for NAT. */
const BLACK_HOLE = `table inet hole {
  chain fragments { type filter hook prerouting priority -450; ip frag-off & 0x3fff != 0 drop; exthdr frag exists drop; }
  chain reports { type filter hook postrouting priority 0; icmp type destination-unreachable drop; icmpv6 type packet-too-big drop; }
}`;

/** Repeats it, because the probes take some rounds to find a new MTU. */
async function untilDownloads(from: Guest, { ipv4, ipv6 }: Guest): Promise<void> {
  await Promise.all(
    [ipv4, ipv6].map((address) =>
      until(`${from.name} downloads from ${address}`, () => from.downloads(address, 4)),
    ),
  );
}

for (const isIpv6 of [false, true])
  test(`large downloads pass between hosts with IPv${isIpv6 ? 6 : 4}`, async (context) => {
    const sites = [{ name: 'eu' }, { name: 'us', isBehindNat: true }];
    await using lab = await MeshLab.start(sites, { isWithoutDocker: true, isIpv6 });
    await lab.init();
    await lab.connect('eu', 'us');
    await lab.createNetwork('shop', '--ipv6');
    let pairs = 0;
    // new containers have not learnt an MTU yet
    const expectDownloads = async (): Promise<void> => {
      const web = await Guest.start(lab.site('eu').host, `web${++pairs}`);
      const api = await Guest.start(lab.site('us').host, `api${pairs}`);
      await Promise.all([untilDownloads(web, api), untilDownloads(api, web)]);
    };
    for (const isSilent of [false, true]) {
      for (const machine of isSilent ? [lab.internet, ...lab.sites.map(({ cluster }) => cluster.router)] : [])
        await machine.run(['nft', BLACK_HOLE]);
      for (const mtu of [1492, 1400, 1280])
        await context.test(`MTU ${mtu}${isSilent ? ', without fragments and ICMP' : ''}`, async () => {
          for (const { host } of lab.sites)
            await host.run(['ip', `-${isIpv6 ? 6 : 4}`, 'route', 'flush', 'cache']);
          await lab.setMtu(mtu);
          await expectDownloads();
        });
    }
  });
