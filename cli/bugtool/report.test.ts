import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { withProgram } from '../../base/command/fake-agent.test-support.ts';
import { run } from '../program.ts';
import { Redactor } from './redactor.ts';

const { fakeAgent, runWeir } = withProgram(run);

/** Returns a host in a folder. Its only programs are these shell scripts. */
function hostWith(programs: Record<string, string>) {
  const folder = temporaryFolder();
  const [PATH, archive] = [join(folder, 'bin'), join(folder, 'report.tar.gz')];
  mkdirSync(PATH);
  for (const [name, script] of Object.entries(programs))
    writeFileSync(join(PATH, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  const bugtool = (socket: string, ...flags: string[]) =>
    runWeir(['bugtool', archive, '--state-dir', folder, ...flags], {
      env: { PATH, WEIR_SOCK: socket, WEIR_CONFIG: join(folder, 'weir.yaml') },
    });
  const unpack = (files = '*'): string =>
    execFileSync('tar', ['-xzOf', archive, '--wildcards', `*/${files}`], { encoding: 'utf8' });
  return { folder, archive, bugtool, unpack };
}

const LABELS = [
  'container:role=db',
  'container:db.password=PLANTED one two',
  'container:DB_PASS=PLANTEDa',
  'container:API_KEY=PLANTEDb',
  'container:url=postgres://app:PLANTED@c@db/shop',
  'container:build=PLANTED4f9a8b7c6d5e4f3a2b1c',
  'container:users=admin:$apr1$PLANTED$d',
  'container:flags=--verbose --token=PLANTEDe',
];
const RULE = {
  endpointSelector: {
    matchLabels: { 'any:secret': 'PLANTEDf' },
    matchExpressions: [{ key: 'token', operator: 'In', values: ['PLANTEDg'] }],
  },
  http: [
    { headers: ['X-Team: PLANTEDh', 'X-Other PLANTEDi'] },
    {
      headerMatches: [
        { name: 'X-Id', value: 'PLANTEDj' },
        { name: 'X-No', regex: 'PLANTEDk' },
      ],
    },
  ],
};
const FLOW = {
  source: { labels: LABELS },
  request: { kind: 'http', path: '/orders?id=PLANTEDl', headers: ['accept: PLANTEDm'] },
  summary: 'web -> db GET /orders?id=PLANTEDl',
};
const JOURNAL = [
  'started with weir1-PLANTEDnAAAAAAAAAAAA',
  'a rule wants PLANTEDh, and a container has PLANTED one two',
  '{"msg":"x","password":"PLANTED o"}',
  '-----BEGIN EC PRIVATE KEY-----\nPLANTEDp\n-----END EC PRIVATE KEY-----',
  'the last line',
];

test('the archive has the state of agent and host, and none of their secrets', async () => {
  const host = hostWith({
    journalctl: `echo '${JOURNAL.join('\n')}'`,
    docker:
      'echo " HTTP Proxy: http://PLANTEDq:PLANTEDr@proxy:3128"; echo " HTTPS Proxy: me:PLANTEDs@proxy:3128"',
    ip: 'echo "ip $*"',
  });
  const audit = { event: 'service.create', after: { selector: ['pwd=PLANTEDt'] } };
  writeFileSync(join(host.folder, 'audit.log'), `{"labels":["x=PLANTED\n${JSON.stringify(audit)}\n`);
  writeFileSync(join(host.folder, 'weir.yaml'), 'etcd: https://root:PLANTEDu@etcd.test:2379\n');
  await using agent = await fakeAgent({
    'GET /v1/config': [{ name: 'etcd', value: 'https://root:PLANTEDu@etcd.test:2379' }],
    'GET /v1/endpoints': [{ containerName: 'db', identity: { labels: LABELS } }],
    'GET /v1/policy': { revision: 7, rules: [RULE] },
    'POST /v1/flows': (response: ServerResponse) => response.end(`${JSON.stringify(FLOW)}\n`),
  });
  const { code, out } = await host.bugtool(agent.socket);
  assert.equal(code, 0);
  assert.ok(out.startsWith(`Wrote ${host.archive}\nContents:\n`), out);
  assert.equal(statSync(host.archive).mode & 0o777, 0o600);
  const all = host.unpack();
  assert.deepEqual(all.match(/.*PLANTED.*/g), null);
  const kept = ['container:role=db', 'X-Team', '/orders?', 'the last line', 'proxy:3128', 'etcd.test:2379'];
  for (const text of [...kept, 'service.create', 'ip -6 rule']) assert.ok(all.includes(text), text);
  assert.equal(JSON.parse(host.unpack('agent/policy.json')).revision, 7);
  assert.ok(!agent.requests.some(({ line }) => /kvstore|backup|tokens/.test(line)));
});

test('without the agent, and with missing and hanging programs, it says what is missing', async () => {
  const host = hostWith({ nft: 'exec /bin/sleep 600' });
  const socket = join(host.folder, 'none.sock');
  const { code, out } = await host.bugtool(socket, '--timeout', '1');
  assert.equal(code, 0);
  assert.match(out, /weir agent is not running at \S+: agent\/version.json, agent\/status.json/);
  assert.match(out, /docker is not installed, or not in PATH: docker\/version.txt/);
  assert.match(out, /no answer within 1 s: .*host\/nftables.txt/);
  assert.ok(out.includes(host.unpack('contents.txt')));
});

test('an existing file is kept, and a wrong time limit is refused', async () => {
  const host = hostWith({});
  const socket = join(host.folder, 'none.sock');
  writeFileSync(host.archive, 'mine');
  assert.match((await host.bugtool(socket)).err, /^weir: cannot create \S+: it exists already .*\n$/);
  assert.equal(readFileSync(host.archive, 'utf8'), 'mine');
  assert.equal((await host.bugtool(socket, '--timeout', 'soon')).code, 2);
});

test('the URL of a webhook is hidden if it was written to the settings instead of its file', () => {
  for (const start of ['notify-file: ', 'notify-file: "ntfy ', 'notify:\n  - '])
    assert.doesNotMatch(new Redactor().text(`${start}https://ntfy.example/hush`), /hush/);
});
