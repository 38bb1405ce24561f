/** Tests rules inside TLS and a secret from the labels of a Compose service, with their flows. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { identified } from './api.ts';
import { IMAGE } from './containers.ts';
import { BUNDLE, curl, httpsLab, NETWORK, setSecret } from './https-lab.ts';
import { until } from './run.ts';

const KEY = 'sk-4f9a-never-in-the-container';
const EGRESS = 'api.openai.com:443, api.github.com:443 GET /repos/acme/.*, www.github.com:443';

const https = httpsLab('https');

https.test('a service uses an API key that it never holds, and only GET on another API', async (host) => {
  const { server, authority } = https.outside;
  await setSecret(host, 'openai', KEY, '--for', 'api.openai.com', '--header', 'Authorization: Bearer {}');
  const file = join(host.machine.folder, 'compose.json');
  const volumes = [BUNDLE, `${authority.cert}:/real.crt:ro`];
  const labels = { 'weir.egress': EGRESS, 'weir.secrets': 'openai' };
  const agent = { image: IMAGE, container_name: 'agent', command: 'sleep 1d', labels, volumes };
  const networks = { default: { external: true, name: NETWORK } };
  writeFileSync(file, JSON.stringify({ services: { agent }, networks }));
  await host.compose('-p', 'https', '-f', file, 'up', '-d');
  await identified(host);
  const ask = (...flags: string[]): Promise<string> => curl(host, 'agent', '-4', ...flags);

  assert.equal(await ask('-H', 'Authorization: own', `https://api.openai.com/v1/${KEY}`), '200 weir');
  assert.equal(server.take()?.headers['authorization'], `Bearer ${KEY}`);
  assert.equal(await ask('https://api.github.com/repos/acme/a'), '200 weir');
  assert.equal(server.take()?.headers['authorization'], undefined);
  assert.equal(
    await ask('https://www.github.com/any'),
    '200 real',
    'a name on the same address is not opened',
  );
  assert.equal(server.take()?.headers['authorization'], undefined);

  assert.equal(await ask('-X', 'DELETE', 'https://api.github.com/repos/acme/a'), '403 weir');
  assert.equal(await ask('-H', 'Host: api.github.com', 'https://api.openai.com/'), '421 weir');
  assert.equal(await ask('--cacert', '/real.crt', 'https://api.github.com/repos/acme/a'), 'exit 60');
  assert.deepEqual(server.seen, []);

  const flows = await until('the flows have the client without trust', async () => {
    const text = await host.weir('observe', '--type', 'l7', '--last', '50');
    return /api\.github\.com.*point the program to \/run\/weir\/ca\/bundle\.crt/.test(text) && text;
  });
  assert.match(flows, /FORWARDED.*GET https:\/\/api\.openai\.com\/v1\/\[secret\].*secret openai/);
  assert.match(flows, /DROPPED.*DELETE https:\/\/api\.github\.com\/repos\/acme\/a/);
  assert.ok(!flows.includes(KEY) && !host.agentLog(Infinity).includes(KEY));
});
