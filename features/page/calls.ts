/**
 * The calls that the web page can make, by path. Each is a call of the agent's API, with only those parameters that the
 * page may choose. `weir ui` serves the reads, and the permanent page also serves the changes.
 */
import type { Client } from '../../base/command/index.ts';
import type { api, OperationId } from '../../base/core/index.ts';
import { coverageLines, suggestionCoverage } from '../../observe/cli.ts';

/** The list to which the page adds what it blocks. It is the default of `weir block add`. */
const MANUAL_LIST = 'manual';

export type Read = (client: Client, query: URLSearchParams) => Promise<unknown>;
/** `body` is the browser's JSON, which the agent checks. */
export type Change = (client: Client, body: never) => Promise<unknown>;

/** Returns a `Read` that calls an operation without parameters, and passes its response on unchanged. */
const forwarded =
  (operation: OperationId): Read =>
  (client) =>
    client.call(operation);

/** Returns the period that the user has chosen. */
const secondsIn = (query: URLSearchParams): number => Number(query.get('seconds') ?? 3600);

/** Returns the history, with the same sentences on the time that it covers as the commands print. */
const history: Read = async (client, query) => {
  const found = await client.call('getHistory', { query: { seconds: secondsIn(query) } });
  return { ...found, coverage: coverageLines(found, secondsIn(query)) };
};

const activity: Read = async (client, query) => {
  const seconds = secondsIn(query);
  const found = await client.call('getActivity', { query: { name: query.get('name') ?? '', seconds } });
  return { ...found, coverage: coverageLines(found, seconds) };
};

/** Returns the entries of the list `manual`. Downloaded lists can have millions, so the page gets only their sizes. */
const manualEntries: Read = async (client) => {
  const lists = await client.call('listBlockLists');
  const exists = lists.some(({ name }) => name === MANUAL_LIST);
  return exists ? client.call('getBlockList', { id: MANUAL_LIST }) : [];
};

/** The browser makes these calls with GET. */
export const READS: ReadonlyMap<string, Read> = new Map<string, Read>([
  ['v1/block/lists', forwarded('listBlockLists')],
  ['v1/block/manual', manualEntries],
  ['v1/bridges/preview', (client) => client.call('previewBridges', { query: { allHosts: true } })],
  ['v1/connections', forwarded('listOpenConnections')],
  ['v1/containers', forwarded('listContainers')],
  ['v1/endpoints', (client) => client.call('listEndpoints', { query: { scope: 'cluster' } })],
  ['v1/firewall', forwarded('getFirewall')],
  [
    'v1/flows/explain',
    async (client, query) =>
      client.call('explainFlow', { body: JSON.parse(query.get('flow') ?? '{}') as api.Flow }),
  ],
  ['v1/flows/hosts', forwarded('flowHosts')],
  ['v1/history', history],
  ['v1/history/activity', activity],
  ['v1/nodes', forwarded('listNodes')],
  ['v1/policy', forwarded('getPolicy')],
  ['v1/policy/history', forwarded('getPolicyHistory')],
  [
    'v1/policy/revision',
    (client, query) => client.call('getPolicyRevision', { id: String(Number(query.get('number'))) }),
  ],
  [
    'v1/policy/suggestions',
    (client, query) => client.call('suggestPolicy', { query: { seconds: secondsIn(query) } }),
  ],
  ['v1/policy/suggestions/coverage', (client, query) => suggestionCoverage(client, secondsIn(query))],
  [
    'v1/policy/trace',
    async (client, query) => {
      const body = JSON.parse(query.get('request') ?? '{}') as api.TraceRequest;
      // The map traces each denial, and needs no explanation, which has a line for each rule of the host.
      return { verdict: (await client.call('tracePolicy', { body })).verdict };
    },
  ],
  ['v1/protection', forwarded('getProtection')],
  ['v1/protection/export', forwarded('exportProtection')],
  ['v1/review', (client, query) => client.call('getReview', { query: { outside: query.has('outside') } })],
  ['v1/status', forwarded('getStatus')],
]);

/** The browser makes these calls with POST. Each uses the route of its command. */
export const CHANGES: ReadonlyMap<string, Change> = new Map<string, Change>([
  [
    'v1/block/manual',
    (client, body: api.BlockEdit) =>
      client.call('editBlockList', { id: MANUAL_LIST, query: { allHosts: true }, body }),
  ],
  ['v1/bridges', (client, body: api.BridgesChoice) => client.call('setBridges', { body })],
  ['v1/cuts', (client, body: api.CutRequest) => client.call('changeCuts', { body })],
  [
    'v1/policy/revert',
    (client, { revision }: { revision: number }) =>
      client.call('revertPolicy', { query: { revision: revision } }),
  ],
  ['v1/protection', (client, body: api.ProtectionRequest) => client.call('changeProtection', { body })],
  ['v1/review', (client, body: api.ReviewDecision) => client.call('decideReview', { body })],
]);
