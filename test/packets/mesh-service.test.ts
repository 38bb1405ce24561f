/** Open flows of a service that changes between its own backends and those of another cluster. */
import { ServiceFlag } from '../../bpf/index.ts';
import { meshIdentity } from '../../base/identity/index.ts';
import { CASTS } from '../support/cast.ts';
import { balance, serviceAddress } from './balanced.ts';
import { delivered, leaving, packetFrom, pass, runCases } from './case.ts';
import type { Rig } from './rig.ts';

const UDP = 17;

for (const cast of CASTS) {
  const { family, web, db } = cast;
  const own = serviceAddress(cast);
  const query = packetFrom(web, own).udp({ sourcePort: 40000, destinationPort: 80 });
  /** Port 8080 has just replied, and only port 8081 takes new flows. */
  const replace = (rig: Rig): void => {
    balance(rig, cast, [{ address: db.ip, port: 8080 }], { protocol: UDP });
    pass(rig, leaving(web), query);
    pass(rig, leaving(db), packetFrom(db, web.ip).udp({ sourcePort: 8080, destinationPort: 40000 }));
    balance(rig, cast, [{ address: db.ip, port: 8081, number: 2 }], { protocol: UDP, id: 6 });
  };
  const reaching = (destinationPort: number) => ({
    where: leaving(web),
    packet: query,
    verdict: 'redirect' as const,
    becomes: delivered(query.ip({ destination: db.ip }).udp({ sourcePort: 40000, destinationPort }), db),
  });

  runCases(
    [
      {
        name: 'a datagram stays with a draining backend inside one cluster',
        given: replace,
        ...reaching(8080),
      },
      {
        name: 'a datagram leaves its backend when the service changes to another cluster',
        given: (rig) => {
          replace(rig);
          const key = { address: own, port: 80, protocol: UDP };
          const entry = rig.maps.service.get(key)!;
          rig.maps.service.set(key, { ...entry, flags: entry.flags | ServiceFlag.SERVICE_MESH });
        },
        ...reaching(8081),
      },
      {
        name: 'a datagram leaves a backend with the identity of another cluster when the service returns',
        given: (rig) => {
          replace(rig);
          rig.maps.ipcache.set(
            { prefixLength: 128, address: db.ip },
            {
              identity: meshIdentity(1, 256),
              flags: 0,
              network: 0,
              tunnel: '::',
              range: 0,
              announced: 0,
              groups: [],
            },
          );
        },
        ...reaching(8081),
      },
    ],
    family,
  );
}
