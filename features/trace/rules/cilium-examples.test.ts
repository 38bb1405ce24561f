/**
 * Policies in the formats of Cilium's documentation: weir accepts them with the same meaning, or rejects them with a
 * specific error. Format of expected verdicts: `source labels > destination labels port/protocol [direction]: verdict`.
 * Between networks, a direction limits the check to one side, because the policy of the other side denies the traffic.
 */
import assert from 'node:assert/strict';
import test from 'node:test';
import { UserError } from '../../../base/core/index.ts';
import { compile, parsePolicy, type PolicyContext, trace, type TracePort } from '../../../policy/index.ts';

const GROUPS: Record<string, number> = { ns1: 2, ns2: 3, 'kube-system': 4 };
const CONTEXT: PolicyContext = { mode: 'default', groupOf: (network) => GROUPS[network] ?? 0 };

/** Returns a CiliumNetworkPolicy with one rule. */
const cnp = (spec: string, more = ''): string =>
  `{apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, metadata: {name: example${more}}, spec: ${spec}}`;
const ccnp = (spec: string): string =>
  `{apiVersion: cilium.io/v2, kind: CiliumClusterwideNetworkPolicy, metadata: {name: example}, spec: ${spec}}`;
const subject = 'endpointSelector: {matchLabels: {app: svc}}';

