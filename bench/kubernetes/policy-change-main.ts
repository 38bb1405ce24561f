/**
 * Runs in a pod, for policy-change.ts. `echo FIRST ROUNDS` answers on a UDP port for each round. `change FIRST ROUNDS TARGET
 * KUBECONFIG` lets a policy allow one port after the other, and prints when each answered.
 */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { request } from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';

const POLICY = '/apis/networking.k8s.io/v1/namespaces/default/networkpolicies/policy0';
const PAUSE_MS = 500;

interface Kubeconfig {
  clusters: [{ cluster: { server: string; 'certificate-authority-data': string } }];
  users: [{ user: { token: string } }];
}

const [role, first, rounds, target = '', kubeconfig = ''] = process.argv.slice(2);
const ports = Array.from({ length: Number(rounds) }, (_, round) => Number(first) + round);

function allow(port: number): Promise<void> {
  const {
    clusters: [{ cluster }],
    users: [{ user }],
  } = JSON.parse(readFileSync(kubeconfig, 'utf8')) as Kubeconfig;
  const headers = { authorization: `Bearer ${user.token}`, 'content-type': 'application/merge-patch+json' };
  const ca = Buffer.from(cluster['certificate-authority-data'], 'base64');
  return new Promise((resolve, reject) => {
    request(cluster.server + POLICY, { method: 'PATCH', headers, ca }, (response) => {
      if (response.resume().statusCode === 200) resolve();
      else reject(new Error(`the API server answers ${response.statusCode}`));
    })
      .on('error', reject)
      .end(JSON.stringify({ spec: { ingress: [{ ports: [{ protocol: 'UDP', port }] }] } }));
  });
}

/** Returns the milliseconds from the request to the API server until the first answer of the pod. */
async function measure(port: number): Promise<number> {
  const socket = createSocket('udp4');
  const answered = once(socket, 'message', { signal: AbortSignal.timeout(60_000) }).then(() =>
    performance.now(),
  );
  const timer = setInterval(() => socket.send('?', port, target), 2);
  await sleep(PAUSE_MS);
  const start = performance.now();
  const [end] = await Promise.all([answered, allow(port)]);
  clearInterval(timer);
  socket.close();
  if (end < start) throw new Error(`port ${port} was open before the change`);
  return end - start;
}

for (const port of ports) {
  if (role === 'change') console.log(await measure(port));
  else {
    const socket = createSocket('udp4', (message, from) => socket.send(message, from.port, from.address));
    socket.bind(port);
  }
}
