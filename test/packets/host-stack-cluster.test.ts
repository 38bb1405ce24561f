/** Connections with other hosts that pass the host's stack. test/lab/host-stack-cluster.long.test.ts has whole ones. */
import { EndpointFlag, IpcacheFlag, StackTag } from '../../bpf/index.ts';
import { balance } from './balanced.ts';
import { arriving, entering, forwarded, leaving, packetFrom, packetTo, pass, runCases } from './case.ts';
import type { Case } from './case.ts';
import { selecting } from './policy-entries.ts';
import { publicationOf, TCP } from './published.ts';
import type { Rig } from './rig.ts';
import { CASTS_ON_WAYS } from './way.ts';

const IDENTITY = { node: 6, container: 1010 } as const;

for (const [cast, way] of CASTS_ON_WAYS) {
  const { family, host, web, world, uplink } = cast;
  const at = <T>(four: T, six: T): T => (family === 'IPv4' ? four : six);
  const [other, away] = [at('192.0.2.77', '2001:db8::77'), at('10.210.9.5', 'fd00:210:9::5')];
  const prohibited = at({ type: 3, code: 13 }, { type: 1, code: 1 });

  /** Another host has a container. */
  const cluster = (rig: Rig): void => {
    rig.configure({ overlay: 99 });
    const entry = { network: 0, groups: [], range: 0, announced: 0, tunnel: other };
    const remote = { ...entry, identity: IDENTITY.container, flags: IpcacheFlag.IPCACHE_REMOTE };
    rig.maps.ipcache.set({ prefixLength: 128, address: away }, remote);
    rig.maps.ipcache.set(
      { prefixLength: 128, address: other },
      { ...entry, identity: IDENTITY.node, flags: 0 },
    );
    const segment = { ifindex: rig.ifindex('uplink'), mac: '02:88:00:00:00:77', ownMac: uplink.mac };
    rig.maps.node.set(other, { ...segment, address: other, ownAddress: uplink.ip, flags: 0, mtu: 1450 });
    rig.place(web, { flags: EndpointFlag.ENDPOINT_SPANNED });
  };

  const toOther = packetFrom(web, other).tcp({ sourcePort: 40000, destinationPort: 80 });
  const connecting = (rig: Rig): void => {
    cluster(rig);
    rig.policy(selecting(web.identity, 'egress', [{ peer: IDENTITY.node, protocol: TCP, port: 80 }]));
    pass(rig, leaving(web), toOther);
  };
  const error = packetTo(web, host.ip).icmp(prohibited).quoting(toOther);
  const masqueraded: Case[] = [
    {
      name: 'a container of a network of the cluster gets the host’s error about its packet to another host',
      where: entering(web),
      given: connecting,
      packet: error,
      verdict: 'stack',
    },
    {
      name: 'drops such an error if the container has no connection',
      where: entering(web),
      given: cluster,
      packet: error,
      verdict: 'DROP_NO_CONNECTION',
    },
    {
      name: 'a reply of another host is forwarded',
      where: forwarded(web),
      given: connecting,
      packet: packetTo(web, other).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' }),
      verdict: 'stack',
    },
    {
      name: 'another host opens no connection beside the tunnel',
      where: forwarded(web),
      given: cluster,
      packet: packetTo(web, other).tcp(),
      verdict: 'DROP_INVALID_SOURCE_IP',
    },
  ];

  const request = publicationOf(cast).toUplink(world.ip).tcp({ sourcePort: 5000, destinationPort: 8000 });
  const translating = {
    program: 'to_overlay',
    device: uplink.name,
    from: uplink.name,
    priority: StackTag.STACK_PUBLISHED,
  } as const;
  const relaying = (rig: Rig): void => {
    cluster(rig);
    balance(rig, cast, [{ address: away, port: 80 }], { address: at('0.0.0.0', '::'), port: 8000, far: 1 });
    if (way === 'direct') pass(rig, arriving, request);
    else pass(rig, translating, toBackend.tcp({ sourcePort: 5000, destinationPort: 80 }));
  };
  const toBackend = packetFrom(web, away).ip({ source: world.ip });
  const toClient = packetFrom(web, world.ip).ip({ source: away });
  const answer = toClient.tcp({ sourcePort: 80, destinationPort: 5000, flags: 'SA' });
  const reset = toBackend.tcp({ sourcePort: 5000, destinationPort: 80, flags: 'R' });
  const tunnelling = { where: { program: 'to_overlay', device: uplink.name }, given: relaying } as const;
  const relayed: Case[] = [
    {
      name: 'the host’s error about a reply to a relayed client is relayed to the backend',
      ...tunnelling,
      packet: toBackend.ip({ source: host.ip }).icmp(prohibited).quoting(answer),
      verdict: 'redirect',
    },
    { name: 'so is its reset in place of the client', ...tunnelling, packet: reset, verdict: 'redirect' },
    {
      name: 'drops such a reset if the client has no connection',
      ...tunnelling,
      packet: reset.tcp({ sourcePort: 5001 }),
      verdict: 'DROP_INVALID_SOURCE_IP',
    },
    {
      name: 'a relayed client continues through a flowtable, which sets no tag',
      ...tunnelling,
      where: { ...translating, priority: 0 },
      packet: reset.tcp({ flags: 'A' }),
      verdict: 'redirect',
    },
    {
      name: 'drops such a reset if the host only forwards it',
      ...tunnelling,
      where: { ...translating, priority: StackTag.STACK_UNWANTED },
      packet: reset,
      verdict: 'DROP_HOST_MASQUERADED',
    },
    {
      name: 'a client that netfilter has led to a backend of another host is relayed',
      where: translating,
      given: cluster,
      packet: reset.tcp({ flags: 'S' }),
      verdict: 'redirect',
    },
    {
      name: 'such a client does not get the identity of the host',
      where: translating,
      given: cluster,
      packet: reset.ip({ source: uplink.ip }).tcp({ flags: 'S' }),
      verdict: 'DROP_INVALID_SOURCE_IP',
    },
  ];
  runCases([...masqueraded, ...relayed], family, way);
}
