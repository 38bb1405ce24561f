import type { api } from '../../base/core/index.ts';

/** Returns an allowed connection from the container client to the service web, with the fields of `change` replaced. */
export function sampleFlow(change: Partial<api.Flow> = {}): api.Flow {
  return {
    ...{ time: '2026-01-01T00:00:00.000000123Z', node: 'one', type: 'policy-verdict', verdict: 'allowed' },
    ...{
      reason: 'L3-L4',
      reasonCode: 0,
      direction: 'ingress',
      protocol: 'TCP',
      tcpFlags: ['SYN'],
      ctState: 'new',
    },
    source: { ip: '10.210.0.4', port: 4242, identity: 261, labels: [], containerName: 'client' },
    destination: {
      ...{ ip: '10.210.0.2', port: 80, identity: 264, labels: ['container:app=web'], endpointId: 12 },
      ...{ containerName: 'shop-web-1', composeProject: 'shop', composeService: 'web' },
    },
    ...{
      rule: 2,
      ruleLabels: ['container:name=web'],
      policyRevision: 3,
      length: 74,
      interface: '',
      summary: '',
    },
    ...change,
  };
}
