/**
 * Replays all NetworkDriver calls that two versions of dockerd made. The responses must have the right format, and the
 * state must match a model.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { variants } from '../support/long.ts';
import { type DriverRig, driverRig } from './driver-rig.ts';
import { callPlugin } from './replay-server.ts';
import { DOCKER_VERSIONS, loadScenarios, type RecordedRequest, type Scenario } from './traces.ts';

type Json = Record<string, unknown>;

/** The expected state: everything that was accepted and not deleted. */
interface Model {
  networks: Set<string>;
  endpoints: Map<string, { network: string; addresses: (string | undefined)[]; ports: number[] }>;
  joined: Set<string>;
}

const REFUSALS = /\[(ADDRESSES_REQUIRED|OPTION_UNKNOWN|NETWORK_UNKNOWN|ENDPOINT_UNKNOWN|BAD_REQUEST)\]$/;

const ID = /^[0-9a-z]{25,64}$/;

/** Checks the format of each response. */
const FORMS: Record<string, (response: Json, body: Json) => void> = {
  GetCapabilities: (response) =>
    assert.deepEqual(response, { Scope: 'local', ConnectivityScope: 'global', GwAllocChecker: true }),
  AllocateNetwork: (response) => assert.deepEqual(response, { Options: {} }),
  EndpointOperInfo: (response) => assert.deepEqual(response, { Value: {} }),
  CreateEndpoint: (response, body) => {
    const mac = (body['Interface'] as Json)['MacAddress'];
    if (mac === '')
      assert.match(JSON.stringify(response), /^\{"Interface":\{"MacAddress":"02:77(:[0-9a-f]{2}){4}"\}\}$/);
    else assert.deepEqual(response, { Interface: {} });
  },
  Join: (response) => {
    const { InterfaceName, Gateway, GatewayIPv6, StaticRoutes } = response as {
      InterfaceName: Json;
      Gateway?: string;
      GatewayIPv6?: string;
      StaticRoutes: Json[];
    };
    const gateways = [Gateway && 'Gateway', GatewayIPv6 && 'GatewayIPv6'].filter(Boolean);
    assert.deepEqual(Object.keys(response), [
      'InterfaceName',
      ...gateways,
      'StaticRoutes',
      'DisableGatewayService',
    ]);
    assert.match(String(InterfaceName['SrcName']), /^wc\d+$/);
    assert.deepEqual([InterfaceName['DstPrefix'], response['DisableGatewayService']], ['eth', true]);
    for (const { RouteType, NextHop } of StaticRoutes) assert.deepEqual([RouteType, NextHop], [1, '']);
  },
};

/** Docker deletes a network only after its endpoints, so remaining endpoints no longer exist. */
function deleteNetwork(model: Model, id: string): void {
  model.networks.delete(id);
  for (const [endpoint, { network }] of model.endpoints) {
    if (network !== id) continue;
    model.endpoints.delete(endpoint);
    model.joined.delete(endpoint);
  }
}

/** If an address is used again, its previous endpoint no longer exists, even if Docker has not deleted it. */
function createEndpoint(model: Model, body: Json): void {
  const { Address, AddressIPv6 } = body['Interface'] as Record<string, string>;
  const addresses = [Address, AddressIPv6].filter((address) => address !== undefined && address !== '');
  for (const [endpoint, other] of model.endpoints)
    if (addresses.some((address) => other.addresses.includes(address))) model.endpoints.delete(endpoint);
  model.endpoints.set(String(body['EndpointID']), {
    network: String(body['NetworkID']),
    addresses,
    ports: [],
  });
}

/** Sets the published ports of an endpoint. */
function setPorts(model: Model, endpoint: string, options: Json): void {
  const known = model.endpoints.get(endpoint);
  const portmap = (options['com.docker.network.portmap'] ?? []) as { Port: number }[];
  if (known !== undefined) known.ports = portmap.map(({ Port }) => Port);
}

function applyTo(model: Model, method: string, body: Json): void {
  const [network, endpoint] = [String(body['NetworkID']), String(body['EndpointID'])];
  if (method === 'CreateNetwork') model.networks.add(network);
  if (method === 'DeleteNetwork') deleteNetwork(model, network);
  if (method === 'CreateEndpoint') createEndpoint(model, body);
  if (method === 'Join') model.joined.add(endpoint);
  if (method === 'ProgramExternalConnectivity') setPorts(model, endpoint, body['Options'] as Json);
  if (method === 'RevokeExternalConnectivity') setPorts(model, endpoint, {});
  if (method === 'Leave' || method === 'DeleteEndpoint') model.joined.delete(endpoint);
  if (method === 'DeleteEndpoint') model.endpoints.delete(endpoint);
}

