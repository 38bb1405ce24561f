import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Answers, refuse, withProgram } from '../../base/command/fake-agent.test-support.ts';
import { status } from '../../base/command/sample.test-support.ts';
import { type api, readBuild } from '../../base/core/index.ts';
import { run } from '../program.ts';

const { fakeAgent, prints, printsJson } = withProgram(run);

const daemon: api.Version = {
  version: '0.10.0',
  commit: '0123456789ab',
  api: 'v1',
  node: '20.20.2',
  kernel: '6.6.1',
};

const ANSWERS: Answers = {
  'GET /v1/status': status,
  'GET /v1/version': daemon,
  'GET /v1/config': [{ name: 'policy-mode', value: 'always', source: 'file' }] satisfies api.Setting[],
};

prints(ANSWERS, [
  {
    line: 'status',
    out: `
kvstore:   Ok        embedded, 12 keys
uplink:    Warning   none: world is denied

Overall:   Warning`,
  },
  {
    line: 'status -v',
    out: `
kvstore:   Ok        embedded, 12 keys
                     file: /var/lib/weir/store.json
uplink:    Warning   none: world is denied

Overall:   Warning`,
  },
  { line: 'status --brief', out: '\nwarning; uplink: none: world is denied' },
  {
    line: 'config',
    out: `
NAME          VALUE    SOURCE
policy-mode   always   file`,
  },
  {
    line: 'version',
    out: `
Client:   ${readBuild().version} (node ${process.versions.node}, commit ${readBuild().commit})
Daemon:   0.10.0 (API v1, node 20.20.2, kernel 6.6.1, commit 0123456789ab)`,
  },
]);

printsJson(ANSWERS, [
  { line: 'status', want: status },
  {
    line: 'version',
    want: {
      client: { ...readBuild(), node: process.versions.node, bundled: {} },
      daemon,
    },
  },
]);

test('status exits with 1 if the agent reports a failure', async () => {
  await using agent = await fakeAgent({ 'GET /v1/status': { ...status, state: 'failure' } });
  assert.equal((await agent.weir('status --brief')).code, 1);
  assert.equal((await agent.weir('status -o json')).code, 1);
});

test('status fails with the advice if an upgrade has left an agent running that is too old', async () => {
  await using agent = await fakeAgent({ ...ANSWERS, 'GET /v1/version': { ...daemon, version: '0.4.0' } });
  const { code, out } = await agent.weir('status --brief');
  assert.equal(code, 1);
  assert.match(out, /^failure; upgrade: the agent still runs weir 0\.4\.0: reboot, or install 0\.5\.0 and/);
});

test("prints the agent's error message on one line and exits with 1", async () => {
  const body = {
    code: 'ENDPOINT_NOT_FOUND',
    message: 'no endpoint "9\u001b[31m"',
    hint: 'name it by number',
  };
  await using agent = await fakeAgent({ 'GET /v1/endpoints?id=9': refuse(404, body) });
  assert.deepEqual(await agent.weir('endpoint get 9'), {
    code: 1,
    out: '',
    err: 'weir: no endpoint "9 [31m" (name it by number) [weir help ENDPOINT_NOT_FOUND]\n',
  });
});

test('control characters in labels are printed as spaces', async () => {
  const identity = { id: 300, labels: ['container:a=\u001b]0;owned\u0007\n'], endpoints: 1 };
  await using agent = await fakeAgent({ 'GET /v1/identities': [identity] });
  assert.equal((await agent.weir('identity list')).out.split('\n')[1], '300   container:a= ]0;owned    1');
});

test('reports a server that is not a weir agent', async () => {
  const page = (response: { end(text: string): void }): void => response.end('<html>');
  await using agent = await fakeAgent({ 'GET /v1/status': page });
  const { code, err } = await agent.weir('status');
  assert.equal(code, 1);
  assert.match(err, /^weir: the response from \S+ is not from a weir agent\n$/);
});
