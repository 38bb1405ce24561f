/**
 * Decides whether policy allows a Kafka request, for rules such as `kafka:9092 produce orders`. It knows the names of
 * Kafka's request types (API keys), and which of them the roles `produce` and `consume` need. The proxy loads this
 * file, so it imports little.
 *
 * The rules come in "layers", one for each source, such as a container's label or a network's option. A "clause" is one
 * rule in a layer, and a request must match a clause of every layer (filter.ts).
 */
import type { KafkaRule } from '../rule.ts';
import type { Clause } from './filter.ts';
import { decideLayers } from './layers.ts';
import type { KafkaRequest, RequestVerdict } from './request.ts';

/** The names of the requests, indexed by API key. */
const NAMES = `produce fetch listoffsets metadata leaderandisr stopreplica updatemetadata controlledshutdown
  offsetcommit offsetfetch findcoordinator joingroup heartbeat leavegroup syncgroup describegroups listgroups
  saslhandshake apiversions createtopics deletetopics deleterecords initproducerid offsetforleaderepoch
  addpartitionstotxn addoffsetstotxn endtxn writetxnmarkers txnoffsetcommit describeacls createacls deleteacls
  describeconfigs alterconfigs alterreplicalogdirs describelogdirs saslauthenticate createpartitions
  createdelegationtoken renewdelegationtoken expiredelegationtoken describedelegationtoken deletegroups electleaders
  incrementalalterconfigs alterpartitionreassignments listpartitionreassignments offsetdelete describeclientquotas
  alterclientquotas describeuserscramcredentials alteruserscramcredentials vote beginquorumepoch endquorumepoch
  describequorum alterpartition updatefeatures envelope fetchsnapshot describecluster describeproducers
  brokerregistration brokerheartbeat unregisterbroker describetransactions listtransactions allocateproducerids
  consumergroupheartbeat consumergroupdescribe controllerregistration gettelemetrysubscriptions pushtelemetry
  assignreplicastodirs listconfigresources describetopicpartitions sharegroupheartbeat sharegroupdescribe sharefetch
  shareacknowledge addraftvoter removeraftvoter updateraftvoter initializesharegroupstate readsharegroupstate
  writesharegroupstate deletesharegroupstate readsharegroupstatesummary streamsgroupheartbeat streamsgroupdescribe
  describesharegroupoffsets altersharegroupoffsets deletesharegroupoffsets`.split(/\s+/);

/** The key of each request by its name in lower case, and by the other names that Cilium and Kafka 4.0 use. */
export const KAFKA_API_KEYS: ReadonlyMap<string, number> = new Map([
  ...NAMES.map((name, key) => [name, key] as const),
  ['offsets', 2],
  ['listclientmetricsresources', 74],
]);

/** Returns the name of a request, or its key as text if it is unknown. */
export function kafkaApiName(apiKey: number): string {
  return NAMES[apiKey] ?? String(apiKey);
}

function toApiKeys(names: string): ReadonlySet<number> {
  return new Set(names.split(/\s+/).map((name) => NAMES.indexOf(name)));
}

const EVERY_CLIENT = 'apiversions saslhandshake saslauthenticate metadata';
const EVERY_ROLE = `${EVERY_CLIENT} findcoordinator gettelemetrysubscriptions pushtelemetry`;
const BASIC_KEYS = toApiKeys(EVERY_CLIENT);
/**
 * TxnOffsetCommit moves a group's offsets, as OffsetCommit does. AddOffsetsToTxn moves none: it only adds the group's
 * coordinator to the producer's transaction.
 */
const ROLE_KEYS = {
  produce: toApiKeys(`${EVERY_ROLE} produce initproducerid addpartitionstotxn addoffsetstotxn endtxn`),
  consume: toApiKeys(
    `${EVERY_ROLE} fetch listoffsets offsetcommit offsetfetch joingroup heartbeat leavegroup syncgroup
    txnoffsetcommit offsetforleaderepoch consumergroupheartbeat sharegroupheartbeat sharefetch shareacknowledge`,
  ),
};

/** A request with several topics passes a layer if each of them is allowed by one of its clauses. */
export function decideKafka(layers: readonly Clause<KafkaRule>[][], request: KafkaRequest): RequestVerdict {
  const topics = request.topics.length === 0 ? [undefined] : request.topics;
  return decideLayers(layers, (layer) => {
    let first: Clause<KafkaRule> | undefined;
    for (const topic of topics) {
      const clause = layer.find(({ match }) => allows(match, request, topic));
      if (clause === undefined) return undefined;
      first ??= clause;
    }
    return first;
  });
}

function allows(rule: KafkaRule, request: KafkaRequest, topic: string | undefined): boolean {
  if (rule.topic !== undefined && topic !== undefined && rule.topic !== topic) return false;
  if (rule.clientID !== undefined && rule.clientID !== request.clientID) return false;
  if (rule.apiVersion !== undefined && Number(rule.apiVersion) !== request.apiVersion) return false;
  if (rule.role !== undefined) return ROLE_KEYS[rule.role].has(request.apiKey);
  if (rule.apiKey !== undefined) return KAFKA_API_KEYS.get(rule.apiKey) === request.apiKey;
  // A rule with only a topic allows the requests for that topic, and of those without a topic only what every client needs.
  return rule.topic === undefined || topic !== undefined || BASIC_KEYS.has(request.apiKey);
}
