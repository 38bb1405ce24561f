/** Flows for tests. */
import type { api } from '../../base/core/index.ts';

export function container(name: string, ...labels: string[]): api.FlowPeer {
  const network = labels.some((label) => label.startsWith('weir:network=')) ? [] : ['weir:network=shop'];
  const all = [`weir:name=${name}`, ...network, ...labels];
  return { ip: '10.0.0.2', port: 80, identity: 300, containerName: name, labels: all };
}

export function service(project: string, name: string, ...labels: string[]): api.FlowPeer {
  const own = [
    `container:com.docker.compose.project=${project}`,
    `container:com.docker.compose.service=${name}`,
  ];
  return container(`${project}-${name}-1`, ...own, ...labels);
}

export const site = (ip: string): api.FlowPeer => ({ ip, port: 80, identity: 2, labels: ['reserved:world'] });

export function denied(
  source: api.FlowPeer,
  destination: api.FlowPeer,
  change: Partial<api.Flow> = {},
): api.Flow {
  return {
    ...{ time: '2026-01-01T00:00:00.000000000Z', type: 'drop', verdict: 'dropped', source, destination },
    ...{ reason: 'Policy denied', reasonCode: 133, direction: 'ingress', protocol: 'TCP', ctState: 'new' },
    ...{ rule: 0, ruleLabels: [], policyRevision: 1, length: 60, interface: '', summary: '', node: 'one' },
    ...change,
  };
}

export function allowed(
  source: api.FlowPeer,
  destination: api.FlowPeer,
  change: Partial<api.Flow> = {},
): api.Flow {
  return denied(source, destination, {
    type: 'policy-verdict',
    verdict: 'allowed',
    reasonCode: 0,
    ...change,
  });
}

/** An edge of the history. */
export function part(change: Partial<api.Edge> = {}): api.Edge {
  return {
    ...{ client: { kind: 'container', name: 'app' }, server: { kind: 'container', name: 'db' } },
    ...{ protocol: 'TCP', port: 80, verdict: 'allowed', lastSeen: '2026-01-01T00:00:00Z' },
    ...{ connections: 0, refused: 0, unanswered: 0, drops: 0, sentBytes: 0, receivedBytes: 0 },
    ...{ requests: 0, errors: 0, ...change },
  };
}

/** Returns the time of a flow, so many seconds after that of the others. */
export const at = (second: number): { time: string } => ({
  time: new Date(Date.UTC(2026, 0, 1, 0, 0, second)).toISOString(),
});