function assertState(rig: DriverRig, model: Model): void {
  const sorted = (keys: Iterable<string>): string[] => [...keys].sort();
  const recorded = [...rig.records.kept.keys()].filter((key) => !key.startsWith('identities/'));
  const expected = [
    ...[...model.networks].map((id) => `networks/${id}`),
    ...[...model.endpoints.keys()].map((id) => `endpoints/${id}`),
  ];
  assert.deepEqual(sorted(recorded), sorted(expected));
  assert.deepEqual(sorted(rig.networks.list().map((network) => network.id)), sorted(model.networks));
  assert.deepEqual(
    sorted(rig.endpoints.list().map((endpoint) => endpoint.key)),
    sorted(model.endpoints.keys()),
  );
  assert.deepEqual(sorted(rig.datapath.specs.keys()), sorted(model.endpoints.keys()));
  const ready = rig.endpoints.list().filter((endpoint) => endpoint.state === 'ready');
  assert.deepEqual(sorted(ready.map((endpoint) => endpoint.key)), sorted(model.joined));
  for (const { key, identity } of ready) assert.equal(rig.datapath.owners.get(key)?.identity, identity);
  const portsOf = (ports: number[]): string => ports.toSorted((a, b) => a - b).join();
  for (const { key, ports } of rig.endpoints.list())
    assert.equal(portsOf(ports.map(({ port }) => port)), portsOf(model.endpoints.get(key)?.ports ?? []));
}

async function call(
  rig: DriverRig,
  model: Model,
  { method, raw, body = {} }: RecordedRequest,
): Promise<string | undefined> {
  const response = await callPlugin(rig.app, method, raw);
  const answer = response.body;
  const name = method.replace('NetworkDriver.', '');
  if ('Err' in answer) {
    assert.match(String(answer['Err']), REFUSALS, `${method} ${raw}`);
    assert.doesNotMatch(String(answer['Err']), /\n/);
    assert.equal(response.status, String(answer['Err']).endsWith('[BAD_REQUEST]') ? 400 : 200);
    return String(answer['Err']);
  }
  assert.equal(response.status, 200);
  (FORMS[name] ?? (() => assert.deepEqual(answer, {}, method)))(answer, body);
  applyTo(model, name, body);
  return undefined;
}

/** Removes the parts of a call that weir rejects, so that the rest of the scenario can run. */
function withoutUnsupported(line: RecordedRequest): RecordedRequest {
  if (line.body === undefined) return line;
  const body = structuredClone(line.body) as Json & { Options?: Json; Interface?: Json };
  if (line.method === 'NetworkDriver.CreateNetwork') {
    const data = body['IPv4Data'] as unknown[];
    if (JSON.stringify(data).includes('"0.0.0.0/0"')) body['IPv4Data'] = [{ Pool: '10.85.0.0/24' }];
    body.Options = { ...body.Options, 'com.docker.network.generic': {} };
  }
  if (body.Interface !== undefined) {
    const isBare = body.Interface['Address'] === '' && body.Interface['AddressIPv6'] === '';
    if (isBare) body.Interface = { ...body.Interface, Address: '10.85.0.77/24' };
    body.Options = Object.fromEntries(
      Object.entries(body.Options ?? {}).filter(([key]) => !key.startsWith('weir.')),
    );
  }
  return { ...line, body, raw: JSON.stringify(body) };
}

async function replay(scenario: Scenario, change: (line: RecordedRequest) => RecordedRequest) {
  const rig = driverRig();
  const model: Model = { networks: new Set(), endpoints: new Map(), joined: new Set() };
  const refused: string[] = [];
  let calls = 0;
  for (const line of scenario.lines) {
    if (line.kind !== 'request' || !line.method.startsWith('NetworkDriver.')) continue;
    if (line.method === 'NetworkDriver.GwAllocCheck') continue; // only for drivers with that capability
    const error = await call(rig, model, change(line));
    if (error !== undefined) refused.push(error);
    calls++;
  }
  assertState(rig, model);
  return { model, refused, calls };
}

for (const version of variants(DOCKER_VERSIONS)) {
  const scenarios = loadScenarios(version);

  test(`dockerd ${version}: every recorded call gets a valid response`, async () => {
    let calls = 0;
    for (const scenario of scenarios) calls += (await replay(scenario, (line) => line)).calls;
    assert.ok(calls > 500, `only ${calls} calls were recorded`);
  });

  for (const scenario of scenarios) {
    test(`dockerd ${version}: ${scenario.name}, supported parts`, async () => {
      const { model, refused } = await replay(scenario, withoutUnsupported);
      const isAboutLostState = (error: string): boolean =>
        /\[(NETWORK_UNKNOWN|ENDPOINT_UNKNOWN|BAD_REQUEST)\]$/.test(error);
      assert.deepEqual(
        refused.filter((error) => !isAboutLostState(error)),
        [],
      );
      for (const id of [...model.networks, ...model.endpoints.keys()]) assert.match(id, ID);
    });
  }
}
