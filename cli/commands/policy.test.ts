import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Answers, withProgram } from '../../base/command/fake-agent.test-support.ts';
import { policy, preview, reports } from '../../base/command/sample.test-support.ts';
import { run } from '../program.ts';

const { fakeAgent, prints, printsJson } = withProgram(run);

const ANSWERS: Answers = {
  'GET /v1/policy': policy,
  'GET /v1/policy?labels=a&labels=b': { revision: 3, rules: [] },
  'DELETE /v1/policy?labels=a': { revision: 4, count: 1 },
  'DELETE /v1/policy?all=true': { revision: 5, count: 3 },
  'POST /v1/policy/preview': preview,
  'PUT /v1/policy': { revision: 6, count: 2, rules: reports },
  'POST /v1/policy/validate': { valid: true, count: 1, rules: reports.slice(1) },
  'GET /v1/policy/suggestions/coverage': [{ node: 'a', seconds: 3600, reason: 'started' }],
  'GET /v1/policy/suggestions?seconds=3600': [
    {
      name: 'api',
      isService: true,
      ingress: ['web:8080'],
      egress: ['api.example.com:443', 'db:5432'],
      rule: {},
    },
    { name: 'bot', isService: false, ingress: [], egress: ['api:80'], rule: { description: 'bot' } },
  ],
  'GET /v1/policy/suggestions?seconds=600&network=lab': [],
  'GET /v1/policy/suggestions?seconds=60': [true, false].map((isService) => ({
    ...{ name: 'a: $(id)', isService, ingress: [], egress: ["k='$(id)':80"], rule: {} },
  })),
  'GET /v1/policy/wait?revision=3&timeoutMs=360000': { revision: 3, reached: true, missing: [] },
  'GET /v1/policy/wait?revision=9&timeoutMs=1000': { revision: 3, reached: false, missing: ['node2'] },
  'GET /v1/policy/wait?revision=3&timeoutMs=1000': {
    revision: 3,
    reached: false,
    missing: ['node2'],
    unreachable: ['node2'],
  },
};

prints(ANSWERS, [
  {
    line: 'policy get',
    out: `
[
  {
    "endpointSelector": {
      "matchLabels": {
        "id": "app1"
      }
    }
  }
]
Revision: 3`,
  },
  { line: 'policy get a b', out: '\n[]\nRevision: 3' },
  { line: 'policy delete a', out: '\nRevision: 4' },
  { line: 'policy delete --all', out: '\nRevision: 5' },
  {
    line: 'policy suggest',
    err: 'weir: the observations cover the last 1h\n',
    out: `
services:
  api:
    labels:
      weir.ingress: 'web:8080'
      weir.egress: 'api.example.com:443, db:5432'
docker run --name bot -l weir.ingress='none' -l weir.egress='api:80' …`,
  },
  {
    line: 'policy suggest --since 10m --network lab',
    err: 'weir: the observations cover the last 10m\n',
    out: '\nNo connections were seen. Use the containers for a while, then try again.',
  },
  {
    line: 'policy suggest --since 1m',
    err: 'weir: the observations cover the last 1m\n',
    out: `
services:
  'a: $(id)':
    labels:
      weir.ingress: 'none'
      weir.egress: 'k=''$$(id)'':80'
docker run --name 'a: $(id)' -l weir.ingress='none' -l weir.egress='k='\\''$(id)'\\'':80' …`,
  },
  { line: 'policy wait 3', out: '\nRevision: 3' },
  {
    line: 'policy wait 9 --max-wait-time 1',
    code: 1,
    out: '\nRevision 9 is not enforced on node2 yet; the current revision is 3',
  },
  {
    line: 'policy wait 3 --max-wait-time 1',
    code: 1,
    out: `
Revision 3 is not enforced on node2 yet; the current revision is 3
node2 is unreachable: start its agent and check its connection to etcd, or run \`weir cluster evict node2\``,
  },
  { line: `policy wait 3 -o jsonpath={.revision}`, out: '\n3' },
  {
    line: 'policy import -',
    out: `
Revision: 6
RULE   ENDPOINTS   IDENTITIES   SELECTS
2      3           1            id=app1
4      0           0            id=ap2
Warning: rule 2: its containers cannot resolve external names: no rule allows DNS to the world
  To allow it, import this rule too:
  [{"endpointSelector":{"matchLabels":{"id":"app1"}}}]
Warning: rules 2, 4: network "front" does not exist; did you mean "shop_front"?
Warning: rule 4: selects no endpoint`,
  },
  {
    line: 'policy validate -',
    out: `
Valid: 1 rule
RULE   ENDPOINTS   IDENTITIES   SELECTS
4      0           0            id=ap2
Warning: rule 4: selects no endpoint
Warning: rule 4: network "front" does not exist; did you mean "shop_front"?`,
  },
  {
    line: 'policy import - --dry-run',
    out: `
Dry run: 1 rule in the files, 1 to add, 0 to delete; policy revision 3 is unchanged
RULE   ENDPOINTS   IDENTITIES   SELECTS
4      0           0            id=ap2
Warning: rule 4: selects no endpoint
Warning: rule 4: network "front" does not exist; did you mean "shop_front"?

Changes for new connections:
VERDICT   FROM                 TO                   TRAFFIC
denied    world                a, b, c and 1 more   all except TCP, UDP
allowed   a, b, c and 1 more   192.0.2.0/24         80-90/TCP
allowed   a, b, c and 1 more   192.0.2.0/24         all UDP
… and 7 more

Changes for open connections, from their next packet on:
VERDICT   FROM                    TO             PROTOCOL
denied    [fd00::4]:4242 (app3)   192.0.2.1:80   TCP
allowed   10.210.0.4 (app3)       10.210.0.1     ICMPv4`,
  },
]);

printsJson(ANSWERS, [
  { line: 'policy get', want: policy },
  { line: 'policy import - --dry-run', want: preview },
]);

test('a dry run sends the import request and reports that no verdict changes', async () => {
  const unchanged = { ...preview, changes: [], connections: [], moreChanges: 0 };
  await using agent = await fakeAgent({ 'POST /v1/policy/preview': unchanged });
  const { code, out } = await agent.weir('policy import - --dry-run --replace-all', { stdin: '[]' });
  assert.equal(code, 0);
  assert.match(out, /No verdict changes for new connections\.\n\nNo verdict changes for open/);
  const body = { files: [{ name: 'stdin', text: '[]' }], replaceAll: true };
  assert.deepEqual(agent.requests, [{ line: 'POST /v1/policy/preview', body }]);
});

test('a dry run prints DNS names, and the labels of the rules that decide', async () => {
  const destination = { identity: 0, labels: ['fqdn:api.example'], containers: [] };
  const changes = [{ ...preview.changes[0], destination, ruleLabels: ['weir:from=weir.egress=api.example'] }];
  await using agent = await fakeAgent({ 'POST /v1/policy/preview': { ...preview, changes } });
  const { out } = await agent.weir('policy import - --dry-run', { stdin: '[]' });
  assert.match(out, /TRAFFIC +RULES\ndenied +world +api\.example .* weir:from=weir\.egress=api\.example\n/);
});
