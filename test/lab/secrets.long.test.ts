/** Tests secrets with mistakes, in the audit log, in a cluster, and without the agent. secret-access.test.ts has the others. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { eventually } from '../../base/core/wait.test-support.ts';
import { callApi } from './api.ts';
import { IMAGE, refusal, remove, start } from './containers.ts';
import { WEIR } from './host.ts';
import { httpsLab, SITE, startClient } from './https-lab.ts';
import { until } from './run.ts';
import { BINDING, CLIENT, OF_RULE, SecretsLab, STATE, VALUE } from './secrets-lab.ts';

const https = httpsLab('secrets');
const secrets = new SecretsLab(https, () => https.outside);

secrets.test('docker run fails for an unknown, unbound or conflicting secret', async (host) => {
  await secrets.set('unbound', OF_RULE);
  await secrets.set('twin', VALUE, BINDING);
  assert.match(
    await refusal(host, 'weir.secrets=none'),
    /label weir.secrets: no secret none on this host \(set/,
  );
  assert.match(await refusal(host, 'weir.secrets=unbound'), /secret unbound has no header/);
  assert.match(await refusal(host, 'weir.secrets=api,twin'), /both set Authorization for api.example/);
  assert.match(await refusal(host, 'weir.secret=api'), /weir.secret is unknown \(write weir.secrets/);
});

secrets.test('the status warns about labels without an effect', async (host) => {
  await start(host, 'closed', {
    network: 'shop',
    labels: ['weir.secrets=api', 'weir.egress=other.example:443'],
  });
  await start(host, 'bridged', { network: 'bridge', labels: ['weir.secrets=api'] });
  await eventually(async () =>
    assert.match(
      await secrets.status(),
      /^warning: closed: .*api.example:443, which no rule allows; bridged: .*no effect/,
    ),
  );
});

secrets.test(
  'a container keeps running without a deleted secret, and gets it again when it is set',
  async () => {
    assert.match((await secrets.weir(['secret', 'delete', 'api'])).stdout, /cannot start again: agent/);
    assert.equal((await secrets.send('agent', 'api.example'))['authorization'], undefined);
    await secrets.stopAgent();
    await secrets.startAgent();
    assert.match(await secrets.status(), /^warning: agent: .*no secret api/);
    await secrets.set('api', VALUE, BINDING);
    assert.equal((await secrets.send('agent', 'api.example'))['authorization'], `Bearer ${VALUE}`);
  },
);

secrets.test(
  'the audit log has the changes and the uses, also by rules and by short-lived containers',
  async (host) => {
    await secrets.startRuled();
    assert.match(await host.weir('secret', 'list'), /\nunbound .* \S*name=key/);
    await startClient(host, 'busy', 'weir.secrets=api');
    for (let count = 0; count < 3; count++) await secrets.send('busy', 'api.example');
    const brief = ['--rm', '--name', 'brief', '-l', 'weir.secrets=api', ...CLIENT, IMAGE];
    await host.docker('run', ...brief, 'curl', '-sS', 'https://api.example');
    const read = (): Promise<string> => host.run(['cat', `${STATE}/audit.log`]);
    await until('the use is logged', async () => (await read()).includes('"container":"brief"'));
    await remove(host, 'agent');
    await host.weir('secret', 'delete', 'api');
    await secrets.stopAgent(); // writes the counts
    for (const line of [
      /"secret.set","origin":"api","user":\{"uid":0.*"secret":"api".*"names":\["api.example"\]/,
      /"secret.delete".*"secret":"api","containers":\["busy"\]/,
      /"secret.use".*"secret":"api","container":"busy","requests":\{"api.example":2\}/,
      /"secret.use".*"secret":"unbound","container":"ruled","requests":\{"other.example":1\}/,
    ])
      assert.match(await read(), line);
  },
);

secrets.test('the store and the backup of a cluster have no value and no key', async (host) => {
  const { cert, key } = https.outside.certificate;
  await secrets.set('client', '', ['--cert', cert, '--key', key, '--ca', cert]);
  await secrets.startRuled();
  const { code, stderr } = await secrets.weir(['cluster', 'init']);
  assert.equal(code, 0, stderr);
  await until(
    'the cluster works',
    async () => (await secrets.weir(['cluster', 'backup', '/run/backup'])).code === 0,
  );
  for (const path of ['/v1/kvstore', '/v1/kvstore?local=true'])
    secrets.shown.push(JSON.stringify(await callApi(host, path)));
  assert.equal((await secrets.send('agent', 'api.example'))['authorization'], `Bearer ${VALUE}`);
  await host.run([WEIR, 'bugtool', '/run/report.tar.gz'], {
    env: { DOCKER_HOST: `unix://${host.dockerSocket}` },
  });
  secrets.shown.push(await host.run(['sh', '-ec', 'cat /run/backup; tar -xzOf /run/report.tar.gz']));
  await secrets.expectNoSecretShown(readFileSync(key, 'utf8'));
});

secrets.test(
  'the proxy adds a secret while the agent is stopped, and the next agent logs it',
  async (host) => {
    await secrets.send('agent', 'api.example', '-4');
    await secrets.stopAgent();
    const uses = async (): Promise<number> =>
      Number((await host.attempt(['grep', '-c', 'secret.use', `${STATE}/audit.log`])).stdout);
    const before = await uses();
    const headers = await secrets.send('agent', 'api.example', '--resolve', `api.example:443:${SITE}`);
    assert.equal(headers['authorization'], `Bearer ${VALUE}`);
    await secrets.startAgent();
    await until('the use is logged', async () => (await uses()) > before);
  },
);

secrets.test('without HAProxy, a container with the label does not start', async (host, context) => {
  await secrets.stopAgent();
  const haproxy = await host.run(['sh', '-c', 'realpath "$(command -v haproxy)"']);
  await host.run(['mount', '--bind', '/dev/null', haproxy]);
  context.after(async () => {
    await secrets.stopAgent();
    await host.run(['umount', haproxy]);
  });
  await secrets.startAgent();
  assert.match(await refusal(host, 'weir.secrets=api'), /label weir.secrets: .*apt-get install haproxy/);
});

// the last test, because it removes weir from the host
secrets.test('the agent starts with a damaged file; weir cleanup removes all secrets', async (host) => {
  await remove(host);
  await secrets.stopAgent();
  await host.run(['truncate', '-s', '20', `${STATE}/secrets/api.json`]);
  await secrets.startAgent();
  assert.match(await secrets.status(), /^warning: cannot read .*api.json/);
  assert.match(await refusal(host, 'weir.secrets=api'), /cannot read .*api.json/);
  await secrets.stopAgent();
  await host.weir('cleanup');
  assert.equal((await host.attempt(['find', STATE, '/run/weir', '-type', 'f'])).stdout, '');
});
