/**
 * DNS for containers: rules on names, the addresses that they allow, and the servers to which the datapath redirects
 * queries. It also reports the queries of all containers.
 * Guarantees: an address is allowed before the container gets the answer. A query that no rule allows reaches no server.
 * What the proxy does not answer or deny reaches the server unchanged.
 */
export { openDnsProxy } from './dns-proxy.ts';
export { openDockerDns } from './docker-dns.ts';
export type { LearnedName } from './learned/learned-name.ts';
export { type LearnedNames, openLearnedNames } from './learned/learned-names.ts';
export { openLocalNames } from './local-names.ts';
export { answerQuery } from './proxy/answer.ts';
export { DnsProxy } from './proxy/proxy.ts';
export { EarlierAnswers } from './rules/earlier-answers.ts';
export { HostForwarding } from './seen/host-forwarding.ts';
export { openSeenQueries } from './seen/reader.ts';
export { ProxiedNames, type ProxyExceptions } from './rules/proxied-names.ts';
