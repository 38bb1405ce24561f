/** The proxy's connections while some programs still use the maps from before a migration. */
import { ConfigFlag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { caseOf, delivered, inOrder, leaving, packetFrom, runCases, type Where } from './case.ts';
import { sentByProxy } from './proxy-frame.ts';
import { allowingAll } from './policy-entries.ts';
import type { Rig } from './rig.ts';

const fromProxy: Where = { program: 'from_l7', device: 'bridge' };

function start(rig: Rig): void {
  rig.policy(allowingAll(), rig.generation + 1);
  rig.configure({ proxy: rig.ifindex(fromProxy.device) });
}

function migrate(rig: Rig): void {
  rig.configure({ flags: rig.maps.config.get(0)!.flags | ConfigFlag.CONFIG_MIGRATING });
}

for (const { family, web, db } of CASTS) {
  const syn = packetFrom(web, db.ip).tcp();
  const synAck = packetFrom(db, web.ip).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' });
  const data = syn.tcp({ flags: 'A' }).payload('data');
  const migrating = { given: inOrder(start, migrate) };
  const cases = [
    caseOf(
      'the proxy opens no connection during a map migration',
      [fromProxy, sentByProxy(syn)],
      'DROP_NO_REQUEST_PROXY',
      migrating,
    ),
    caseOf(
      'a container opens a connection during a map migration',
      [leaving(web), syn],
      delivered(syn, db),
      migrating,
    ),
    caseOf(
      'an open connection of the proxy continues during a map migration',
      [fromProxy, sentByProxy(data)],
      delivered(data, db),
      { given: inOrder(start, [fromProxy, sentByProxy(syn)], [leaving(db), synAck], migrate) },
    ),
  ];
  runCases(cases, family);
}
