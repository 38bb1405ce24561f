/**
 * endpoint-change-main FOLDER SLICE-URL BACKEND CLUSTER-IP PORT: empties an EndpointSlice, gives it the backend again, and
 * prints the ms from the start of that request until the ClusterIP accepts a connection. FOLDER has `ca.crt` and `token`.
 */
import { readFileSync } from 'node:fs';
import { request } from 'node:https';
import { connect } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

const [folder = '', url = '', backend = '', host = '', port = ''] = process.argv.slice(2);
const PROBE_MS = 2;
const REFUSED_MS = 500;

function patch(endpoints: object[]): Promise<void> {
  const authorization = `Bearer ${readFileSync(join(folder, 'token'), 'utf8')}`;
  const headers = { authorization, 'content-type': 'application/merge-patch+json' };
  return new Promise((resolve, reject) => {
    request(url, { method: 'PATCH', headers, ca: readFileSync(join(folder, 'ca.crt')) }, (response) =>
      response.resume().statusCode === 200 ? resolve() : reject(new Error(`status ${response.statusCode}`)),
    )
      .on('error', reject)
      .end(JSON.stringify({ endpoints }));
  });
}

function accepts(): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host, port: Number(port), timeout: REFUSED_MS });
    for (const event of ['connect', 'error', 'timeout'])
      socket.on(event, () => {
        socket.destroy();
        resolve(event === 'connect');
      });
  });
}

await patch([]);
while (await accepts()) await sleep(PROBE_MS);
const start = performance.now();
const accepted = new Promise<number>((resolve) => {
  const probe = async (): Promise<void> => {
    if (!(await accepts())) return;
    clearInterval(timer);
    resolve(performance.now() - start);
  };
  const timer = setInterval(() => void probe(), PROBE_MS);
});
await patch([{ addresses: [backend] }]);
console.log(await accepted);