const SUPPORTED: { name: string; text: string; verdicts: string[] }[] = [
  {
    name: 'ingress from a peer by its labels, in a JSON list of rules',
    text: `[{${subject}, "ingress": [{"fromEndpoints": [{"matchLabels": {"role": "front"}}]}]}]`,
    verdicts: ['role=front > app=svc 9/TCP: allowed', 'role=back > app=svc 9/TCP: denied'],
  },
  {
    name: 'egress to a peer by its labels',
    text: cnp(`{${subject}, egress: [{toEndpoints: [{matchLabels: {role: back}}]}]}`),
    verdicts: ['app=svc > role=back 9/UDP: allowed', 'app=svc > role=front 9/UDP: denied'],
  },
  {
    name: 'ingress from all endpoints of the namespace by an empty selector',
    text: cnp(`{${subject}, ingress: [{fromEndpoints: [{}]}]}`),
    verdicts: ['role=x > app=svc 9/TCP: allowed', 'reserved:world > app=svc 9/TCP: denied'],
  },
  {
    name: 'egress to all endpoints of the namespace by an empty selector',
    text: cnp(`{${subject}, egress: [{toEndpoints: [{}]}]}`),
    verdicts: ['app=svc > role=x 9/TCP: allowed', 'app=svc > reserved:world 9/TCP: denied'],
  },
  {
    name: 'default deny for egress',
    text: `[{"labels": [{"key": "deny-all-egress"}], ${subject}, "egress": [{}]}]`,
    verdicts: ['app=svc > role=x 9/TCP: denied', 'role=x > app=svc 9/TCP: allowed'],
  },
  {
    name: 'egress to all but some peers by a deny rule',
    text: cnp(
      `{${subject}, egress: [{toEntities: [all]}], egressDeny: [{toEndpoints: [{matchLabels: {role: back}}]}]}`,
    ),
    verdicts: [
      'app=svc > role=back 9/TCP: denied',
      'app=svc > role=x 9/TCP: allowed',
      'app=svc > reserved:world 9/TCP: allowed',
    ],
  },
  {
    name: 'ingress from all peers except the world',
    text: cnp(`{${subject}, ingressDeny: [{fromEntities: [world]}], ingress: [{fromEntities: [all]}]}`),
    verdicts: ['reserved:world > app=svc 9/TCP: denied', 'role=x > app=svc 9/TCP: allowed'],
  },
  {
    name: 'ingress from entity world',
    text: `[{${subject}, "ingress": [{"fromEntities": ["world"]}]}]`,
    verdicts: ['reserved:world > app=svc 9/TCP: allowed', 'role=x > app=svc 9/TCP: denied'],
  },
  {
    name: 'ingress from entities host and remote-node',
    text: cnp(`{${subject}, ingress: [{fromEntities: [host, remote-node]}]}`),
    verdicts: [
      'reserved:host > app=svc 9/TCP: allowed',
      'reserved:remote-node > app=svc 9/TCP: allowed',
      'role=x > app=svc 9/TCP: denied',
    ],
  },
  {
    name: 'an entity that does not exist on Docker',
    text: cnp(`{${subject}, egress: [{toEntities: [kube-apiserver]}]}`),
    verdicts: ['app=svc > reserved:world 443/TCP: denied', 'app=svc > reserved:host 443/TCP: denied'],
  },
  {
    name: 'egress to an address and to a CIDR with an exception',
    text: cnp(
      `{${subject}, egress: [{toCIDR: [20.1.1.1/32]}, {toCIDRSet: [{cidr: 10.0.0.0/8, except: [10.96.0.0/12]}]}]}`,
    ),
    verdicts: [
      'app=svc > cidr:20.1.1.1 9/TCP: allowed',
      'app=svc > cidr:10.1.1.1 9/TCP: allowed',
      'app=svc > cidr:10.97.1.1 9/TCP: denied',
      'app=svc > cidr:20.1.1.2 9/TCP: denied',
    ],
  },
  {
    name: 'egress to a CIDR on one port',
    text: cnp(
      `{${subject}, egress: [{toCIDR: [192.0.2.0/24], toPorts: [{ports: [{port: "80", protocol: TCP}]}]}]}`,
    ),
    verdicts: ['app=svc > cidr:192.0.2.9 80/TCP: allowed', 'app=svc > cidr:192.0.2.9 81/TCP: denied'],
  },
  {
    name: 'egress to any peer on one port',
    text: `[{${subject}, "egress": [{"toPorts": [{"ports": [{"port": "80", "protocol": "TCP"}]}]}]}]`,
    verdicts: ['app=svc > reserved:world 80/TCP: allowed', 'app=svc > role=x 81/TCP: denied'],
  },
  {
    name: 'a port range',
    text: cnp(`{${subject}, egress: [{toPorts: [{ports: [{port: "80", endPort: 444, protocol: TCP}]}]}]}`),
    verdicts: ['app=svc > role=x 444/TCP: allowed', 'app=svc > role=x 445/TCP: denied'],
  },
  {
    name: 'ingress from a peer on one port',
    text: cnp(
      `{${subject}, ingress: [{fromEndpoints: [{matchLabels: {role: front}}], toPorts: [{ports: [{port: "80", protocol: TCP}]}]}]}`,
    ),
    verdicts: ['role=front > app=svc 80/TCP: allowed', 'role=back > app=svc 80/TCP: denied'],
  },
  {
    name: 'ICMP types by number and by name',
    text: cnp(
      `{${subject}, egress: [{icmps: [{fields: [{type: 8, family: IPv4}, {type: EchoRequest, family: IPv6}]}]}]}`,
    ),
    verdicts: [
      'app=svc > role=x 8/ICMP: allowed',
      'app=svc > role=x 128/ICMPv6: allowed',
      'app=svc > role=x 13/ICMP: denied',
      'app=svc > role=x 80/TCP: denied',
    ],
  },
  {
    name: 'several rules in one object',
    text: `{apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, metadata: {name: example}, specs: [
      {${subject}, ingress: [{fromEndpoints: [{matchLabels: {role: front}}]}]},
      {endpointSelector: {matchLabels: {role: front}}, egress: [{toEndpoints: [{matchLabels: {app: svc}}]}]}]}`,
    verdicts: ['role=front > app=svc 9/TCP: allowed', 'role=front > role=x 9/TCP: denied'],
  },
  {
    name: 'fromRequires, with a description outside of the rules',
    text: `{apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, description: only prod, metadata: {name: example}, specs: [
      {endpointSelector: {matchLabels: {env: prod}}, ingress: [{fromRequires: [{matchLabels: {env: prod}}]}]},
      {${subject}, ingress: [{fromEndpoints: [{matchLabels: {role: front}}]}]}]}`,
    verdicts: [
      'role=front,env=prod > app=svc,env=prod 9/TCP: allowed',
      'role=front,env=dev > app=svc,env=prod 9/TCP: denied',
      'role=front,env=dev > app=svc,env=dev 9/TCP: allowed',
    ],
  },
  {
    name: 'several matchExpressions with lower-case operators',
    text: cnp(
      `{endpointSelector: {}, ingress: [{fromEndpoints: [{matchExpressions: [
        {key: k8s:team, operator: in, values: [a]}, {key: "k8s:example.com/policy", operator: In, values: [strict]}]}]}]}`,
    ),
    verdicts: [
      'team=a,example.com/policy=strict > app=svc 9/TCP: allowed',
      'team=a > app=svc 9/TCP: denied',
      'example.com/policy=strict > app=svc 9/TCP: denied',
    ],
  },
  {
    name: 'several selectors, which are ORed',
    text: cnp(
      `{endpointSelector: {}, ingress: [{fromEndpoints: [{matchExpressions: [{key: team, operator: in, values: [a]}]},
        {matchExpressions: [{key: policy, operator: in, values: [strict]}]}]}]}`,
    ),
    verdicts: ['team=a > app=svc 9/TCP: allowed', 'policy=strict > app=svc 9/TCP: allowed'],
  },
  {
    name: 'policies with the same name in two namespaces',
    text: ['ns1', 'ns2']
      .map((name) =>
        cnp(
          '{endpointSelector: {matchLabels: {}}, ingress: [{fromEndpoints: [{matchLabels: {}}]}]}',
          `, namespace: ${name}`,
        ),
      )
      .join('\n---\n'),
    verdicts: [
      'id=a,weir:network=ns1 > id=b,weir:network=ns1 9/TCP: allowed',
      'id=a,weir:network=ns2 > id=b,weir:network=ns2 9/TCP: allowed',
      'id=a,weir:network=ns2 > id=b,weir:network=ns1 9/TCP: denied',
    ],
  },
  {
    name: 'ingress from a peer in another namespace',
    text: cnp(
      `{endpointSelector: {matchLabels: {name: leia}}, ingress: [{fromEndpoints: [
        {matchLabels: {"k8s:io.kubernetes.pod.namespace": ns2, name: luke}}]}]}`,
      ', namespace: ns1',
    ),
    verdicts: [
      'name=luke,weir:network=ns2 > name=leia,weir:network=ns1 9/TCP ingress: allowed',
      'name=luke,weir:network=ns1 > name=leia,weir:network=ns1 9/TCP: denied',
    ],
  },
  {
    name: 'egress to a service in another namespace',
    text: cnp(
      `{endpointSelector: {}, egress: [{toEndpoints: [{matchLabels: {"k8s:io.kubernetes.pod.namespace": kube-system, k8s-app: dns}}],
        toPorts: [{ports: [{port: "53", protocol: UDP}]}]}]}`,
    ),
    verdicts: [
      'app=svc,weir:network=ns1 > k8s-app=dns,weir:network=kube-system 53/UDP egress: allowed',
      'app=svc,weir:network=ns1 > k8s-app=dns,weir:network=kube-system 53/TCP egress: denied',
    ],
  },
  {
    name: 'a clusterwide policy',
    text: ccnp(
      `{description: "leia hears luke", endpointSelector: {matchLabels: {name: leia}}, ingress: [{fromEndpoints: [{matchLabels: {name: luke}}]}]}`,
    ),
    verdicts: [
      'name=luke,weir:network=ns2 > name=leia,weir:network=ns1 9/TCP ingress: allowed',
      'name=han,weir:network=ns1 > name=leia,weir:network=ns1 9/TCP: denied',
    ],
  },
  {
    name: 'ingress from all endpoints of all namespaces in a clusterwide policy',
    text: ccnp(
      `{endpointSelector: {matchLabels: {"k8s:io.kubernetes.pod.namespace": kube-system, k8s-app: dns}},
        ingress: [{fromEndpoints: [{}], toPorts: [{ports: [{port: "53", protocol: UDP}]}]}]}`,
    ),
    verdicts: [
      'id=a,weir:network=ns1 > k8s-app=dns,weir:network=kube-system 53/UDP ingress: allowed',
      'reserved:world > k8s-app=dns,weir:network=kube-system 53/UDP: denied',
    ],
  },
  {
    name: 'a selector for reserved:init, also with a dot',
    text: ['reserved:init', 'reserved.init']
      .map(
        (
          key,
        ) => `{"endpointSelector": {"matchLabels": {"${key}": ""}}, "ingress": [{"fromEntities": ["host"]}],
        "egress": [{"toEntities": ["all"], "toPorts": [{"ports": [{"port": "53", "protocol": "UDP"}]}]}]}`,
      )
      .join('\n---\n'),
    verdicts: [
      'reserved:host > reserved:init 9/TCP: allowed',
      'reserved:init > reserved:host 53/UDP: allowed',
      'reserved:init > reserved:host 53/TCP: denied',
    ],
  },
  {
    name: 'ingress from entity init',
    text: cnp(
      `{${subject}, ingress: [{fromEntities: [init]}, {toPorts: [{ports: [{port: "53", protocol: UDP}]}]}]}`,
    ),
    verdicts: ['role=x > app=svc 53/UDP: allowed', 'role=x > app=svc 53/TCP: denied'],
  },
  {
    name: 'authentication with mode disabled',
    text: cnp(`{${subject}, ingress: [{fromEndpoints: [{}], authentication: {mode: disabled}}]}`),
    verdicts: ['role=x > app=svc 9/TCP: allowed', 'reserved:world > app=svc 9/TCP: denied'],
  },
  {
    name: 'inspection of TLS to a name',
    text: cnp(`{${subject}, egress: [{toFQDNs: [{matchName: a.example}], toPorts: [{ports: [{port: "443", protocol: TCP}],
      terminatingTLS: {secret: {namespace: kube-system, name: a-tls}},
      originatingTLS: {secret: {namespace: kube-system, name: roots}}, rules: {http: [{}]}}]}]}`),
    verdicts: ['app=svc > fqdn:a.example 443/TCP: redirected', 'app=svc > fqdn:a.example 443/UDP: denied'],
  },
  {
    name: 'a header that is replaced by a secret',
    text: cnp(`{${subject}, egress: [{toPorts: [{ports: [{port: "8080", protocol: TCP}], rules: {http: [{method: POST,
      headerMatches: [{name: Authorization, mismatch: REPLACE, secret: {namespace: ns1, name: token}}]}]}}]}]}`),
    verdicts: ['app=svc > role=x 8080/TCP: redirected'],
  },
];

