/**
 * The agent sends the DNS queries of pods with DNS rules from its host, after it has checked the server's ingress rules for
 * the pod. So the cluster's DNS servers must admit the other hosts while such rules exist.
 */
import type { Rule } from '../../../policy/index.ts';

const FROM_AGENTS: Rule = {
  labels: ['weir:kubernetes=dns-rules'],
  endpointSelector: {
    matchLabels: { 'k8s:io.kubernetes.pod.namespace': 'kube-system', 'k8s:k8s-app': 'kube-dns' },
  },
  ingress: [{ fromEntities: ['remote-node'], toPorts: [{ ports: [{ port: '53', protocol: 'UDP' }] }] }],
  enableDefaultDeny: { ingress: false, egress: false },
  isOfKubernetes: true,
};

export function withClusterDns(rules: Rule[]): Rule[] {
  const hasNames = rules.some(({ egress = [] }) =>
    egress.some(
      ({ toFQDNs, toPorts = [] }) => toFQDNs !== undefined || toPorts.some(({ rules }) => rules?.dns),
    ),
  );
  return hasNames ? [...rules, FROM_AGENTS] : rules;
}
