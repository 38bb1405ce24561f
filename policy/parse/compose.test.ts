import assert from 'node:assert/strict';
import test from 'node:test';
import { mergeRules } from '../merge.ts';
import { parsePolicy } from './parse.ts';
import { rejects } from './invalid-policy.test-support.ts';

const COMPOSE = `
name: shop
x-common: &common
  restart: always
services:
  web:
    <<: *common
    image: demo
    ports: ["80:80"]
    x-weir-policy:
      ingress: [{fromEntities: [world]}]
  db:
    <<: [*common]
    image: demo
    x-weir-policy:
    - labels: [mine=1]
      ingress: [{fromEndpoints: [{matchLabels: {com.docker.compose.service: web}}]}]
    - egress: [{}]
  idle: *common
  none:
x-weir-policy:
- endpointSelector: {matchLabels: {com.docker.compose.project: shop}}
  egressDeny: [{toPorts: [{ports: [{port: smtp, protocol: TCP}]}]}]
networks:
  shop: {driver: weir}
`;
const STACK = 'weir:stack=shop';

function serviceOf(name: string): object {
  return { matchLabels: { 'com.docker.compose.project': 'shop', 'com.docker.compose.service': name } };
}

test('reads rules at the top level and in services, with a label for the project', () => {
  assert.deepEqual(parsePolicy(COMPOSE, 'f'), [
    {
      labels: [STACK],
      endpointSelector: { matchLabels: { 'com.docker.compose.project': 'shop' } },
      egressDeny: [{ toPorts: [{ ports: [{ port: 'smtp', protocol: 'TCP' }] }] }],
    },
    { labels: [STACK], endpointSelector: serviceOf('web'), ingress: [{ fromEntities: ['world'] }] },
    {
      labels: ['unspec:mine=1', STACK],
      endpointSelector: serviceOf('db'),
      ingress: [{ fromEndpoints: [{ matchLabels: { 'com.docker.compose.service': 'web' } }] }],
    },
    { labels: [STACK], endpointSelector: serviceOf('db'), egress: [{}] },
  ]);
});

test('parsing the result again changes nothing', () => {
  const rules = parsePolicy(COMPOSE, 'f');
  assert.deepEqual(parsePolicy(JSON.stringify(rules), 'f'), rules);
});

test('importing the file again replaces all rules of the project, and no others', () => {
  const other = parsePolicy('[{endpointSelector: {}, ingress: [{}]}]', 'f');
  const current = [...parsePolicy(COMPOSE, 'f'), ...other];
  const changed = parsePolicy('{name: shop, x-weir-policy: {endpointSelector: {}, egress: [{}]}}', 'f');
  assert.deepEqual(mergeRules(current, changed, { replaceAll: false }), [...changed, ...other]);
});

test('rules at the top level get no label without a project name', () => {
  const text = 'services: {web: {image: a}}\nX-Weir-Policy: [{endpointSelector: {}, ingress: [{}]}]';
  assert.deepEqual(parsePolicy(text, 'f'), [{ endpointSelector: {}, ingress: [{}] }]);
});

const RULE = '{ingress: [{}]}';

test('a service has the rules that it gets from an alias or a merge key', () => {
  const text = `
name: shop
x-weir-closed: &closed ${RULE}
x-base: &base {x-weir-policy: *closed}
services:
  web: &web {<<: *base}
  api: *web
  job: {<<: [*web], x-weir-policy: {egress: [{}]}}`;
  assert.deepEqual(parsePolicy(text, 'f'), [
    { labels: [STACK], endpointSelector: serviceOf('web'), ingress: [{}] },
    { labels: [STACK], endpointSelector: serviceOf('api'), ingress: [{}] },
    { labels: [STACK], endpointSelector: serviceOf('job'), egress: [{}] },
  ]);
});

test('ignores tags of Compose and keys without a value outside of the rules', () => {
  const text = `
name: shop
services:
  web: !override
    ports: !reset []
    build: !reset
    environment: {TOKEN}
    x-weir-policy: ${RULE}
  old: !reset null`;
  assert.deepEqual(parsePolicy(text, 'f'), [
    { labels: [STACK], endpointSelector: serviceOf('web'), ingress: [{}] },
  ]);
});

rejects(
  [
    { name: 'no rules', text: 'services: {web: {image: a}}', says: 'f:1:1: $: has no x-weir-policy; add it' },
    {
      name: 'a service without a project',
      text: `services:\n  web:\n    x-weir-policy: ${RULE}`,
      says: 'f:3:20: $.services.web["x-weir-policy"]: is in a file without a project name; add name:',
    },
    {
      name: 'a project name with a variable',
      text: `{name: "\${STACK}", x-weir-policy: ${RULE}}`,
      says: '$.name: "${STACK}" contains a variable',
    },
    {
      name: 'a project name that is not a valid label value',
      text: `{name: shop-, x-weir-policy: ${RULE}}`,
      says: '"shop-"',
    },
    {
      name: 'endpointSelector in a service',
      text: `{name: a, services: {web: {x-weir-policy: {endpointSelector: {}, ingress: [{}]}}}}`,
      says: '.endpointSelector: is not allowed in a service',
    },
    {
      name: 'no endpointSelector at the top level',
      text: `{x-weir-policy: ${RULE}}`,
      says: '$["x-weir-policy"]: has no endpointSelector',
    },
    {
      name: 'a misspelt x-weir-policy',
      text: `{x-weir-policies: ${RULE}}`,
      says: '$["x-weir-policies"]: is not allowed here; put x-weir-policy at the top level or in a service',
    },
    {
      name: 'x-weir-policy in another place',
      text: `{services: {web: {deploy: [{x-weir-policy: ${RULE}}]}}}`,
      says: '$.services.web.deploy[0]["x-weir-policy"]: is not allowed here',
    },
    {
      name: 'x-weir-policy in an extension field that no service merges',
      text: `{x-base: &base {x-weir-policy: ${RULE}}, services: {web: {image: a}}}`,
      says: '$["x-base"]["x-weir-policy"]: is not allowed here',
    },
    {
      name: 'a tag of Compose in the rules',
      text: `{name: a, services: {web: {x-weir-policy: {ingress: !reset [{}]}}}}`,
      says: '.ingress: has the tag !reset',
    },
    {
      name: 'a service name that is not a valid label value',
      text: `{name: a, services: {web_: {x-weir-policy: ${RULE}}}}`,
      says: 'is in service "web_", whose name is not a valid label value',
    },
    {
      name: 'an unknown field in a rule',
      text: `name: a\nservices:\n  web:\n    x-weir-policy:\n    - ingres: []`,
      says: 'f:5:15: $.services.web["x-weir-policy"][0].ingres: is an unknown field; did you mean "ingress"?',
    },
  ],
  ' in a compose file',
);

test('a service has the rules of the service that it extends', () => {
  const file = `
name: shop
services:
  base: {x-weir-policy: [{ingress: [{fromEntities: [host]}]}]}
  db: {extends: base}
  copy: {extends: {service: db}}
  other: {extends: {file: other.yaml, service: base}}
  loop: {extends: loop}
`;
  const subjects = parsePolicy(file, 'f').map((rule) => rule.endpointSelector);
  assert.deepEqual(subjects, ['base', 'db', 'copy'].map(serviceOf));
  const both = `${file}  both: {extends: db, x-weir-policy: [{egress: [{}]}]}\n`;
  assert.throws(() => parsePolicy(both, 'f'), /also gets rules from extends/);
});
