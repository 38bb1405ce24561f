/**
 * A connection that policy has revoked stays revoked, whatever its client sends. Uses real sockets and a spoofed
 * reset.
 */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'node:test';
import { fileURLToPath } from 'node:url';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import { parsePolicy } from '../../policy/index.ts';
import { isLong } from '../support/long.ts';
import { Packet } from '../support/packet.ts';
import * as rig from './datapath-rig.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { loadedBpffs } from './loaded-bpffs.ts';
import { Sandbox } from './sandbox.ts';

await enterEmptyNamespace();

const [CLIENT, SERVER] = [1, 2];
const PORTS = { sourcePort: 40000, destinationPort: 80 };
const RETRANSMISSIONS = isLong ? 4 : 2;
const SERVER_ACCEPTS_NOBODY = parsePolicy(
  JSON.stringify([{ endpointSelector: { matchLabels: { id: String(255 + SERVER) } }, ingress: [{}] }]),
  'policy.json',
);

/** Sends raw frames. Written in C, because Node has no raw sockets. */
function compileProbe(folder: string): string {
  const source = fileURLToPath(new URL('../../../test/lab/probe.c', import.meta.url));
  const probe = join(folder, 'probe');
  execFileSync('gcc', ['-O2', '-o', probe, source]);
  return probe;
}

/** Collects the output of a process. */
function listen({ stdout }: ChildProcess): () => string {
  let heard = '';
  stdout?.on('data', (bytes: Buffer) => (heard += bytes.toString()));
  return () => heard;
}

/** Returns RetransSegs, the twelfth number of TCP's statistics. */
function retransmissions({ namespace }: Sandbox): number {
  const statistics = readFileSync(join(namespace, '../../net/snmp'), 'utf8');
  return Number(/^Tcp:(?: -?\d+){11} (\d+)/m.exec(statistics)?.[1]);
}

/** Makes all connections expire. */
function expireAll({ object }: Datapath): void {
  const { ct } = object.maps;
  for (const [key, entry] of [...ct.entries()]) ct.set(key, { ...entry, expires: 1, stamp: 0 });
}

test('the server cannot reopen a revoked connection after its client has spoofed a reset', async (t) => {
  using bpffs = loadedBpffs();
  const folder = temporaryFolder();
  const probe = compileProbe(folder);
  const datapath = await rig.startDatapath(bpffs.path);
  // The periodic sweep would delete the entry that this test lets expire. Without an entry, the server's segments count
  // as a connection from the server to the client, which this policy allows.
  t.mock.method(datapath.conntrack, 'sweep', async () => {});
  try {
    await revoke(datapath, probe);
  } finally {
    await datapath.close();
  }
});

async function revoke(datapath: Datapath, probe: string): Promise<void> {
  const open = async (index: number): Promise<Sandbox> => {
    const made = await datapath.createEndpoint(rig.specOf(index));
    await datapath.activateEndpoint(`endpoint-${index}`, rig.ownerOf(index));
    return Sandbox.of(made, rig.specOf(index));
  };
  await using client = await open(CLIENT);
  await using server = await open(SERVER);
  const [from, to] = [rig.specOf(CLIENT), rig.specOf(SERVER)];

  const pipes = ['pipe', 'pipe', 'inherit'] as const;
  const serving = server.start(['busybox', 'nc', '-l', '-p', '80'], [...pipes]);
  await rig.until('server', () => server.run(['ss', '-Hltn', 'sport = 80']).stdout !== '');
  const asking = client.start(['busybox', 'nc', '-p', '40000', to.ipv4 ?? '', '80'], [...pipes]);
  const [atServer, atClient] = [listen(serving), listen(asking)];
  asking.stdin?.write('before\n');
  serving.stdin?.write('hello\n');
  await rig.until('both directions', () => atServer() === 'before\n' && atClient() === 'hello\n');

  const gateway = datapath.endpoints.get(from.key)?.gatewayMac ?? '';
  const reset = new Packet()
    .ethernet({ source: from.mac, destination: gateway })
    .ip({ source: from.ipv4 ?? '', destination: to.ipv4 ?? '' })
    .tcp({ ...PORTS, flags: 'R', sequence: 0 });
  const sequenceAt = '38';
  const sent = client.run([probe, 'raw', 'eth0', '1', sequenceAt, reset.bytes().toString('hex')]);
  assert.equal(sent.status, 0, sent.stderr);
  datapath.enforcement.apply(SERVER_ACCEPTS_NOBODY);
  expireAll(datapath);

  const before = [client, server].map(retransmissions);
  serving.stdin?.write('from the server\n');
  asking.stdin?.write('after\n');
  await rig.until('both ends have retransmitted', () => {
    expireAll(datapath);
    return [client, server].every((end, at) => retransmissions(end) >= before[at]! + RETRANSMISSIONS);
  });
  assert.deepEqual([atServer(), atClient()], ['before\n', 'hello\n']);

  datapath.enforcement.apply(parsePolicy('[]', 'policy.json'));
  await rig.until('allowed again, it continues', () => atServer() === 'before\nafter\n');
}
