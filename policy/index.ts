/**
 * Network policy: translates rules on labels into entries of the datapath's policy map. Pure functions: no I/O, no
 * clock.
 *
 * `parsePolicy` accepts a file completely or rejects it with file, line, path and a hint. It never ignores a field.
 * `resolve` computes the map entries of an endpoint, `decide` looks them up as the datapath does, and features/trace/ uses
 * both, so a trace always agrees with the datapath.
 *
 * All allowed traffic has an entry, also what the default isolation allows. An endpoint without entries is denied
 * everything.
 *
 * Messages and docs say "entry" for an element of a label, or of a rule's `ingress` or `egress` list. The code calls it
 * an "item", to tell it from an entry of a map.
 */
export {
  checkItems,
  checkPolicyLabels,
  checkPolicyTexts,
  checkRestriction,
  DeclaredRules,
  denialsOfText,
  doubtsAbout,
  guestRuleLabel,
  imageRuleLabels,
  isPolicyKey,
  POLICY_KEYS,
  type PolicyLabelsMode,
  type PolicyTexts,
  readPolicyTexts,
  ruleOfTexts,
} from './declared/declared-rules.ts';
export {
  type Preset,
  PRESET_NAME,
  type PresetFile,
  Presets,
  isPreset,
  presetsIn,
  presetVersion,
  unwantedEntry,
} from './declared/presets.ts';
export {
  ANY_NAME,
  ENTITIES,
  isPeerName,
  parseItem,
  type PeerItem,
  PROJECT_LABEL,
  SERVICE_LABELS,
  splitItem,
  STACK_LABEL,
} from './declared/peer-text.ts';
export {
  compacted,
  compile,
  withCidrs,
  withCluster,
  withoutRules,
  withRules,
  withSite,
} from './resolve/compile.ts';
export type { CompiledPolicy } from './resolve/compiled-policy.ts';
export { claimMode } from './resolve/authentication.ts';
export { clusterDnsSelectors } from './resolve/cluster-dns.ts';
export { EndpointIndex } from './resolve/endpoint-index.ts';
export {
  type Peer,
  type PolicyContext,
  type PolicyMode,
  hasPolicy,
  isOtherMachine,
  isOutside,
  peerMeshNetworks,
  shareOpenNetwork,
} from './resolve/isolation.ts';
export {
  byPeer,
  CONNECTIONS,
  type Direction,
  type Match,
  FRONTEND_PEERS,
  PEER_ANY,
  PEER_BROADCAST,
  PEER_DNS,
  PEER_HIDDEN,
  PEER_OPEN,
  PEER_FRONTEND,
  PEER_NETWORK,
  type PolicyEntry,
} from './resolve/entry.ts';
export {
  DISTANCES,
  type Distance,
  lookUp,
  lookupOrder,
  type RequestEntry,
  type RequestKey,
} from './resolve/request-entry.ts';
export { denyingRule } from './verdict/denying-rule.ts';
export { allowsDns, decide } from './resolve/decide.ts';
export {
  acceptsQuery,
  lookupDenials,
  resolvableNames,
  verdictWithoutSecrets,
} from './resolve/decide-name.ts';
export { interceptedNames } from './resolve/intercepted-names.ts';
export { METADATA } from './resolve/metadata-addresses.ts';
export { deleteRules, mergeRules, selectRules } from './merge.ts';
export { FRAMING } from './parse/header-match.ts';
export { type ApiObject, type ApiPolicy, parseApiObject } from './parse/api-object.ts';
export { ALL_PODS, podsIn } from './parse/api-selector.ts';
export { API_VERSIONS } from './parse/kubernetes-object.ts';
export { intersectSelectors } from './parse/kubernetes-selector.ts';
export { Selector } from './resolve/selector.ts';
export type {
  CidrRange,
  EgressItem,
  Entity,
  IngressItem,
  LabelSelector,
  PortSpec,
  ServiceSelector,
} from './rule.ts';
export { readDocuments } from './parse/document.ts';
export type { Field } from './parse/field.ts';
export { members } from './parse/shape.ts';
export { parsePolicy } from './parse/parse.ts';
export { type Grants, type GrantTable, NameGrants } from './resolve/name-grants.ts';
export { type NamedPeer, NamedPeers } from './resolve/named-peers.ts';
export { PeerIndex, type Resolution, resolver, SubjectPolicy } from './resolve/resolve.ts';
export { rulesNeedingEncryption } from './report/rule-report.ts';
export { type RuleReport, containerNamesIn, usedLabelKeys, reportRules } from './report/rule-report.ts';
export type { HostState } from './report/rule-warning.ts';
export type { FrontendKind, HeaderMatch, HttpRule, KafkaRule, Rule } from './rule.ts';
export type { Clause, HttpFilter, RequestFilter, RequestKind, TlsFilter } from './requests/filter.ts';
export {
  type NameTreatment,
  type Interception,
  interceptedPatterns,
  interceptsMore,
  NO_SNI,
  otherProtocolRule,
  passesOtherProtocols,
  treatName,
  passthroughFilter,
} from './requests/server-name.ts';
export { commonSelectors, exampleName, hostPattern, selectsName } from './resolve/dns-name.ts';
export { bindingProblem, secretProblem, type SecretUse } from './secret-use.ts';
export { type ProjectClash, projectClash } from './declared/project-clash.ts';
export { checkOtherKeys } from './declared/label-keys.ts';
export { denialHint } from './declared/denial-hint.ts';
export { mistakesIn, type RuleMistake, ruleMistake } from './declared/rule-mistake.ts';
export {
  checkExemptNames,
  checkSandboxLabels,
  INSPECT_KEY,
  type InspectionTerms,
  inspectLabels,
  LABEL_TERMS,
  ONLY_LABELS,
  onlyLabels,
  rejectsDenied,
  sandboxLabels,
} from './declared/sandbox-labels.ts';
export { firewallLabel, parseFirewallRule } from './declared/firewall-rule.ts';
export { type ProtectEntry, protectEntryText, protectLines, type ProtectScope } from './protect-record.ts';
export { isProtectRule, PROTECT_LABEL, protectRecord, withDeniedNames } from './protected-rules.ts';
export { PING, withListedNames } from './declared/listed-names.ts';
export { isDeclared } from './declared/origin.ts';
export { isPortName, sharesTcpPort } from './parse/ports.ts';
export {
  AMBIGUOUS_PATH,
  getsSecret,
  mayShareAPath,
  SECRET_PORT,
  secretEgressItems,
} from './secret-target.ts';
export { secretNames, secretPaths, type SecretTarget, secretTarget } from './secret-target.ts';
export {
  hasSecret,
  secretLabels,
  labelledSecrets,
  isSecretName,
  isSecretReference,
  splitSecretReference,
  SECRETS_KEY,
} from './declared/secret-label.ts';
export { parseOperations, parseRequest, splitItems } from './declared/request-text.ts';
export type { HttpRequest, KafkaRequest, Request, RequestVerdict } from './requests/request.ts';
export { defaultDenyOrigins, proxyDenialOrigins } from './declared/default-deny.ts';
export type { ProxyLimits } from './requests/proxy-limits.ts';
export { allowsEveryRequest, headerChanges, ruleHeaderMatches } from './requests/http.ts';
export { type Spelling, SPELLINGS } from './requests/spellings.ts';
export { pathProblem, targetHint, compileTarget } from './requests/target.ts';
export { parsePattern } from './requests/pattern.ts';
export { decideKafka, KAFKA_API_KEYS, kafkaApiName } from './requests/kafka.ts';
export { decideRequest } from './requests/match.ts';
export { lineToPcre, literalToPcre, patternToPcre } from './requests/pcre.ts';
export { patternToRe2 } from './requests/re2.ts';
export { complementToRe2 } from './requests/complement.ts';
export { splitPortRule } from './requests/port-rule.ts';
export { usedRequestKinds } from './requests/kinds.ts';
export { filterContent, filterText } from './requests/filter-text.ts';
export type { CompiledRule } from './resolve/compiled-policy.ts';
export { differsBetween, RuleIndex, rulesNaming } from './resolve/rule-index.ts';
export {
  allowedProxyWarning,
  allowedProxyWarnings,
  type ProxyHost,
  type ProxyVariable,
  findProxyVariables,
} from './report/proxy-variables.ts';
export { ALLOW_LABEL, exampleOfItem, mayCover } from './declared/allows.ts';
export { decideHost, type HostQuery } from './host/decide-host.ts';
export { type Openness, opennessCheck } from './host/open-to.ts';
export { resolveHost } from './host/host-entries.ts';
export type { OwnPorts } from './host/open-ports.ts';
export { hostPolicyFrom, compileHostPolicy, namedSets } from './host/host-policy.ts';
export type { HostClient, HostEntry, HostPolicy, HostVerdict } from './host/host-policy.ts';
export { type Host, isHostRule, type NumberedRule, selectsHost } from './host/host-rules.ts';
export { coversPort, hasAllPorts, type HostPorts } from './host/open-ports.ts';

