/** The rules that the truth table of the default isolation names. */
export const RULES: Record<string, unknown> = {
  'web-from-own-network': {
    endpointSelector: { matchLabels: { id: 'to' } },
    ingress: [{ fromEndpoints: [{}] }],
  },
  'web-from-label': {
    endpointSelector: { matchLabels: { id: 'to' } },
    ingress: [{ fromEndpoints: [{ matchLabels: { id: 'from' } }] }],
  },
  'web-from-not-label': {
    endpointSelector: { matchLabels: { id: 'to' } },
    ingress: [
      { fromEndpoints: [{ matchExpressions: [{ key: 'id', operator: 'NotIn', values: ['other'] }] }] },
    ],
  },
  'web-from-network-back': {
    endpointSelector: { matchLabels: { id: 'to' } },
    ingress: [{ fromEndpoints: [{ matchLabels: { 'weir:network': 'back' } }] }],
  },
  'client-to-network-front': {
    endpointSelector: { matchLabels: { id: 'from' } },
    egress: [{ toEndpoints: [{ matchLabels: { 'weir:network': 'front' } }] }],
  },
  'web-from-all': { endpointSelector: { matchLabels: { id: 'to' } }, ingress: [{ fromEntities: ['all'] }] },
  'client-to-all': { endpointSelector: { matchLabels: { id: 'from' } }, egress: [{ toEntities: ['all'] }] },
  'web-from-cluster': {
    endpointSelector: { matchLabels: { id: 'to' } },
    ingress: [{ fromEntities: ['cluster'] }],
  },
  'client-to-cluster': {
    endpointSelector: { matchLabels: { id: 'from' } },
    egress: [{ toEntities: ['cluster'] }],
  },
  'web-from-host': { endpointSelector: { matchLabels: { id: 'to' } }, ingress: [{ fromEntities: ['host'] }] },
  'web-from-world': {
    endpointSelector: { matchLabels: { id: 'to' } },
    ingress: [{ fromEntities: ['world'] }],
  },
  'web-on-port-80': {
    endpointSelector: { matchLabels: { id: 'to' } },
    ingress: [{ toPorts: [{ ports: [{ port: '80', protocol: 'TCP' }] }] }],
  },
  'client-on-port-80': {
    endpointSelector: { matchLabels: { id: 'from' } },
    egress: [{ toPorts: [{ ports: [{ port: '80', protocol: 'TCP' }] }] }],
  },
  'web-from-none': { endpointSelector: { matchLabels: { id: 'to' } }, ingress: [{}] },
  'web-from-remote-node': {
    endpointSelector: { matchLabels: { id: 'to' } },
    ingress: [{ fromEntities: ['remote-node'] }],
  },
  'client-to-world': {
    endpointSelector: { matchLabels: { id: 'from' } },
    egress: [{ toEntities: ['world'] }],
  },
  'client-to-none': { endpointSelector: { matchLabels: { id: 'from' } }, egress: [{}] },
  'client-to-range': {
    endpointSelector: { matchLabels: { id: 'from' } },
    egress: [{ toCIDRSet: [{ cidr: '203.0.113.0/24', except: ['203.0.113.128/25'] }] }],
  },
  'web-deny-label': {
    endpointSelector: { matchLabels: { id: 'to' } },
    ingressDeny: [{ fromEndpoints: [{ matchLabels: { id: 'from' } }] }],
    enableDefaultDeny: { ingress: false },
  },
  'web-deny-host': {
    endpointSelector: { matchLabels: { id: 'to' } },
    ingressDeny: [{ fromEntities: ['host'] }],
    enableDefaultDeny: { ingress: false },
  },
  'web-requires-other': {
    endpointSelector: { matchLabels: { id: 'to' } },
    ingress: [{ fromRequires: [{ matchLabels: { id: 'other' } }] }],
  },
  'web-on-icmp': {
    endpointSelector: { matchLabels: { id: 'to' } },
    ingress: [{ icmps: [{ fields: [{ type: 'EchoRequest' }] }] }],
  },
  'shop-policy-of-front': {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'NetworkPolicy',
    metadata: { name: 'shop', namespace: 'front' },
    spec: { podSelector: {}, ingress: [{ from: [{ podSelector: {} }] }] },
  },
  'client-to-network-back': {
    endpointSelector: { matchLabels: { id: 'from' } },
    egress: [{ toEndpoints: [{ matchLabels: { 'weir:network': 'back' } }] }],
  },
  'web-from-network-front': {
    endpointSelector: { matchLabels: { id: 'to' } },
    ingress: [{ fromEndpoints: [{ matchLabels: { 'weir:network': 'front' } }] }],
  },
  'all-from-all': {
    endpointSelector: {},
    ingress: [{ fromEntities: ['all'] }],
    egress: [{ toEntities: ['all'] }],
  },
};