/** Unsupported policies and their error messages. */
const UNSUPPORTED: { name: string; text: string; says: RegExp }[] = [
  ...['l7proto: cassandra', 'l7: [{}]'].map((rules) => ({
    name: `rules {${rules}}`,
    text: `[{${subject}, ingress: [{toPorts: [{ports: [{port: "80", protocol: TCP}], rules: {${rules}}}]}]}]`,
    says: /toPorts\[0\]\.rules\.\w+: rules on other protocols are not supported yet/,
  })),
  ...[
    ['toServices: [{k8sService: {serviceName: x, namespace: default}}]', 'services are'],
    ['toGroups: [{aws: {}}]', 'groups are'],
    ['toNodes: [{matchLabels: {a: b}}]', 'node selectors are'],
    ['toCIDRSet: [{cidrGroupRef: x}]', 'CIDR groups are'],
    ['toPorts: [{ports: [{port: "80"}], listener: {name: x}}]', 'listeners are'],
    ['toPorts: [{ports: [{port: "80", protocol: VRRP}]}]', 'protocol VRRP is'],
  ].map(([item = '', what = '']) => ({
    name: item,
    text: cnp(`{${subject}, egress: [{${item}}]}`),
    says: new RegExp(`${what} not supported yet`),
  })),
  {
    name: 'a host policy for egress',
    text: ccnp('{nodeSelector: {matchLabels: {type: worker}}, egress: [{toEntities: [cluster]}]}'),
    says: /\.spec\.egress: cannot be combined with nodeSelector/,
  },
  {
    name: 'a selector for the health endpoint',
    text: ccnp(
      '{endpointSelector: {matchLabels: {"reserved:health": ""}}, ingress: [{fromEntities: [remote-node]}]}',
    ),
    says: /"reserved:health" does not select endpoints; use an entity/,
  },
  {
    name: 'a selector for the label reserved.world',
    text: `[{${subject}, ingress: [{fromEndpoints: [{matchLabels: {reserved.world: ""}}]}]}]`,
    says: /"reserved:world" does not select endpoints; use an entity/,
  },
  ...[
    ['io.cilium.k8s.policy.serviceaccount: luke', 'containers have no service account'],
    ['io.cilium.k8s.policy.cluster: cluster2', 'containers have no label of their cluster'],
    ['io.cilium.k8s.namespace.labels.faction: alliance', 'is a namespace label'],
  ].map(([label = '', why = '']) => ({
    name: label,
    text: cnp(`{${subject}, ingress: [{fromEndpoints: [{matchLabels: {${label}}}]}]}`),
    says: new RegExp(why),
  })),
  {
    name: 'an empty list of peers',
    text: 'apiVersion: cilium.io/v2\nkind: CiliumNetworkPolicy\nmetadata: {name: x}\nspec:\n  endpointSelector: {}\n  ingress:\n  - fromEndpoints:\n',
    says: /^f:7:19: \$\.spec\.ingress\[0\]\.fromEndpoints: is empty \(null\)/,
  },
  {
    name: 'an object of another kind',
    text: '{apiVersion: cilium.io/v2, kind: CiliumEnvoyConfig, metadata: {name: x}, spec: {}}',
    says: /\$\.kind: "CiliumEnvoyConfig" is not a supported kind/,
  },
];

