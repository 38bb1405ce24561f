import assert from 'node:assert/strict';
import { addressOf, reaches, start } from './containers.ts';
import { create, networkTests } from './network-tests.ts';

const test = networkTests('deny-response');
/** Exit codes of curl. */
const [FAILED, TIMEOUT] = [7, 28];

test('a denied connection times out, but fails with --policy-deny-response icmp', ['app'], async (host) => {
  await create(host, 'app', '--ipv6');
  const db = await start(host, 'db', { network: 'app', labels: ['weir.ingress=web:80'] });
  await start(host, 'web', { network: 'app' });
  const addresses = [db, `[${await addressOf(host, 'db', 'app', 6)}]`];
  const codes = async (seconds: string): Promise<number[]> => {
    const requests = addresses.map((to) =>
      host.attemptDocker('exec', 'web', 'curl', '-m', seconds, `${to}:81`),
    );
    return (await Promise.all(requests)).map(({ code }) => code);
  };
  assert.deepEqual(await codes('0.5'), [TIMEOUT, TIMEOUT]);
  await host.killAgent();
  await host.agent(['--policy-deny-response', 'icmp']);
  assert.deepEqual(await codes('5'), [FAILED, FAILED]);
  assert.equal(await reaches(host, 'web', db), true);
});
