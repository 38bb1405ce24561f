/** Forwarded packets without a tag, as a flowtable of the host sends them, when they take the slow path. */
import { CtFlag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import {
  caseOf,
  entering,
  forwarded,
  inOrder,
  leaving,
  packetFrom,
  packetTo,
  runCases,
  translated,
} from './case.ts';
import type { Step, Where } from './case.ts';
import { entryHas, expire, flagsAre } from './connection.ts';
import { allowingAll } from './policy-entries.ts';
import { publicationOf } from './published.ts';
import type { Rig } from './rig.ts';

const newEpoch = (rig: Rig): void => void rig.maps.endpoint.delete('::');
const after = (...steps: Step[]) => ({ given: inOrder(...steps, newEpoch) });

for (const cast of CASTS) {
  const { family, web, world } = cast;
  const { callInside, reply } = publicationOf(cast);
  const untagged: Where = { ...entering(web), from: 'uplink' };
  const segment = callInside.tcp({ flags: 'A' });
  const datagram = callInside.udp({ sourcePort: 5000, destinationPort: 80 });
  const connected = inOrder([translated(web), callInside], [leaving(web), reply], [translated(web), segment]);
  const answer = packetTo(web, world.ip).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' });
  const allowAll = (rig: Rig): void => rig.policy(allowingAll());

  runCases(
    [
      caseOf(
        'a segment without a tag continues an expired connection to a published port',
        [untagged, segment],
        'stack',
        {
          ...after(connected, expire),
          check: entryHas({ answered: 1 }),
        },
      ),
      caseOf(
        'a datagram without a tag does not continue an expired flow to a published port',
        [untagged, datagram],
        'DROP_NOT_FORWARDED',
        after([translated(web), datagram], expire),
      ),
      caseOf(
        'a datagram without a tag continues a flow to a published port',
        [untagged, datagram],
        'stack',
        after([translated(web), datagram]),
      ),
      caseOf(
        'a reply without a tag does not make a connection one to a published port',
        [untagged, answer.tcp({ flags: 'A' })],
        'stack',
        {
          ...after([leaving(web), packetFrom(web, world.ip).tcp()], [forwarded(web), answer]),
          check: (rig) => flagsAre(rig, CtFlag.CT_REPLIED),
        },
      ),
      caseOf(
        "a segment without a tag continues a connection to the container's own address",
        [untagged, segment],
        'stack',
        after(allowAll, [forwarded(web), callInside], [leaving(web), reply]),
      ),
    ],
    family,
    'stack',
  );
}
