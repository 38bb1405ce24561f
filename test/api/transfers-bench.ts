/** Measures downloads and uploads of curl to a distant server, with a name that is opened and one that is not. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { truncateSync, writeFileSync } from 'node:fs';
import { createSecureServer } from 'node:http2';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { promisify } from 'node:util';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { portOf, ProxyRig, SERVER } from './requests-rig.ts';
import { resolved, siteSlot, world } from './requests-sites-rig.ts';

enterOwnNamespace();
const [OPENED, PASSED] = [513, 514];
const NAME = 'files.test';
const ROUND_TRIP_MS = 30;
/** Stands for the window of TCP, and is the server's window for HTTP/2. */
const WINDOW = 4 * 2 ** 20;
const CHUNK = Buffer.alloc(2 ** 16);
const CHUNKS = 2048;
const ROUNDS = 3;

/** Not every kernel has netem. */
function delay(from: Socket, to: Socket): void {
  let unconfirmed = 0;
  const confirm = (length: number): void => {
    unconfirmed -= length;
    if (unconfirmed < WINDOW) from.resume();
  };
  from.on('data', (data: Buffer) => {
    unconfirmed += data.length;
    if (unconfirmed >= WINDOW) from.pause();
    const arrive = (): boolean => to.write(data, () => setTimeout(confirm, ROUND_TRIP_MS / 2, data.length));
    setTimeout(arrive, ROUND_TRIP_MS / 2);
  });
  from.on('error', () => undefined).on('close', () => setTimeout(() => to.destroy(), ROUND_TRIP_MS));
}

const rig = await ProxyRig.start([OPENED, PASSED]);
const pem = await world.sign(NAME);
const options = { cert: pem, key: pem, allowHTTP1: true, settings: { initialWindowSize: WINDOW } };
const server = createSecureServer({ ...options, maxSessionMemory: 100 }, (request, response) => {
  request.resume().on('end', () => {
    if (request.method === 'PUT') response.end();
    else Readable.from(Array<Buffer>(CHUNKS).fill(CHUNK)).pipe(response);
  });
}).on('session', (session) => session.setLocalWindowSize(WINDOW));
await once(server.listen(0, '127.0.0.1'), 'listening');
for (const slot of [OPENED, PASSED]) {
  const relay = createServer({ noDelay: true }, (near) => {
    const far = connect({ host: '127.0.0.1', port: (server.address() as AddressInfo).port, noDelay: true });
    delay(near, far);
    delay(far, near);
  });
  await rig.serve(slot, relay);
}
await rig.reopen({ roots: () => world.root });
await rig.engine.apply([
  siteSlot(OPENED, { names: [await resolved(NAME)] }),
  { number: PASSED, kind: 'tls', egress: { filter: { kind: 'tls', layers: [] }, isAudited: false } },
]);
const file = join(rig.folder, 'upload');
writeFileSync(file, '');
truncateSync(file, CHUNKS * CHUNK.length);

/** Returns the median in MB/s. A slow transfer is cut off. */
async function rateOf(slot: number, version: string, method: string): Promise<string> {
  const way = method === 'PUT' ? 'upload' : 'download';
  const place = `${NAME}:${portOf(slot)}`;
  const flags = [
    '-fsk',
    '-m4',
    '--noproxy',
    '*',
    `--http${version}`,
    `-X${method}`,
    '-o',
    '/dev/null',
    '-w',
    `%{speed_${way}}`,
  ];
  const target = [
    '--resolve',
    `${place}:${SERVER}`,
    ...(way === 'upload' ? ['-T', file] : []),
    `https://${place}/file`,
  ];
  const rates = [];
  for (let round = 0; round < ROUNDS; round++) {
    const { stdout } = await promisify(execFile)('curl', [...flags, ...target]).catch(
      (error: { code: number; stdout: string }) => (error.code === 28 ? error : Promise.reject(error)),
    );
    rates.push(Number(stdout) / 1e6);
  }
  return rates.toSorted((a, b) => a - b)[ROUNDS >> 1]!.toFixed(1);
}

try {
  for (const method of ['GET', 'POST', 'PUT'])
    for (const version of ['1.1', '2']) {
      const [passed, opened] = [await rateOf(PASSED, version, method), await rateOf(OPENED, version, method)];
      console.log(
        `${method === 'PUT' ? 'upload' : 'download'}, ${method} with curl --http${version}: ${opened} MB/s opened, ${passed} MB/s not opened`,
      );
    }
} finally {
  await rig[Symbol.asyncDispose]();
  server.close();
}
