/**
 * The formats of the Kafka requests that weir's Kafka proxy knows, and of their responses. The proxy needs them to find
 * the topics of a request, which rules restrict, and to answer a denied request as a broker would.
 *
 * Each format is a "layout" in the notation of layout.ts: a field is `name:type@versions`, and brackets enclose the
 * fields of a list's items. For example, `acks:i16 string@3+ topics:[topic]` is a number named `acks`, an unnamed
 * string from version 3 on, and a list of topic names. `throttle`, `error`, `topic` and `index` are abbreviations for
 * common fields.
 *
 * A request's layout is described only up to the last field that the proxy needs, mostly its topics. To deny a request,
 * the proxy writes the response layout, and copies the values of the request's fields that have the same names. The
 * supported versions end before those that name topics only by ID: brokers still accept the older ones, and the proxy
 * need not track IDs.
 */
import { parseFields } from './layout.ts';
import type { Layout } from './layout.ts';

export const API = { produce: 0, fetch: 1, metadata: 3, saslHandshake: 17, apiVersions: 18 } as const;

/** Takes the place of the layout of a request that can concern any topic. */
const UNINSPECTED = undefined;
/** Takes the place of the first flexible version, for a request that has none. */
const NEVER = Infinity;
/** This and the following constants are parts that several layouts share. */
const ERROR = 'throttle error';
const MESSAGE = 'throttle error string?';
const RESOURCE = 'resourceType:i8 resource:string';
const ALTERED = `throttle resources:[error string? ${RESOURCE}]`;
const ERRORS = 'topics:[topic partitions:[index error]]';
const INDEXES = 'topics:[topic partitions:<index>]';
const OFFSETS = 'topics:[topic partitions:[index i64 i32@5+ string error]]';
const MEMBERSHIP = `${MESSAGE} string? i32 i32 i8`;

/**
 * One kind of request: its API key, the highest version that the proxy knows, the first "flexible" version (Kafka's
 * term for the encoding with varint lengths and tagged fields), and the two layouts. An empty request layout means that
 * the request names no topic.
 */
type Row = [
  key: number,
  maxVersion: number,
  firstFlexible: number,
  request: string | undefined,
  response: string,
];