for (const { name, text, verdicts } of SUPPORTED) {
  test(`Cilium example gives the expected verdicts: ${name}`, () => {
    const rules = parsePolicy(text, 'f');
    assert.deepEqual(
      parsePolicy(JSON.stringify(rules), 'f'),
      rules,
      'parsing the result again changes nothing',
    );
    for (const line of verdicts) {
      const [, source = '', destination = '', port, protocol, side, verdict] =
        /^(\S+) > (\S+) (\d+)\/(\w+)(?: (ingress|egress))?: (\w+)$/.exec(line) ?? [];
      const dports = [{ port: Number(port), protocol: protocol as TracePort['protocol'] }];
      const query = { source: source.split(','), destination: destination.split(','), dports };
      const found = trace(compile(rules), query, CONTEXT);
      assert.equal(found[(side ?? 'verdict') as 'verdict'], verdict, `${line}\n${found.lines.join('\n')}`);
    }
  });
}

for (const { name, text, says } of UNSUPPORTED) {
  test(`Cilium example is rejected with a specific error: ${name}`, () => {
    assert.throws(
      () => parsePolicy(text, 'f'),
      (error) => {
        assert.ok(error instanceof UserError);
        assert.match(error.message, /^f:\d+:\d+: \$[^\n]*; [^\n]+$/);
        assert.match(error.message, says);
        return true;
      },
    );
  });
}

test('keeps the description of an object, its metadata or its rule', () => {
  const texts = [
    `{apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, description: why, metadata: {name: x}, spec: {${subject}, ingress: [{}]}}`,
    `{apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, metadata: {name: x, description: why}, spec: {${subject}, ingress: [{}]}}`,
    cnp(`{description: why, ${subject}, ingress: [{}]}`),
  ];
  for (const text of texts) assert.equal(parsePolicy(text, 'f')[0]?.description, 'why');
});
