import assert from 'node:assert/strict';
import test from 'node:test';
import { UserError } from '../../base/core/index.ts';
import { parsePolicy } from './parse.ts';

function policy(spec: object, metadata: object = { name: 'x', namespace: 'shop' }): string {
  return JSON.stringify({ apiVersion: 'networking.k8s.io/v1', kind: 'NetworkPolicy', metadata, spec });
}

const LABELS = [
  'k8s:io.cilium.k8s.policy.derived-from=NetworkPolicy',
  'k8s:io.cilium.k8s.policy.name=x',
  'k8s:io.cilium.k8s.policy.namespace=shop',
];
const SHOP = { matchLabels: { 'weir:network': 'shop' } };

const TRANSLATED: { name: string; spec: object; sections: object }[] = [
  { name: 'without items denies all ingress', spec: { podSelector: {} }, sections: { ingress: [{}] } },
  {
    name: 'with an empty item allows all peers',
    spec: { podSelector: {}, ingress: [{}] },
    sections: { ingress: [{ fromEntities: ['all'] }] },
  },
  {
    name: 'with empty lists of peers and ports allows all peers and ports',
    spec: { podSelector: {}, policyTypes: ['Egress'], egress: [{ to: [], ports: [] }] },
    sections: { egress: [{ toEntities: ['all'] }] },
  },
  {
    name: 'with empty egress and no policyTypes does not deny egress',
    spec: { podSelector: {}, egress: [] },
    sections: { ingress: [{}] },
  },
  {
    name: 'with empty egress and type Egress denies all egress',
    spec: { podSelector: {}, policyTypes: ['Egress'], egress: [] },
    sections: { egress: [{}] },
  },
  {
    name: 'with egress items only denies all ingress too',
    spec: { podSelector: {}, egress: [{}] },
    sections: { ingress: [{}], egress: [{ toEntities: ['all'] }] },
  },
  {
    name: 'selects pods in its own namespace, in selected namespaces, or in all namespaces',
    spec: {
      podSelector: {},
      ingress: [
        {
          from: [
            { podSelector: { matchLabels: { app: 'a' } } },
            {
              podSelector: { matchLabels: { app: 'b' } },
              namespaceSelector: { matchLabels: { 'kubernetes.io/metadata.name': 'ops' } },
            },
            { namespaceSelector: {} },
          ],
        },
      ],
    },
    sections: {
      ingress: [
        {
          fromEndpoints: [
            { matchLabels: { app: 'a', 'weir:network': 'shop' } },
            { matchLabels: { app: 'b', 'weir:network': 'ops' } },
            { matchExpressions: [{ key: 'weir:network', operator: 'Exists' }] },
          ],
        },
      ],
    },
  },
  {
    name: 'combines a namespace in a pod selector with its own namespace',
    spec: {
      podSelector: {},
      ingress: [{ from: [{ podSelector: { matchLabels: { 'io.kubernetes.pod.namespace': 'ops' } } }] }],
    },
    sections: {
      ingress: [
        {
          fromEndpoints: [
            {
              matchLabels: { 'weir:network': 'ops' },
              matchExpressions: [{ key: 'weir:network', operator: 'In', values: ['shop'] }],
            },
          ],
        },
      ],
    },
  },
  {
    name: 'has separate items for ipBlock and pods, with the same ports',
    spec: {
      podSelector: {},
      ingress: [
        {
          from: [{ ipBlock: { cidr: '10.0.0.0/8', except: ['10.1.0.0/16'] } }, { podSelector: {} }],
          ports: [{ port: 80, endPort: 90 }, { protocol: 'UDP' }, { port: 'https' }],
        },
      ],
    },
    sections: {
      ingress: [
        { fromEndpoints: [SHOP], toPorts: [{ ports: expectedPorts() }] },
        {
          fromCIDRSet: [{ cidr: '10.0.0.0/8', except: ['10.1.0.0/16'] }],
          toPorts: [{ ports: expectedPorts() }],
        },
      ],
    },
  },
];

