/**
 * Counts flows for Prometheus, by source and destination service. The metrics have the names of those of Hubble,
 * Cilium's tool for flows, such as `hubble_drop_total`.
 *
 * Finding a series by its label values is too slow for every flow. But similar flows share one `FlowKind` object, which
 * has all their names. So a `Tally` first counts the flows of each kind, and `#record` later adds each total to the
 * series.
 */
import {
  type api,
  counter,
  HOST_DROP_REASONS,
  type Metric,
  POLICY_DROP_REASONS,
} from '../../base/core/index.ts';
import type { FlowNames } from '../flow.ts';
import type { FlowKind } from '../occurrence.ts';
import * as label from './label-values.ts';
import { isWorld, Peers } from './peers.ts';
import { Series } from './series.ts';
import { type Events, Tally } from './tally.ts';
import { type EdgeTraffic, TrafficMetrics } from './traffic-metrics.ts';

type Decision = Pick<api.Flow, 'verdict' | 'reason'>;

/** Flows of one kind, with the values of the metric labels `source` and `destination`. */
interface Group extends Events {
  from: string;
  to: string;
}

function series(name: string, help: string, labels: string): Series {
  const type = name.endsWith('_total') ? 'counter' : 'histogram';
  return new Series(type, `hubble_${name}`, help, ['source', 'destination', ...labels.split(' ')]);
}

/** Whether another host counts this flow. A connection between two hosts is counted by the client's host. */
function isCountedElsewhere({ type, verdict, source, node }: FlowKind): boolean {
  return (
    type === 'policy-verdict' && verdict === 'allowed' && source.node !== undefined && source.node !== node
  );
}

/** Returns the label `reporter`: the end whose rules the proxy has applied to the request. */
function reporterLabel({ direction }: FlowKind): string {
  return direction === 'egress' ? 'client' : 'server';
}

