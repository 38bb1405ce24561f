/** Ports with Kubernetes' rules, for containers. test/lab/kubernetes-frontends.long.test.ts has the other clients. */
import { ConfigFlag, EndpointFlag, ServiceFlag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { balance, type Frontend, serviceAddress, type Target } from './balanced.ts';
import { delivered, leaving, packetFrom, pass, runCases } from './case.ts';
import { TCP } from './published.ts';
import type { Rig } from './rig.ts';
import { onePort, OUTSIDE_PORT } from './translation.ts';

const UDP = 17;

for (const cast of CASTS) {
  const { family, web, db, world } = cast;
  const own = serviceAddress(cast);
  const serve = (
    rig: Rig,
    targets: Target[],
    frontend: Frontend & { address: string; protocol: number },
  ): void => {
    const key = { address: frontend.address, port: 80, protocol: frontend.protocol };
    balance(rig, cast, targets, frontend);
    const entry = rig.maps.service.get(key)!;
    const external = key.address === own ? 0 : ServiceFlag.SERVICE_EXTERNAL;
    rig.maps.service.set(key, { ...entry, flags: entry.flags | ServiceFlag.SERVICE_KUBERNETES | external });
    rig.configure({ flags: rig.maps.config.get(0)!.flags | ConfigFlag.CONFIG_EXTERNAL });
  };
  const [first, second] = [
    { address: db.ip, port: 8080 },
    { address: db.ip, port: 8081, number: 2 },
  ];
  const syn = packetFrom(web, world.ip).tcp({ sourcePort: 40000, destinationPort: 80 });
  const query = packetFrom(web, own).udp({ sourcePort: 40000, destinationPort: 80 });
  const reply = packetFrom(db, web.ip).tcp({ sourcePort: 8080, destinationPort: 40000, flags: 'SA' });
  const toItself = packetFrom(db, own).tcp({ sourcePort: 40000, destinationPort: 80 });
  /** db is the only backend. Its rules allow nothing, and would send port 8080 to a proxy that does not run. */
  const closed = (rig: Rig, flags: number = EndpointFlag.ENDPOINT_POD): void => {
    onePort(rig);
    serve(rig, [first], { address: own, protocol: TCP });
    rig.place(db, { flags });
    rig.place(web, { flags, identity: db.identity });
    rig.policy([]);
    const key = { prefixLength: 128, generation: rig.generation, subject: db.identity, peer: 0 };
    rig.maps.request.set({ ...key, direction: 1, protocol: TCP, port: 8080 }, { far: 1, near: 1, group: 0 });
  };

  runCases(
    [
      {
        name: 'a pod whose rules allow nothing reaches itself through its Service',
        where: leaving(db),
        given: (rig) => closed(rig),
        packet: toItself,
        verdict: 'redirect',
        becomes: delivered(
          toItself
            .ip({ source: own, destination: db.ip })
            .tcp({ sourcePort: OUTSIDE_PORT, destinationPort: 8080 }),
          db,
        ),
      },
      {
        name: 'rules apply to another pod with the identity of the backend',
        where: leaving(web),
        given: (rig) => closed(rig),
        packet: syn.ip({ destination: own }),
        verdict: 'DROP_POLICY',
      },
      {
        name: 'rules apply to a container that is no pod and reaches itself through a service',
        where: leaving(db),
        given: (rig) => closed(rig, 0),
        packet: toItself,
        verdict: 'DROP_POLICY',
      },
      {
        name: 'a container reaches the backend of an external address with its own address',
        where: leaving(web),
        given: (rig) => serve(rig, [first], { address: world.ip, protocol: TCP }),
        packet: syn,
        verdict: 'redirect',
        becomes: delivered(syn.ip({ destination: db.ip }).tcp({ destinationPort: 8080 }), db),
      },
      {
        name: 'the reply comes from the external address',
        where: leaving(db),
        given: (rig) => {
          serve(rig, [first], { address: world.ip, protocol: TCP });
          pass(rig, leaving(web), syn);
        },
        packet: reply,
        verdict: 'redirect',
        becomes: delivered(reply.ip({ source: world.ip }).tcp({ sourcePort: 80 }), web),
      },
      {
        name: 'a datagram leaves a removed backend that has just replied',
        where: leaving(web),
        given: (rig) => {
          serve(rig, [first], { address: own, protocol: UDP });
          pass(rig, leaving(web), query);
          pass(rig, leaving(db), packetFrom(db, web.ip).udp({ sourcePort: 8080, destinationPort: 40000 }));
          serve(rig, [second], { address: own, protocol: UDP, id: 6 });
        },
        packet: query,
        verdict: 'redirect',
        becomes: delivered(
          query.ip({ destination: db.ip }).udp({ sourcePort: 40000, destinationPort: 8081 }),
          db,
        ),
      },
    ],
    family,
  );
}