// prettier-ignore
const ROWS: Row[] = [
  // Produce, Fetch, ListOffsets, Metadata
  [0, 12, 9, 'string@3+ acks:i16 i32 topics:[topic partitions:[index bytes]]',
    'topics:[topic partitions:[index error i64 i64@2+ i64@5+ []@8+ string?@8+]] throttle@1+'],
  [1, 12, 12,
    'i32 i32 i32 i32@3+ i8@4+ i32@7+ epoch:i32@7+ topics:[topic partitions:[index i32@9+ i64 i32@12+ i64@5+ i32]]',
    'throttle@1+ sessionError:i16@7+ zero:i32@7+ topics:[topic partitions:[index error i64 i64@4+ i64@5+ []@4+ i32@11+ bytes]]'],
  [2, 10, 6, 'i32 i8@2+ topics:[topic partitions:[index i32@4+ i64 i32@0]]',
    'throttle@2+ topics:[topic partitions:[index error []@0 i64@1+ i64@1+ i32@4+]]'],
  [3, 13, 9, 'topics:[id:uuid@10+ topic] bool@4+ bool@8-10 bool@8+',
    `throttle@3+ [i32 string i32 string?@1+] string?@2+ i32@1+
    topics:[error topic id:uuid@10+ bool@1+ [i16 i32 i32 i32@7+ i32s i32s i32s@5+] zero:i32@8+] zero:i32@8-10 error@13+`],
  // OffsetCommit, OffsetFetch, FindCoordinator
  [8, 9, 8, 'string i32@1+ string@1+ string@7+ i64@2-4 topics:[topic partitions:[index i64 i32@6+ i64@1 string]]',
    `throttle@3+ ${ERRORS}`],
  [9, 9, 6, `string@0-7 ${INDEXES}@0-7 groups:[group:string string@9+ i32@9+ ${INDEXES}]@8+`,
    `throttle@3+ ${OFFSETS}@0-7 error@2-7 groups:[group:string ${OFFSETS} error]@8+`],
  [10, 6, 3, 'string@0-3 i8@1+ keys:<key:string>@4+',
    'throttle@1+ error@0-3 string?@1-3 i32@0-3 string@0-3 i32@0-3 keys:[key:string i32 string i32 error string?]@4+'],
  // JoinGroup, Heartbeat, LeaveGroup, SyncGroup, DescribeGroups, ListGroups
  [11, 9, 6, '', 'throttle@2+ error i32 string?@7+ string string bool@9+ string []'],
  [12, 4, 4, '', 'throttle@1+ error'],
  [13, 5, 4, '', 'throttle@1+ error []@3+'],
  [14, 5, 4, '', 'throttle@1+ error string?@5+ string?@5+ bytes'],
  [15, 6, 5, 'groups:<group:string>',
    'throttle@1+ groups:[error string?@6+ group:string string string string [] zero:i32@3+]'],
  [16, 5, 3, '', 'throttle@1+ error []'],
  // SaslHandshake, ApiVersions
  [17, 1, NEVER, '', 'error []'],
  [18, 4, 3, '', 'error apis:[key:i16 min:i16 max:i16] throttle@1+'],
  // CreateTopics, DeleteTopics, DeleteRecords
  [19, 7, 5, 'topics:[topic i32 i16 [i32 i32s] [string string]]',
    'throttle@2+ topics:[topic uuid@7+ error string?@1+ i32@5+ i16@5+ []@5+]'],
  [20, 5, 4, 'topics:<topic>', 'throttle@1+ topics:[topic error string?@5+]'],
  [21, 2, 2, 'topics:[topic partitions:[index i64]]', 'throttle topics:[topic partitions:[index i64 error]]'],
  // InitProducerId, OffsetForLeaderEpoch, AddPartitionsToTxn, AddOffsetsToTxn, EndTxn, TxnOffsetCommit
  [22, 6, 2, '', `${ERROR} i64 i16 i64@6+ i16@6+`],
  [23, 4, 4, 'i32@3+ topics:[topic partitions:[index i32@2+ i32]]',
    'throttle@2+ topics:[topic partitions:[error index i32@1+ i64]]'],
  [24, 5, 3, `transactions:[id:string i64 i16 bool ${INDEXES}]@4+ string@0-3 i64@0-3 i16@0-3 ${INDEXES}@0-3`,
    `throttle error@4+ transactions:[id:string ${ERRORS}]@4+ ${ERRORS}@0-3`],
  [25, 4, 3, '', ERROR],
  [26, 5, 3, '', `${ERROR} i64@5+ i16@5+`],
  [28, 5, 3, 'string string i64 i16 i32@3+ string@3+ string@3+ topics:[topic partitions:[index i64 i32@2+ string]]',
    `throttle ${ERRORS}`],
  // DescribeAcls, CreateAcls, DeleteAcls, DescribeConfigs, AlterConfigs, DescribeLogDirs
  [29, 3, 2, UNINSPECTED, `${MESSAGE} []`],
  [30, 3, 2, `resources:[${RESOURCE} pattern:i8@1+ string string i8 i8]`, 'throttle resources:[error string?]'],
  [31, 3, 2, `resources:[${RESOURCE} pattern:i8@1+ string string i8 i8]`, 'throttle resources:[error string? []]'],
  [32, 4, 4, `resources:[${RESOURCE} <string>]`, `throttle resources:[error string? ${RESOURCE} []]`],
  [33, 2, 2, `resources:[${RESOURCE} [string string]]`, ALTERED],
  [35, 4, 2, UNINSPECTED, 'throttle error@3+ []'],
  // SaslAuthenticate, CreatePartitions, DeleteGroups, ElectLeaders, IncrementalAlterConfigs
  [36, 2, 2, '', 'error string? bytes zero:i64@1+'],
  [37, 3, 2, 'topics:[topic i32 [i32s]]', 'throttle topics:[topic error string?]'],
  [42, 2, 2, 'groups:<group:string>', 'throttle groups:[group:string error]'],
  [43, 2, 2, `i8@1+ ${INDEXES}`, 'throttle error@1+ topics:[topic partitions:[index error string?]]'],
  [44, 1, 1, `resources:[${RESOURCE} [string i8 string]]`, ALTERED],
  // AlterPartitionReassignments, ListPartitionReassignments, OffsetDelete, DescribeClientQuotas, DescribeUserScramCredentials
  [45, 1, 0, UNINSPECTED, 'throttle bool@1+ error string? []'],
  [46, 0, 0, UNINSPECTED, `${MESSAGE} []`],
  [47, 0, NEVER, 'string topics:[topic partitions:[index]]', `error throttle ${ERRORS}`],
  [48, 1, 1, '', `${MESSAGE} []`],
  [50, 0, 0, '', `${MESSAGE} []`],
  // DescribeCluster, DescribeProducers, DescribeTransactions, ListTransactions
  [60, 2, 0, '', `${MESSAGE} i8@1+ string i32 [] zero:i32`],
  [61, 0, 0, INDEXES, 'throttle topics:[topic partitions:[index error string? []]]'],
  [65, 0, 0, 'ids:<id:string>', 'throttle ids:[error id:string string i32 i64 i64 i16 []]'],
  [66, 2, 0, '', `${ERROR} [] []`],
  // ConsumerGroupHeartbeat, ConsumerGroupDescribe, GetTelemetrySubscriptions, PushTelemetry
  [68, 1, 0, 'string string i32 string string i32 subscribed:<topic> regex:string@1+', MEMBERSHIP],
  [69, 1, 0, 'groups:<group:string>', 'throttle groups:[error string? group:string string i32 i32 string [] zero:i32]'],
  [71, 0, 0, '', `${ERROR} uuid i32 [] i32 i32 bool []`],
  [72, 0, 0, '', ERROR],
  // ListConfigResources, DescribeTopicPartitions, ShareGroupHeartbeat, ShareFetch, ShareAcknowledge
  [74, 1, 0, UNINSPECTED, `${ERROR} []`],
  [75, 0, 0, 'described:[topic]', 'throttle described:[error topic uuid bool [] zero:i32] i8'],
  [76, 1, 0, 'string string i32 string subscribed:<topic>', MEMBERSHIP],
  [78, 1, 0, UNINSPECTED, `${MESSAGE} zero:i32@1+ [] []`],
  [79, 1, 0, UNINSPECTED, `${MESSAGE} [] []`],
];

/** One version of a request. */
export interface Message {
  /** The layout of the request. Absent if the proxy cannot tell which topics the request concerns. */
  request: Layout | undefined;
  response: Layout;
}

const BY_KEY = new Map(ROWS.map((row) => [row[0], { row, versions: [] as Message[] }]));

/** Returns the highest version of a request that the proxy knows, if any. */
export function highestVersion(apiKey: number): number | undefined {
  return BY_KEY.get(apiKey)?.row[1];
}

export function messageSchema(apiKey: number, version: number): Message | undefined {
  const known = BY_KEY.get(apiKey);
  if (known === undefined || version < 0 || version > known.row[1]) return undefined;
  const [, , firstFlexible, request, response] = known.row;
  const layout = (text: string): Layout => ({
    fields: parseFields(text, version),
    isFlexible: version >= firstFlexible,
  });
  return (known.versions[version] ??= {
    request: request === undefined ? undefined : layout(request),
    response: layout(response),
  });
}
