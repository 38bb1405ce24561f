/** Answers to the denied packets of a container with `weir.deny-response=icmp`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EndpointFlag, IpcacheFlag } from '../../bpf/index.ts';
import { RESERVED } from '../../base/identity/index.ts';
import type { Packet } from '../support/packet.ts';
import { leaving, packetFrom } from './case.ts';
import { selecting } from './policy-entries.ts';
import { sharedRig } from './rig.ts';
import { CASTS_ON_WAYS, titleOn } from './way.ts';

const DROPPED = 2;
const RST = 4;

const rig = sharedRig();

for (const [{ family, web, db, world }, way] of CASTS_ON_WAYS) {
  const [protocolAt, l4] = family === 'IPv4' ? [23, 34] : [20, 54];
  const prohibited = family === 'IPv4' ? 'icmp 3 13' : 'icmp 1 1';
  const answerTo = (packet: Packet): string => {
    const where = leaving(web);
    const { action, bytes } = rig.send(where.program, where.device, packet.bytes(), where);
    if (action === DROPPED) return 'none';
    if (bytes[protocolAt] !== 6) return `icmp ${bytes[l4]} ${bytes[l4 + 1]}`;
    return (bytes.readUInt8(l4 + 13) & RST) === 0 ? 'passed' : 'reset';
  };
  const start = (identity: number, direction: 'ingress' | 'egress', flags: number): void => {
    rig.reset(way);
    rig.policy(selecting(identity, direction, []), rig.generation + 1);
    rig.place(web, { flags });
  };

  test(titleOn(way, `${family}: denied egress gets a reset or an ICMP error, but only with the flag`), () => {
    const outward = packetFrom(web, world.ip);
    start(web.identity, 'egress', EndpointFlag.ENDPOINT_REJECTS);
    assert.deepEqual([outward.tcp(), outward.udp()].map(answerTo), ['reset', prohibited]);
    start(web.identity, 'egress', 0);
    assert.deepEqual([outward.tcp(), outward.udp()].map(answerTo), ['none', 'none']);
  });

  test(titleOn(way, `${family}: an open connection gets a reset when its egress is denied`), () => {
    const syn = packetFrom(web, db.ip).tcp();
    rig.reset(way);
    rig.place(web, { flags: EndpointFlag.ENDPOINT_REJECTS });
    assert.equal(answerTo(syn), 'passed');
    rig.policy(selecting(web.identity, 'egress', []), rig.generation + 1);
    assert.equal(answerTo(syn.tcp({ flags: 'A' }).payload('data')), 'reset');
  });

  test(
    titleOn(
      way,
      `${family}: an open connection to an unroutable address gets a reset only if its cluster was disconnected`,
    ),
    () => {
      const segment = packetFrom(web, world.ip).tcp({ flags: 'A' }).payload('data');
      const answers = [0, IpcacheFlag.IPCACHE_DISCONNECTED].map((flag) => {
        rig.reset(way);
        rig.prefix(world.ip, RESERVED.world, IpcacheFlag.IPCACHE_UNROUTABLE | flag);
        return answerTo(segment);
      });
      assert.deepEqual(answers, [family === 'IPv4' ? 'icmp 3 1' : 'icmp 1 3', 'reset']);
    },
  );

  test(titleOn(way, `${family}: the flag of a client does not reveal the ingress rules of a server`), () => {
    start(db.identity, 'ingress', EndpointFlag.ENDPOINT_REJECTS);
    assert.equal(answerTo(packetFrom(web, db.ip).tcp()), 'none');
  });
}
