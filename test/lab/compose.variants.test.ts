/** Tests Compose stacks: the example with its policy, and a stack with two networks. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { callApi, identified } from './api.ts';
import { DRIVER } from './driver.ts';
import type { LabHost } from './host.ts';
import { CHECKOUT } from './host.ts';
import { scene } from './scene.ts';

const SHOP = join(CHECKOUT, 'examples/compose/compose.yaml');
const TWO_NETWORKS = join(CHECKOUT, 'test/lab/frontend-backend.yaml');

const compose = scene('one host', async (host) => {
  await host.run([join(CHECKOUT, 'scripts/demo-image')]);
});

/** Runs a Compose command on a project. Replaces the network driver in the file by the name of the running driver. */
async function project(host: LabHost, name: string, file: string, ...command: string[]): Promise<void> {
  const copy = join(host.machine.folder, 'compose.yaml');
  writeFileSync(copy, readFileSync(file, 'utf8').replaceAll(/driver: weir\b/g, `driver: ${DRIVER}`));
  await host.compose('-p', name, '-f', copy, ...command);
  await identified(host);
}

/** Runs a Compose command on the project "shop", which the example policy selects. */
function stack(host: LabHost, file: string, ...command: string[]): Promise<void> {
  return project(host, 'shop', file, ...command);
}

/** Returns the output of `command` in a container; undefined if it fails. */
async function inContainer(host: LabHost, name: string, ...command: string[]): Promise<string | undefined> {
  const result = await host.attemptDocker('exec', name, ...command);
  return result.code === 0 ? result.stdout.trim() : undefined;
}

function inService(host: LabHost, service: string, ...command: string[]): Promise<string | undefined> {
  return inContainer(host, `shop_${service}_1`, ...command);
}

async function expectNothingLeft(host: LabHost): Promise<void> {
  assert.deepEqual(await callApi<api.Endpoint[]>(host, '/v1/endpoints'), []);
  assert.deepEqual(await callApi<api.Network[]>(host, '/v1/networks'), []);
}

compose.test('the example stack works with its policy, which denies all other connections', async (host) => {
  await stack(host, SHOP, 'up', '-d');
  const stock = ['curl', '-s', '-m', '5', 'http://localhost/cgi-bin/stock'];
  const direct = ['nc', '-w', '2', 'db', '5432'];
  assert.equal(await inService(host, 'web', ...stock), '42 apples in stock');
  assert.equal(await inService(host, 'web', ...direct), '42 apples in stock');
  const file = join(CHECKOUT, 'examples/compose/policy.json');
  const { rules } = await host.weirJson<api.Import>('policy', 'import', file);
  assert.deepEqual(
    rules.map(({ endpoints, warnings }) => [endpoints, warnings]),
    [
      [1, []],
      [1, []],
      [1, []],
    ],
  );
  assert.equal(await inService(host, 'web', ...stock), '42 apples in stock');
  assert.equal(await inService(host, 'web', ...direct), undefined);
  assert.equal(await inService(host, 'db', 'nc', '-w', '2', 'api', '8080'), undefined);
  assert.equal(await inService(host, 'api', 'nc', '-w', '2', 'web', '80'), undefined);
});

compose.test(
  "import and validate warn if a policy uses the network's name from the Compose file",
  async (host) => {
    const file = join(host.machine.folder, 'mistaken.json');
    const selector = { matchLabels: { 'weir:network': 'shop', 'com.docker.compose.service': 'wep' } };
    writeFileSync(file, JSON.stringify([{ endpointSelector: selector, ingress: [{}] }]));
    const text = await host.weir('policy', 'validate', file);
    assert.match(text, /^Valid: 1 rule\nRULE +ENDPOINTS +IDENTITIES +SELECTS\n4 +0 +0 +weir:network=shop, /);
    assert.match(text, /^Warning: rule 4: selects no endpoint$/m);
    assert.match(text, /^Warning: rule 4: network "shop" does not exist; did you mean "shop_shop"\?$/m);
    assert.match(text, /^Warning: rule 4: no container has label .*service=wep; did you mean "web"\?$/m);
  },
);

compose.test.long('the example policy does not affect the services of another project', async (host) => {
  await project(host, 'other', SHOP, 'up', '-d');
  const direct = ['nc', '-w', '2', 'db', '5432'];
  assert.equal(await inService(host, 'web', ...direct), undefined);
  assert.equal(await inContainer(host, 'other_web_1', ...direct), '42 apples in stock');
  await project(host, 'other', SHOP, 'down', '-t', '1');
});

compose.test.long(
  'replicas of a service share an identity, and a recreated container gets that of its new labels',
  async (host) => {
    await stack(host, SHOP, 'up', '-d', '--scale', 'api=3');
    const endpoints = await callApi<api.Endpoint[]>(host, '/v1/endpoints');
    const replicas = endpoints.filter((endpoint) => endpoint.containerName.includes('_api_'));
    assert.equal(replicas.length, 3);
    assert.equal(new Set(replicas.map((endpoint) => endpoint.identity.id)).size, 1);
    const page = '42 apples in stock';
    for (const { ipv4 } of replicas) {
      const served = await inService(
        host,
        'web',
        'curl',
        '-s',
        '-m',
        '5',
        `http://${ipv4}:8080/cgi-bin/stock`,
      );
      assert.equal(served, page);
    }
    const change = join(host.machine.folder, 'change.yaml');
    writeFileSync(change, 'services: { web: { labels: { tier: edge }, ports: ["8085:80"] } }\n');
    await stack(host, SHOP, '-f', change, 'up', '-d', '-t', '1', '--scale', 'api=3');
    const after = await callApi<api.Endpoint[]>(host, '/v1/endpoints');
    assert.equal(after.length, endpoints.length, 'the changed service was recreated');
    const web = after.find((endpoint) => endpoint.identity.labels.includes('container:tier=edge'));
    assert.match(web?.containerName ?? '', /_web_1$/);
    const ports = ['service', 'list', '--project', 'shop', '--service', 'web'];
    assert.equal(
      await host.weir(
        ...ports,
        '-o',
        'jsonpath={[?(@.backends[0].port==80 && @.frontend.address!="::")].frontend.port}',
      ),
      '8085',
    );
    assert.deepEqual(await host.weirJson('service', 'list', '--project', 'other'), []);
    assert.equal(
      await inService(host, 'web', 'curl', '-s', '-m', '5', 'http://api:8080/cgi-bin/stock'),
      page,
    );
    await stack(host, SHOP, 'down', '-t', '1');
    await host.weir('policy', 'delete', '--all');
    await expectNothingLeft(host);
  },
);

compose.test.long(
  'a frontend and backend stack works in both directions, also after down and up',
  async (host) => {
    for (let round = 0; round < 2; round++) {
      await stack(host, TWO_NETWORKS, 'up', '-d');
      const fetch = (from: string, to: string): Promise<string | undefined> =>
        inService(host, from, 'curl', '-s', '--connect-timeout', '1.5', `http://${to}`);
      assert.deepEqual(
        [
          await fetch('web', 'api'),
          await fetch('api', 'web'),
          await fetch('db', 'api'),
          await fetch('api', 'db'),
        ],
        ['api', 'web', 'api', 'db'],
      );
      const db = (await callApi<api.Endpoint[]>(host, '/v1/endpoints')).find(
        (endpoint) => endpoint.network === 'shop_backend' && endpoint.containerName === 'shop_db_1',
      );
      assert.equal(await fetch('web', db?.ipv4 ?? ''), undefined);
      await stack(host, TWO_NETWORKS, 'down', '-t', '1');
      await expectNothingLeft(host);
    }
  },
);
