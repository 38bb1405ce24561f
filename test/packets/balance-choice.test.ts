/** The stored choice of a backend: when it expires, and when it is replaced. Also ports that lead to no backend. */
import assert from 'node:assert/strict';
import { ConfigFlag, EndpointFlag, IpcacheFlag, ServiceFlag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Role } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { balance, type Frontend, serviceAddress, type Target } from './balanced.ts';
import {
  arriving,
  caseOf,
  delivered,
  entering,
  inOrder,
  leaving,
  packetFrom,
  packetTo,
  runCases,
} from './case.ts';
import type { Case, Step } from './case.ts';
import { IDENTITY, setAddress } from './cluster.ts';
import { expire } from './connection.ts';
import { publicationOf, publish, TCP } from './published.ts';
import type { Rig } from './rig.ts';
import { onePort, OUTSIDE_PORT } from './translation.ts';
import { icmpError } from './unreachable.ts';

const [UDP, SCTP] = [17, 132];
const after = (...steps: Step[]) => ({ given: inOrder(...steps) });

const expireIn =
  (name: 'balance' | 'affinity') =>
  ({ maps }: Rig): void => {
    for (const [key, entry] of [...maps[name].entries()]) maps[name].set(key, { ...entry, expires: 0 });
  };

/** Returns a check of the backends that a map has. */
const stores =
  (name: 'balance' | 'affinity', ...expected: Target[]) =>
  ({ maps }: Rig): void =>
    assert.deepEqual(
      [...maps[name].entries()].map(([, { address, port, backend }]) => ({ address, port, number: backend })),
      expected,
    );