export class FlowMetrics {
  readonly #peers = new Peers();
  readonly #traffic = new TrafficMetrics(this.#peers);
  readonly #tally = new Tally<FlowKind>((kind, events) => this.#record(kind, events));
  readonly #series = {
    flows: series(
      'flows_processed_total',
      'Connections, dropped packets, requests and DNS queries',
      'type subtype verdict protocol',
    ),
    world: series('flows_to_world_total', 'Connections and dropped packets to the world', 'protocol verdict'),
    ports: series('port_distribution_total', 'Connections by destination port', 'protocol port'),
    drops: series('drop_total', 'Dropped packets', 'reason protocol'),
    verdicts: series('policy_verdicts_total', 'Decisions of the policy', 'direction match action'),
    queries: series('dns_queries_total', 'DNS queries', 'qtypes'),
    responses: series('dns_responses_total', 'DNS responses', 'qtypes rcode'),
    http: series('http_requests_total', 'HTTP and gRPC requests', 'method protocol status reporter'),
    httpSeconds: series('http_request_duration_seconds', 'Time until the response began', 'method reporter'),
    kafka: series('kafka_requests_total', 'Kafka requests, by topic', 'topic api_key error_code reporter'),
    kafkaSeconds: series(
      'kafka_request_duration_seconds',
      'Time until the response began',
      'topic api_key reporter',
    ),
  };

  add(kind: FlowKind, latencyMs?: number): void {
    this.#tally.add(kind, latencyMs);
  }

  addTraffic(counts: readonly EdgeTraffic[], names: FlowNames): void {
    for (const count of counts) this.#traffic.add(count, names);
  }

  /** Deletes the series of containers that are gone. Call it every few seconds, with the names of all containers. */
  expire(running: Pick<ReadonlySet<string>, 'has'>, now: number): void {
    this.#tally.flush();
    const ended = this.#peers.expire(running, now);
    if (ended.size > 0) for (const item of [...this.#ofEvents(), this.#traffic.bytes]) item.forget(ended);
  }

  read(): Metric[] {
    this.#tally.flush();
    const all = this.#ofEvents();
    const overflows = all.reduce((sum, item) => sum + item.overflows, 0);
    return [
      ...all.map((item) => item.read()),
      this.#traffic.bytes.read(),
      counter(
        'weir_metrics_overflow_total',
        'Events counted as other because of a limit of series',
        overflows,
      ),
    ];
  }

  /** Returns the metrics that count events, which are all except that of bytes. */
  #ofEvents(): Series[] {
    return [...Object.values(this.#series), ...Object.values(this.#traffic.connections)];
  }

  #record(flow: FlowKind, { count, seconds }: Events): void {
    const { type, request, dns } = flow;
    const [from, to] = [this.#peers.labelOf(flow.source), this.#peers.labelOf(flow.destination)];
    const group = { from, to, count, seconds };
    if (!isCountedElsewhere(flow)) this.#countFlow(flow, group);
    if (type === 'policy-verdict') this.#countVerdict(flow, flow.direction, group);
    if (flow.egress !== undefined) this.#countVerdict(flow.egress, 'egress', group);
    if (type === 'drop') this.#countDrop(flow, group);
    if (dns !== undefined) this.#countDns(dns, group);
    if (request?.kind === 'http') this.#countHttp(request, group, reporterLabel(flow));
    if (request?.kind === 'kafka') this.#countKafka(request, group, reporterLabel(flow));
  }

  #countFlow(flow: FlowKind, { from, to, count }: Group): void {
    const { flows, world, ports } = this.#series;
    const { type, destination } = flow;
    const [verdict, protocol] = [label.VERDICTS[flow.verdict], label.protocolOf(flow.protocol)];
    flows.count([from, to, label.TYPES[type], label.subtypeLabel(flow), verdict, protocol], count);
    if (type !== 'policy-verdict' && type !== 'drop') return;
    if (isWorld(destination)) world.count([from, to, protocol, verdict], count);
    // The host firewall's flows are left out: in audit mode, a scan of the host would use up the series.
    if (
      type === 'policy-verdict' &&
      destination.port !== undefined &&
      !HOST_DROP_REASONS.has(flow.reasonCode)
    )
      ports.count([from, to, protocol, String(destination.port)], count);
  }

  /** Counts a decision that let a connection pass. `side` is its direction. `#countDrop` counts the denials. */
  #countVerdict({ verdict, reason }: Decision, side: string, { from, to, count }: Group): void {
    const [match, action] = verdict === 'audited' ? ['none', 'audit'] : [reason.toLowerCase(), 'forwarded'];
    this.#series.verdicts.count([from, to, side, match, action], count);
  }

  #countDrop(flow: FlowKind, { from, to, count }: Group): void {
    const { drops, verdicts } = this.#series;
    drops.count([from, to, label.dropLabel(flow), label.protocolOf(flow.protocol)], count);
    if (POLICY_DROP_REASONS.has(flow.reasonCode))
      verdicts.count([from, to, flow.direction, 'none', 'dropped'], count);
  }

  #countDns({ type, rcode }: api.FlowDns, { from, to, count }: Group): void {
    const values = [from, to, label.queryTypeOf(type)];
    this.#series.queries.count(values, count);
    if (rcode !== undefined) this.#series.responses.count([...values, label.rcodeLabel(rcode)], count);
  }

  #countHttp(request: api.FlowHttp, { from, to, count, seconds }: Group, reporter: string): void {
    const { http, httpSeconds } = this.#series;
    const { protocol, status } = request;
    const method = label.methodOf(request.method);
    http.count(
      [from, to, method, label.httpVersionOf(protocol), label.codeLabel(status, 100, 599), reporter],
      count,
    );
    httpSeconds.observe([from, to, method, reporter], seconds);
  }

  #countKafka(request: api.FlowKafka, { from, to, count, seconds }: Group, reporter: string): void {
    const { kafka, kafkaSeconds } = this.#series;
    const { topics, errorCode } = request;
    const apiKey = label.apiKeyLabel(request.apiKey);
    for (const topic of topics.length === 0 ? [''] : topics.map(label.topicLabel)) {
      kafka.count([from, to, topic, apiKey, label.codeLabel(errorCode, -1, 255), reporter], count);
      kafkaSeconds.observe([from, to, topic, apiKey, reporter], seconds);
    }
  }
}
