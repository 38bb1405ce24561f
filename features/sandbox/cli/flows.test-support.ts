/** Flows of the container `box`. */
import type { api } from '../../../base/core/index.ts';
import { drop } from '../../../base/command/sample.test-support.ts';

let serial = 0;

export function dropped(sourcePort: number, port: number, change: Partial<api.Flow> = {}): api.Flow {
  return {
    ...drop,
    time: `2026-01-02T03:04:05.${String(serial++).padStart(9, '0')}Z`,
    ...{ reason: 'Policy denied', reasonCode: 133, direction: 'egress', protocol: 'TCP', ctState: 'new' },
    source: {
      ip: '10.0.0.2',
      port: sourcePort,
      identity: 256,
      labels: [],
      endpointId: 1,
      containerName: 'box',
    },
    destination: { ip: '192.0.2.1', port, identity: 2, labels: [], dnsNames: ['api.test'] },
    ...change,
  };
}

export function connected(sourcePort: number, port = 443): api.Flow {
  return dropped(sourcePort, port, { type: 'policy-verdict', verdict: 'allowed', reasonCode: 0 });
}

export function lookup(dnsName: string, searchDomain?: string): api.Flow {
  return dropped(serial, 53, {
    protocol: 'UDP',
    reasonCode: 222,
    dnsName,
    ...(searchDomain && { searchDomain }),
  });
}

export function request(
  sourcePort: number,
  http: Partial<api.FlowHttp>,
  change: Partial<api.Flow> = {},
): api.Flow {
  const usual = { kind: 'http', method: 'GET', path: '/', host: 'api.test', serverName: 'api.test' } as const;
  return dropped(sourcePort, 443, {
    type: 'l7',
    verdict: 'denied',
    request: { ...usual, ...http },
    ...change,
  });
}

/** An allowed lookup. */
export function resolved(query = 'api.test', address = '192.0.2.1'): api.Flow {
  const dns = { query, type: 'A', addresses: [address], ttl: 60, rcode: 0 };
  return dropped(serial, 53, { type: 'dns', verdict: 'allowed', protocol: 'UDP', reasonCode: 0, dns });
}