for (const cast of CASTS) {
  const { family, web, db, client, host, uplink, world, beyond, icmp } = cast;
  const is4 = family === 'IPv4';
  const own = serviceAddress(cast);
  const first = { address: db.ip, port: 8080, number: 1 };
  const second = { address: client.ip, port: 8080, number: 2 };
  const serve =
    (target: Target, frontend: Frontend = {}) =>
    (rig: Rig) =>
      balance(rig, cast, [target], frontend);
  /** The first backend takes new connections of other services. */
  const keepFirst = ({ maps }: Rig): void => maps.backend.set({ service: 0, slot: 1 }, first);
  const syn = packetFrom(web, own).tcp();
  const query = syn.udp({ destinationPort: 80 });
  const back = { sourcePort: 8080, destinationPort: 40000 };
  const reply = (from: Role, sourcePort = 8080): Step => [
    leaving(from),
    packetFrom(from, web.ip).tcp({ ...back, sourcePort, flags: 'SA' }),
  ];
  const connect = inOrder(serve(first), [leaving(web), syn], reply(db));
  const ask = inOrder(
    serve(first, { protocol: UDP }),
    [leaving(web), query],
    [leaving(db), packetFrom(db, web.ip).udp(back)],
  );
  const reaches = (name: string, to: Role, ...steps: Step[]): Case =>
    caseOf(
      name,
      [leaving(web), syn],
      delivered(syn.ip({ destination: to.ip }).tcp({ destinationPort: 8080 }), to),
      after(...steps),
    );
  const asks = (name: string, to: Role, ...steps: Step[]): Case =>
    caseOf(
      name,
      [leaving(web), query],
      delivered(query.ip({ destination: to.ip }).udp({ destinationPort: 8080 }), to),
      after(...steps),
    );
  const replaces = (what: string, target: Required<Target>, from: Role): Case => ({
    ...caseOf(
      `the choice of a new connection replaces one with another ${what}`,
      [leaving(from), packetFrom(from, web.ip).tcp({ ...back, sourcePort: target.port, flags: 'SA' })],
      delivered(
        packetTo(web, own).tcp({ ...back, sourcePort: 80, flags: 'SA' }),
        web,
        from === client ? 64 : 63,
      ),
    ),
    given: inOrder(
      connect,
      (rig) => rig.maps.ct.deleteAll([...rig.maps.ct.entries()].map(([key]) => key)),
      expireIn('balance'),
      serve(target),
      [leaving(web), syn],
    ),
    check: stores('balance', target),
  });
  const sticky = { affinity: 100 };
  const chunk = syn.sctp({ destinationPort: 80 });
  const anyPort = { ...first, port: 0 };
  const sctp = inOrder(
    serve(anyPort, { protocol: SCTP }),
    [leaving(web), chunk],
    [leaving(db), packetFrom(db, web.ip).sctp({ sourcePort: 80, destinationPort: 40000 })],
  );
  const { call, callInside, reply: toClient, hairpin } = publicationOf(cast);
  const atPort = serve({ address: web.ip, port: 80 }, { address: cast.unspecified, port: 8080, ...sticky });
  const error = syn.icmp({ type: icmp.unreachable });

  const choices = [
    reaches(
      'a repeated SYN keeps a backend that takes new connections',
      db,
      connect,
      serve(second),
      keepFirst,
    ),
    reaches(
      'a SYN does not use an expired choice',
      client,
      connect,
      serve(second),
      keepFirst,
      expireIn('balance'),
    ),
    reaches(
      'a SYN does not use a choice whose number has another address now',
      client,
      connect,
      serve({ ...second, number: 1 }),
    ),
    caseOf(
      'a SYN keeps a backend that has all ports',
      [leaving(web), syn],
      delivered(syn.ip({ destination: db.ip }), db),
      after(serve(anyPort), [leaving(web), syn], reply(db, 80), serve(second), ({ maps }) =>
        maps.backend.set({ service: 0, slot: 1 }, anyPort),
      ),
    ),
    asks(
      'a datagram keeps an expired choice while its flow has an entry',
      db,
      ask,
      serve(second, { protocol: UDP }),
      keepFirst,
      expireIn('balance'),
    ),
    asks(
      'a datagram leaves a removed backend when its flow has expired',
      client,
      ask,
      serve(second, { protocol: UDP }),
      expire,
    ),
    reaches(
      'a client keeps its backend by affinity',
      db,
      serve(first, sticky),
      [leaving(web), syn.tcp({ sourcePort: 40001 })],
      serve(second, sticky),
      keepFirst,
    ),
    reaches(
      'a client gets a new backend when its affinity has expired',
      client,
      serve(first, sticky),
      [leaving(web), syn.tcp({ sourcePort: 40001 })],
      serve(second, sticky),
      keepFirst,
      expireIn('affinity'),
    ),
    reaches(
      'a client gets a new backend when its service has lost affinity',
      client,
      serve(first, sticky),
      [leaving(web), syn.tcp({ sourcePort: 40001 })],
      serve(second),
      keepFirst,
    ),
    replaces('address', { ...second, number: 1 }, client),
    replaces('port', { ...first, port: 8081 }, db),
    replaces('number', { ...first, number: 3 }, db),
    {
      ...reaches('a service without affinity stores nothing before the first reply', db, serve(first)),
      check: inOrder(stores('balance'), stores('affinity')),
    },
    caseOf(
      'SCTP reaches a backend on the port of its service',
      [leaving(web), chunk],
      delivered(chunk.ip({ destination: db.ip }), db),
      after(serve(anyPort, { protocol: SCTP })),
    ),
    caseOf(
      'drops SCTP to a backend on another port',
      [leaving(web), chunk],
      'DROP_NAT_UNSUPPORTED',
      after(serve(first, { protocol: SCTP })),
    ),
    caseOf(
      'SCTP stays with a removed backend that has just replied',
      [leaving(web), chunk],
      delivered(chunk.ip({ destination: db.ip }), db),
      after(sctp, serve({ ...second, port: 0 }, { protocol: SCTP })),
    ),
    caseOf(
      'an error to a service opens no connection and stores no choice',
      [leaving(web), error.quoting(packetTo(web, own).tcp({ ...back, sourcePort: 80 }))],
      'DROP_NO_CONNECTION',
      { ...after(serve(first, sticky)), check: stores('affinity') },
    ),
    caseOf(
      'a client outside has no affinity before it has answered',
      [leaving(web), toClient],
      toClient.ip({ source: uplink.ip, ttl: 63 }).tcp({ sourcePort: 8080 }),
      { ...after(atPort, [arriving, call]), way: 'direct', check: stores('affinity') },
    ),
    caseOf(
      'a client outside has affinity when it has answered',
      [arriving, call.tcp({ flags: 'A' })],
      delivered(callInside.tcp({ flags: 'A' }), web),
      {
        ...after(atPort, [arriving, call], [leaving(web), toClient]),
        way: 'direct',
        check: stores('affinity', { address: web.ip, port: 80, number: 1 }),
      },
    ),
  ];

  const external =
    (...targets: Target[]) =>
    (rig: Rig): void => {
      const key = { address: world.ip, port: 80, protocol: TCP };
      onePort(rig);
      balance(rig, cast, targets, key);
      rig.maps.service.set(key, {
        ...rig.maps.service.get(key)!,
        flags: ServiceFlag.SERVICE_BALANCED | ServiceFlag.SERVICE_EXTERNAL,
      });
      rig.setFlags(ConfigFlag.CONFIG_EXTERNAL);
    };
  const toExternal = (from: Role): Packet => packetFrom(from, world.ip).tcp();
  const floating = (rig: Rig): void =>
    setAddress(rig, beyond, { identity: IDENTITY.host, flags: IpcacheFlag.IPCACHE_FLOATING });
  const toFloating = syn.ip({ destination: beyond });
  const first32 = syn.payload(Buffer.alloc(44)).fragment(0, 32);
  const toOwnAddress = packetFrom(web, cast.webBack.ip).tcp();
  const hostReply = packetTo(web, host.ip).tcp({ ...back, flags: 'SA' });

  const frontends = [
    caseOf(
      'refuses a connection to an external address without a backend',
      [leaving(web), toExternal(web)],
      'DROP_NO_BACKEND',
      after(external()),
    ),
    caseOf(
      'other ports of an external address lead to the world',
      [leaving(web), toExternal(web).tcp({ destinationPort: 81 })],
      'stack',
      { ...after(external(first)), way: 'stack' },
    ),
    caseOf(
      'a port on a foreign address that is not external leads to the world',
      [leaving(web), toExternal(web)],
      'stack',
      {
        ...after(external(first), (rig) => balance(rig, cast, [first], { address: world.ip })),
        way: 'stack',
      },
    ),
    caseOf(
      'a backend that reaches itself by an external address gets its reply',
      [leaving(db), toExternal(db).tcp({ sourcePort: 8080, destinationPort: OUTSIDE_PORT, flags: 'SA' })],
      delivered(packetTo(db, world.ip).tcp({ ...back, sourcePort: 80, flags: 'SA' }), db),
      after(external(first), [leaving(db), toExternal(db)]),
    ),
    caseOf(
      'refuses a connection to a floating address on a port of the host',
      [leaving(web), toFloating.tcp({ destinationPort: 8080 })],
      'DROP_NO_BACKEND',
      after(floating, (rig) => publish(rig, db)),
    ),
    caseOf(
      'the host gets a ping to a floating address',
      [leaving(web), toFloating.icmp()],
      'stack',
      after(floating),
    ),
    caseOf(
      'refuses a connection to the published port of a container that is gone',
      [leaving(client), hairpin(client)],
      'DROP_STALE_OR_UNROUTABLE',
      after((rig) => publish(rig, { ...db, ip: beyond })),
    ),
    caseOf(
      'a SYN in fragments to a service without a backend gets an ICMP error',
      [leaving(web), first32],
      'DROP_NO_BACKEND',
      {
        ...after((rig) => balance(rig, cast, [])),
        becomes: icmpError(web, first32, is4 ? { type: 3, code: 3 } : { type: 1, code: 4 }),
      },
    ),
    caseOf(
      'rules apply to a pod that reaches its own address without a service',
      [leaving(web), toOwnAddress],
      'DROP_POLICY',
      after(
        (rig) => rig.place(web, { flags: EndpointFlag.ENDPOINT_POD }),
        (rig) => rig.policy([]),
      ),
    ),
    caseOf('the reply of a backend on the host stores the choice', [entering(web), hostReply], 'stack', {
      ...after(serve({ address: host.ip, port: 8080 }), [leaving(web), syn]),
      becomes: hostReply.ip({ source: own }).tcp({ sourcePort: 80 }),
      check: stores('balance', { address: host.ip, port: 8080, number: 1 }),
    }),
  ];
  runCases([...choices, ...frontends], family);
}
