/** Open connections when their client gets, loses or changes a check of server names. */
import { Passthrough, type SlotKey } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { type Case, caseOf, entering, inOrder, leaving, packetFrom, runCases, type Step } from './case.ts';
import { type Entry, PEER_WORLD } from './policy-entries.ts';
import { after, EGRESS, nextPolicy, proxied, rules } from './proxy-rules.ts';
import type { Rig } from './rig.ts';

for (const { family, web, db, world } of CASTS) {
  const syn = packetFrom(web, db.ip).tcp();
  const data = syn.tcp({ flags: 'A' }).payload('data');
  const out = syn.ip({ destination: world.ip });
  const ofWorld = packetFrom(db, web.ip)
    .tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' })
    .ip({ source: world.ip });
  const ofWeb = (set: number): Step => rules(web.identity, EGRESS, set);
  const gets = (name: string, packet: Packet, sets: Partial<SlotKey>, ...steps: Step[]): Case =>
    caseOf(name, [leaving(web), packet], proxied(packet, sets), after(...steps));
  const release = (rig: Rig): void => rig.maps.released.set(1, 0);
  const passing =
    (set: number, kind: number = Passthrough.PASSTHROUGH_NAMES): Step =>
    (rig) =>
      rig.maps.passthrough.set(set, kind);
  const toWorld = out.tcp({ flags: 'A' }).payload('data');
  const handshake = inOrder([leaving(web), out], [entering(web), ofWorld], [leaving(web), toWorld]);
  const checked = inOrder(nextPolicy, ofWeb(2), passing(2));
  const denying = inOrder(nextPolicy, ofWeb(2), passing(2, Passthrough.PASSTHROUGH_DENIALS));
  const allowedBy =
    (entry: Partial<Entry>): Step =>
    (rig) =>
      rig.policy(
        [{ subject: web.identity, peer: PEER_WORLD, direction: 'egress', ...entry }],
        rig.generation + 1,
      );
  const free = allowedBy({ rule: 0 });
  const viaStack = (each: Case): Case => ({ ...each, way: 'stack' });
  const stays = (name: string, ...steps: Step[]): Case =>
    viaStack(caseOf(name, [leaving(web), toWorld], 'stack', after(...steps)));
  const isChecked = (name: string, packet: Packet, ...steps: Step[]): Case =>
    viaStack(gets(name, packet, { egress: 2 }, ...steps));
  const inProxy = inOrder(ofWeb(1), [leaving(web), syn]);
  const escaping = (rig: Rig): void => rig.maps.released.set(1, 1);
  const checksOfNames = [
    stays(
      'an unrestricted connection stays outside the proxy under a new check of names',
      free,
      handshake,
      checked,
    ),
    stays(
      'a connection stays outside the proxy through further changes of a check of names',
      free,
      handshake,
      checked,
      [leaving(web), toWorld],
      checked,
    ),
    isChecked(
      'a SYN on a connection that has stayed outside the proxy gets the check of names',
      out,
      free,
      handshake,
      checked,
      [leaving(web), toWorld],
    ),
    isChecked(
      'a connection that was not answered gets a new check of names',
      toWorld,
      free,
      [leaving(web), out],
      checked,
    ),
    isChecked(
      'a connection that a rule has allowed gets a new check of names',
      toWorld,
      allowedBy({ rule: 3 }),
      handshake,
      checked,
    ),
    isChecked('an unrestricted connection gets a new denial of names', toWorld, free, handshake, denying),
    isChecked(
      'an unrestricted connection gets new rules on requests',
      toWorld,
      free,
      handshake,
      nextPolicy,
      ofWeb(2),
    ),
    gets(
      'a connection of released rules keeps them under a check of names',
      data,
      { egress: 1 },
      inProxy,
      checked,
      release,
    ),
    gets(
      'a connection keeps its check of names in place of another',
      data,
      { egress: 1 },
      inProxy,
      checked,
      passing(1),
    ),
    gets(
      'a connection leaves its rules on requests for a check of names',
      data,
      { egress: 2 },
      inProxy,
      checked,
    ),
    gets(
      'a connection of released rules gets a denial that may be for its name',
      data,
      { egress: 2 },
      inProxy,
      denying,
      release,
    ),
    gets(
      'a connection of released rules escapes the denials of other names',
      data,
      { egress: 1 },
      inProxy,
      denying,
      escaping,
    ),
    gets(
      'a connection that escapes denials follows new rules on requests',
      data,
      { egress: 2 },
      inProxy,
      nextPolicy,
      ofWeb(2),
      escaping,
    ),
  ];
  runCases(checksOfNames, family);
}
