/** Streams the agent's flows, its reports of traffic with their verdicts, to the browser as lines of JSON. */
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import type { Client } from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';

const FLOWS: api.FlowQuery = { follow: true, last: 5000 };
const DENIALS: api.FlowQuery = { allow: [{ verdict: ['DROPPED', 'AUDIT'] }], last: 5000 };
/** The time between empty lines, which keep a proxy from closing a stream without flows. */
const HEARTBEAT_MS = 15_000;

/** Whether a record is a flow, and not a note on missed flows (`lost`) or on the connection to a host (`host`). */
const isFlow = (record: api.FlowRecord): record is api.Flow =>
  record.type !== 'lost' && record.type !== 'host';

/**
 * Yields the recent flows, and then new ones as they arrive. Before these, it yields the denials that are older than the
 * first recent flow, so that much allowed traffic does not push them out of the page.
 */
async function* pageRecords(client: Client, signal: AbortSignal): AsyncGenerator<object[]> {
  const query = (body: api.FlowQuery): AsyncGenerator<api.FlowRecord[]> =>
    client.batches('flows', { body }, signal);
  let hasSentOlderDenials = false;
  for await (const records of query(FLOWS)) {
    const time: string | undefined = hasSentOlderDenials ? undefined : records.find(isFlow)?.time;
    if (time !== undefined) {
      hasSentOlderDenials = true;
      for await (const older of query({ ...DENIALS, until: time }))
        yield older.filter((record) => isFlow(record) && record.time < time);
    }
    yield records;
  }
}

/**
 * Streams flows to the browser until the agent or the browser closes the connection. It reads from the agent only as fast
 * as the browser receives, so the agent counts the flows that a slow browser misses.
 */
export async function streamFlows(
  client: Client,
  response: ServerResponse,
  heartbeatMs = HEARTBEAT_MS,
): Promise<void> {
  const closed = new AbortController();
  response.once('close', () => closed.abort());
  await client.call('getVersion'); // without an agent, the page gets the reason instead of an empty stream
  // with `weir-time`, the page corrects for a browser whose clock differs from the host's
  response.writeHead(200, {
    'content-type': 'application/x-ndjson',
    'weir-time': Date.now(),
    'x-accel-buffering': 'no', // nginx would hold the flows back
  });
  response.flushHeaders();
  const heartbeat = setInterval(() => response.write('\n'), heartbeatMs);
  try {
    for await (const records of pageRecords(client, closed.signal)) {
      const lines = records.map((record) => `${JSON.stringify(record)}\n`).join('');
      if (!response.write(lines)) await once(response, 'drain', { signal: closed.signal });
    }
  } finally {
    clearInterval(heartbeat);
  }
  response.end();
}
