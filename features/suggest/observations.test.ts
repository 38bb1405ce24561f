import assert from 'node:assert/strict';
import test from 'node:test';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { EventType, PolicyDirection, type PolicyKey } from '../../bpf/index.ts';
import { questionsTo } from '../../cluster/questions.test-support.ts';
import type { Connection, Endpoint } from '../../network/datapath/index.ts';
import { ConnectionLog } from '../../observe/index.ts';
import { sampleEvent, sampleRequest } from '../../observe/sample.test-support.ts';
import { PEER_ANY, type RequestFilter, type RequestKind } from '../../policy/index.ts';
import { collectSuggestions } from './all-hosts.ts';
import { endNameSources } from './end-names.ts';
import { nameEnds, endsOfRequest } from './ends.ts';
import type { SuggestSources } from './sources.ts';

const { DIRECTION_INGRESS: INGRESS, DIRECTION_EGRESS: EGRESS } = PolicyDirection;
const QUERY = { network: undefined, seconds: 60 };
const FLOW = sampleEvent({ type: EventType.EVENT_POLICY_VERDICT, reason: 0 });
const ON_SERVER = { subject: FLOW.destinationIdentity, peer: FLOW.sourceIdentity, direction: INGRESS };
const ON_CLIENT = { subject: FLOW.sourceIdentity, peer: FLOW.destinationIdentity, direction: EGRESS };

function endpoint(endpointId: number, address: string, containerName: string): Endpoint {
  const owner = { containerId: containerName, containerName, labels: ['weir:network=shop'] };
  return { endpointId, addresses: [address], owner } as object as Endpoint;
}

/** Returns a host with the containers guest and srv, and rules of a kind on port 80 of one side. */
function open(kind: RequestKind, side: typeof ON_SERVER | typeof ON_CLIENT, live: Connection[] = []) {
  const get = ({ generation, subject, direction, port, peer }: PolicyKey) => {
    if (generation !== 3 || subject !== side.subject || direction !== side.direction || port !== 80) return;
    if (peer === side.peer) return { far: 0, near: 1 };
    return peer === PEER_ANY ? { far: 0, near: 0 } : undefined;
  };
  const datapath = {
    endpoints: { list: () => [endpoint(4, FLOW.source, 'guest'), endpoint(12, FLOW.destination, 'srv')] },
    overlay: { list: () => new Map() },
    conntrack: { list: () => Promise.resolve(live) },
    enforcement: {
      context: {},
      requests: { sets: new Map<number, RequestFilter>([[1, { kind, layers: [] }]]) },
    },
    object: { maps: { request: { get }, config: { get: () => ({ generation: 3 }) } } },
  };
  const connections: ConnectionLog = new ConnectionLog({
    describe: (event, direction) => nameEnds(endNameSources(sources), event, direction),
    describeRequest: (event) => endsOfRequest(endNameSources(sources), event),
    answerOf: () => 'accepted',
    now: Date.now,
  });
  const history = { connectionsCoverage: () => ({ seconds: 1, reason: 'started' as const }) };
  const sources = sketchOf<SuggestSources>({
    datapath,
    connections,
    history,
    learnedNames: { all: () => [] },
    config: { nodeName: 'a' },
    questions: questionsTo(),
  });
  const connect = (destinationPort: number): void => {
    for (const direction of [EGRESS, INGRESS]) connections.add({ ...FLOW, direction, destinationPort });
  };
  const items = async (): Promise<string[]> =>
    (await collectSuggestions(sources, QUERY)).flatMap(({ ingress, egress }) => [...ingress, ...egress]);
  return { sources, connections, connect, items };
}

test('a port with rules on requests is suggested only for requests that have passed', async () => {
  for (const side of [ON_SERVER, ON_CLIENT]) {
    const { connections, connect, items } = open('http', side);
    for (const port of [80, 81]) connect(port);
    connections.requests.add(sampleRequest({ verdict: 'denied' }));
    assert.deepEqual(await items(), ['srv:81', 'guest:81']);
    connections.requests.add(sampleRequest());
    assert.deepEqual(await items(), ['srv:80 GET /public/a', 'srv:81', 'guest:80 GET /public/a', 'guest:81']);
  }
});

test('an open connection is left out if it has rules on requests, but not for a check of the server name', async () => {
  const live = [{ ...FLOW, replied: true, closing: false } as object as Connection];
  assert.deepEqual(await open('kafka', ON_SERVER, live).items(), []);
  assert.deepEqual(await open('tls', ON_CLIENT, live).items(), ['srv:80', 'guest:80']);
});

test('fails if a running host does not answer', async () => {
  const others = sketchOf<Pick<SuggestSources, 'cluster'>>({
    cluster: { nodes: { list: () => [{ name: 'b', isLocal: false }] } },
  });
  await assert.rejects(collectSuggestions({ ...open('http', ON_SERVER).sources, ...others }, QUERY), {
    code: 'CLUSTER_UNREACHABLE',
    message: 'read the connections of host b: no answer',
  });
});

test('a suggestion has the connections whose events had not been read when it was asked for', async () => {
  const { connections, connect, items } = open('http', ON_SERVER);
  connections.onQuery.add(() => connect(81));
  assert.deepEqual(await items(), ['srv:81', 'guest:81']);
});
