/** Publishes the requests that the proxies have decided on, and records them for suggestions. */
import { RESERVED } from '../../identity/index.ts';
import type { RequestRecord } from '../../l7/index.ts';
import type { RequestEvent } from '../../observe/index.ts';
import type { Parts } from '../parts.ts';

/** Lookups are kept this long. Later, their address may belong to another container. */
const KEPT_MS = 200;

type Sources = Pick<Parts, 'datapath' | 'monitor' | 'connections' | 'policy'>;

interface Party {
  /** 0 if it is not an endpoint of this host. */
  endpoint: number;
  identity: number;
}

function partyAt({ endpoints, object }: Parts['datapath'], address: string): Party {
  const local = endpoints.list().find(({ addresses }) => addresses.includes(address));
  if (local !== undefined) return { endpoint: local.endpointId, identity: local.owner?.identity ?? 0 };
  const entry = object.maps.ipcache.get({ prefixLength: 128, address });
  return { endpoint: 0, identity: entry?.identity ?? RESERVED.world };
}

function cachedParties(datapath: Parts['datapath']): (address: string) => Party {
  const parties = new Map<string, Party>();
  let interval = 0;
  return (address) => {
    const now = Math.floor(Date.now() / KEPT_MS);
    if (now !== interval) parties.clear();
    interval = now;
    const party = parties.get(address) ?? partyAt(datapath, address);
    parties.set(address, party);
    return party;
  };
}

/** Returns the function to call for each request. */
export function requestPublisher(parts: Sources): (record: RequestRecord) => void {
  const partyOf = cachedParties(parts.datapath);
  const eventOf = (record: RequestRecord): RequestEvent => {
    const { client, server, time, request, verdict, direction, rule, reason, protocol, status, latencyMs } =
      record;
    const [from, to] = [partyOf(client.address), partyOf(server.address)];
    return {
      source: client.address,
      sourcePort: client.port,
      sourceEndpoint: from.endpoint,
      sourceIdentity: from.identity,
      destination: server.address,
      destinationPort: server.port,
      destinationEndpoint: to.endpoint,
      destinationIdentity: to.identity,
      revision: parts.policy.revision,
      time,
      request,
      verdict,
      direction,
      rule,
      reason,
      protocol,
      status,
      latencyMs,
    };
  };
  return (record) => {
    const event = eventOf(record);
    parts.connections.requests.add(event);
    parts.monitor.publish(event);
  };
}