function expectedPorts(): object[] {
  return [
    { port: '80', endPort: 90, protocol: 'TCP' },
    { port: '0', protocol: 'UDP' },
    { port: 'https', protocol: 'TCP' },
  ];
}

for (const { name, spec, sections } of TRANSLATED) {
  test(`a NetworkPolicy ${name}`, () => {
    assert.deepEqual(parsePolicy(policy(spec), 'f'), [
      { labels: LABELS, endpointSelector: SHOP, ...sections },
    ]);
  });
}

test('a NetworkPolicy without a namespace applies to each network separately', () => {
  const text = policy({ podSelector: {}, ingress: [{ from: [{ podSelector: {} }] }] }, { name: 'x' });
  assert.deepEqual(parsePolicy(text, 'f'), [
    { labels: LABELS.slice(0, 2), endpointSelector: {}, ingress: [{ fromEndpoints: [{}] }] },
  ]);
});

const REFUSED: { name: string; spec: object; says: string }[] = [
  { name: 'no podSelector', spec: { ingress: [{}] }, says: '$.spec: has no podSelector' },
  {
    name: 'unknown policy type',
    spec: { podSelector: {}, policyTypes: ['ingress'] },
    says: 'did you mean "Ingress"?',
  },
  {
    name: 'ingress rules without type Ingress',
    spec: { podSelector: {}, policyTypes: ['Egress'], ingress: [{}] },
    says: '$.spec.ingress: has rules, but policyTypes does not name Ingress',
  },
  {
    name: 'an empty peer',
    spec: { podSelector: {}, ingress: [{ from: [{}] }] },
    says: '.from[0]: is empty',
  },
  {
    name: 'ipBlock with a selector',
    spec: { podSelector: {}, ingress: [{ from: [{ podSelector: {}, ipBlock: { cidr: '10.0.0.0/8' } }] }] },
    says: '.ipBlock: cannot be combined with selectors',
  },
  {
    name: 'selector for a namespace label',
    spec: { podSelector: {}, ingress: [{ from: [{ namespaceSelector: { matchLabels: { team: 'x' } } }] }] },
    says: '$.spec.ingress[0].from[0].namespaceSelector.matchLabels.team: "team" is a namespace label, which networks',
  },
  {
    name: 'to in ingress',
    spec: { podSelector: {}, ingress: [{ to: [] }] },
    says: 'unknown field',
  },
  {
    name: 'protocol ANY',
    spec: { podSelector: {}, ingress: [{ ports: [{ port: 80, protocol: 'ANY' }] }] },
    says: 'is not allowed in a NetworkPolicy',
  },
  {
    name: 'port 0',
    spec: { podSelector: {}, ingress: [{ ports: [{ port: 0 }] }] },
    says: '.port: 0 is not a valid port',
  },
  {
    name: 'endPort without port',
    spec: { podSelector: {}, ingress: [{ ports: [{ endPort: 80 }] }] },
    says: '.endPort: has no port for the start of the range',
  },
  {
    name: 'endPort with a service name',
    spec: { podSelector: {}, ingress: [{ ports: [{ port: 'http', endPort: 90 }] }] },
    says: 'cannot be combined with a service name',
  },
  {
    name: 'podSelector for another network',
    spec: { podSelector: { matchLabels: { 'io.kubernetes.pod.namespace': 'ops' } } },
    says: '$.spec.podSelector: selects endpoints on network ops; the policy is in namespace shop',
  },
];

for (const { name, spec, says } of REFUSED) {
  test(`rejects in a NetworkPolicy: ${name}`, () => {
    assert.throws(
      () => parsePolicy(policy(spec), 'f'),
      (error) => {
        assert.ok(error instanceof UserError && error.message.includes(says), String(error));
        return true;
      },
    );
  });
}
