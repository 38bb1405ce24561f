/**
 * Decides whether weir's DNS proxy answers a container's query itself, refuses it, or forwards it to a server. UDP and
 * TCP share this code.
 *
 * weir answers the names of its services and containers. With a rule such as `weir.egress=example.com`, it refuses all
 * names that no rule allows, so that they reach no server. The code of a refusal is REFUSED, or NXDOMAIN where REFUSED
 * would stall the client or end its search through the search domains. A service that may send mail gets SERVFAIL,
 * because after NXDOMAIN it would return the mail for good.
 */
import { UDP } from '../../../base/core/index.ts';
import { answerQuery, answerWithAll, type Resolve } from './answer.ts';
import {
  failureResponse,
  hasEdnsAt,
  HEADER,
  isPlainQuery,
  parseQuestion,
  questionType,
  refusalResponse,
} from './message.ts';
import { type ClientPort, type NameRules, orIgnore, passes, reportAndDeliver } from './name-rules.ts';

/** The record types whose answers can contain addresses: A, AAAA, SVCB, HTTPS and ANY. */
const ADDRESS_TYPES = new Set([1, 28, 64, 65, 255]);

/** The time to live in the answers of `answerItself`. */
const TTL_SECONDS = 30;

/** The client of a query, and what is needed to answer it. A route is a server with the client's rules for it. */
export interface QueryClient<Route> {
  client: ClientPort;
  /** Finds the names that weir answers itself. Default: none. */
  resolve?: Resolve;
  /** Called with the response for such a name. */
  onResponse?: ((response: Buffer) => void) | undefined;
  /** Returns the refusal of a query whose name is on a block list, else undefined. */
  refuseBlocked?: ((query: Buffer) => Buffer | undefined) | undefined;
  /** Returns the servers that the container may query, each with its rules. */
  routes: () => readonly Route[];
}

/**
 * Returns the response for a name that weir resolves itself, or the refusal of a query that no rule allows. Otherwise
 * it returns the servers to try, in order; none if the container has none.
 */
export function handleQuery<Route extends { rules: NameRules }>(
  query: Buffer,
  options: QueryClient<Route>,
): Buffer | readonly Route[] {
  const ownResponse = options.resolve && answerQuery(query, options.resolve);
  if (ownResponse !== undefined) {
    options.onResponse?.(ownResponse);
    return ownResponse;
  }
  const blocked = options.refuseBlocked?.(query);
  if (blocked !== undefined) return blocked;
  const all = options.routes();
  const routes = all.length > 1 ? preferAllowing(all, parseQuestion(query)?.name ?? '') : all;
  return (routes[0] && refuse(query, routes[0].rules, options.client)) ?? routes;
}

/**
 * Returns the routes whose rules allow a name. If none does, it returns all. The rules of the first route then refuse
 * the query, or only report it in audit mode.
 */
export function preferAllowing<Route extends { rules: NameRules }>(
  routes: readonly Route[],
  name: string,
): readonly Route[] {
  const allowing = routes.filter(({ rules }) => rules.isAllowed(name));
  return allowing.length > 0 ? allowing : routes;
}

/** Returns the response that refuses a query if it is invalid or its name is denied, else undefined. */
export function refuse(query: Buffer, rules: NameRules, client: ClientPort): Buffer | undefined {
  if (query.length < HEADER) return Buffer.alloc(0);
  const question = parseQuestion(query);
  if (question === undefined || !isPlainQuery(query)) return refusalResponse(query, question?.end);
  const [{ name, end }, type] = [question, questionType(query, question)];
  if (passes(name, rules, client)) {
    rules.onForwarded?.(name, client, type);
    return undefined;
  }
  if (rules.isTemporary?.(name, type) === true) return refusalResponse(query, end, 'serverFailure');
  // musl ignores REFUSED and waits for five seconds. It has no EDNS, so such a query over UDP gets NXDOMAIN instead.
  const mayBeMusl = client.protocol === UDP && !hasEdnsAt(query, end);
  return refusalResponse(query, end, mayBeMusl || isSearch(name, rules) ? 'nameError' : 'refused');
}

/**
 * Returns whether a name may be one attempt of a search through the search domains. Such a name gets NXDOMAIN, because
 * a resolver ends its search at REFUSED.
 */
export function isSearch(name: string, rules: NameRules): boolean {
  const domains = rules.searchDomains?.() ?? [];
  return domains.some((domain) => name.endsWith(`.${domain}`) || rules.isAllowed(`${name}.${domain}`));
}

/**
 * Answers an allowed query for a name that is reached through a company's HTTP proxy, whose addresses weir chooses
 * itself. Returns false for any other query, which the DNS server has to answer. Otherwise it calls `reply` later, when
 * the addresses can be used.
 */
export function answerItself(
  query: Buffer,
  rules: NameRules,
  isDatagram: boolean,
  reply: (response: Buffer) => void,
): boolean {
  const question = rules.ownAddresses && parseQuestion(query);
  if (question === undefined || !ADDRESS_TYPES.has(questionType(query, question))) return false;
  const answer = (addresses: readonly string[] | undefined): void => {
    const response =
      (addresses && answerWithAll(query, addresses, isDatagram, TTL_SECONDS)) ?? failureResponse(query);
    reportAndDeliver(response, rules, (refusal) => reply(refusal ?? response));
  };
  const chosen = rules.ownAddresses?.(question.name);
  void chosen?.catch(() => undefined).then((addresses) => orIgnore(() => answer(addresses)));
  return chosen !== undefined;
}