// For features/trace/, which repeats the steps of a decision to explain them.
export type { Denial } from './declared/denial-hint.ts';
export type { Inside } from './requests/filter.ts';
export type { TlsRequest } from './requests/request.ts';
export type { CompiledItem } from './resolve/compiled-policy.ts';
export type { Decision, Query } from './resolve/decide.ts';
export { type PortSet, type Verdict } from './resolve/entry.ts';
export { classifyPeer, openGroups } from './resolve/isolation.ts';
export { NameSelectors } from './resolve/name-selectors.ts';
export { decideFilter } from './resolve/request-entry.ts';
export { resolve } from './resolve/resolve.ts';
export type { PortRule } from './rule.ts';
export { type KnownSecret, type SecretLookup } from './secret-use.ts';
export { trace, PROTOCOLS } from './verdict/trace.ts';
export { bothElsewhere, resolveTracePeers } from './verdict/trace-peers.ts';
export type { TraceQuery, TracePort, TraceResult } from './verdict/query.ts';
export { protectLabels } from './advice/rule-home.ts';
export { isBareName, labelValues, serviceSelector } from './advice/peers.ts';

export { DOCKER_HOST, LABEL_METHODS, MAX_DNS_NAMES } from './advice/allowance.ts';
export { type NamedContainer, type WeakDenial, weakDenials } from './declared/denied-containers.ts';
export { type Place, PLACE_LABEL, placeLabel } from './declared/denied-places.ts';
export {
  checkDenials,
  denialsAtContainer,
  DENY_KEY,
  DENY_LABEL,
  denyLabels,
  holdsAtHosts,
  ineffectiveDenials,
  type NameDenial,
  narrowDenials,
} from './declared/egress-deny.ts';
export { ENDED_LABEL } from './declared/sandbox-labels.ts';
export {
  type Denials,
  denialsOfName,
  deniedMethods,
  deniedPaths,
  hasRequest,
  SPELLED,
} from './requests/denials.ts';
export { BODY_HEADER } from './requests/http.ts';
export { findDenial, type LookupDenial } from './resolve/lookup-denial.ts';
export { isServicePeer, servicePeer } from './resolve/service-peer.ts';
export { ownEntitiesIn } from './own-entities.ts';
export { internetHas, type Site, siteOf } from './resolve/internet.ts';
export { PUBLIC_NAMES } from './resolve/dns-name.ts';
export {
  isOnInternet,
  isPublicAddress,
  selectorsAt,
  siteRanges,
  externalTest,
} from './resolve/public-address.ts';
export type { DeniedName } from './rule.ts';
export { fieldKey, IN_QUERY, secretBindings } from './secret-use.ts';
export {
  type Body,
  FIELD_METHODS,
  type Operations,
  operationWords,
  SERVER_WIDE,
  STREAM_TYPES,
} from './requests/operations.ts';
export { LEARN_ITEM } from './declared/implied-rules.ts';
export { findBridgePath } from './verdict/bridge-path.ts';
export { ANY_PUSH, FORGE_SITES, openedAtForge, REPOSITORY_API } from './advice/forges.ts';
export { STORED_FILES } from './advice/path-pattern.ts';
export { includesPattern, patternsOverlap } from './requests/compare-patterns.ts';
export { withArguments } from './declared/preset-arguments.ts';
export { allowsBody } from './requests/operations.ts';
