/**
 * Makes the requests that weir's L7 proxies have allowed or denied visible to users. A proxy's record of a request
 * names client and server only by their addresses. This file adds their endpoints (container interfaces) and security
 * identities, and publishes the result as an event. `weir observe` shows these events, and `weir policy suggest` writes
 * rules from them.
 */
import { pathWithoutTokens } from '../../base/core/index.ts';
import { RESERVED } from '../../base/identity/index.ts';
import type { PolicyRepository } from '../../network/index.ts';
import type { ConnectionLog, Monitor, RequestEvent } from '../../observe/index.ts';
import type { RequestRecord } from './engine.ts';

interface Sources {
  policy: PolicyRepository;
  monitor: Monitor;
  connections: ConnectionLog;
}

/** The server of a request that the agent has relayed to the host's loopback device (loopback.ts). */
const HOST = { endpoint: 0, identity: RESERVED.host };

/** Hides the parts of a path that look like access tokens. */
function withoutTokens(request: RequestRecord['request']): RequestRecord['request'] {
  if (request.kind !== 'http') return request;
  const path = pathWithoutTokens(request.path);
  return path === request.path ? request : { ...request, path };
}

/**
 * Returns the function to call for each request. It hides access tokens in paths, unless `showsValues` is set (the
 * setting `request-values: show`).
 */
export function requestPublisher(parts: Sources, showsValues = false): (record: RequestRecord) => void {
  const { names } = parts.monitor;
  const eventOf = (record: RequestRecord): RequestEvent => {
    const { client, server } = record;
    const isLoopback = server.address === '127.0.0.1' || server.address === '::1';
    const [from, to] = [names.partyAt(client.address), isLoopback ? HOST : names.partyAt(server.address)];
    // One literal is several times as fast as spreads or Object.assign.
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
      time: record.time,
      request: showsValues ? record.request : withoutTokens(record.request),
      verdict: record.verdict,
      direction: record.direction,
      rule: record.rule,
      protocol: record.protocol,
      status: record.status,
      latencyMs: record.latencyMs,
      serverName: record.serverName,
      secrets: record.secrets,
      mismatches: record.mismatches,
      reason: record.reason,
    };
  };
  return (record) => {
    const event = eventOf(record);
    parts.connections.requests.add(event);
    parts.monitor.publish(event);
  };
}
