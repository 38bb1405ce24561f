/**
 * Parses Docker's event stream (GET /events, one JSON object per line), and lists the events that the agent subscribes
 * to. The agent needs them for changes that dockerd does not tell a network driver, such as a container that is
 * renamed, paused or unhealthy.
 */
import type { Readable } from 'node:stream';

export interface DockerEvent {
  type: string;
  action: string;
  id: string;
  /** Wall time in milliseconds. */
  time: number;
  attributes: Record<string, string>;
}

interface EventResponse {
  Type?: string;
  Action?: string;
  timeNano?: number;
  Actor?: { ID?: string; Attributes?: Record<string, string> };
}

/**
 * The events that the agent subscribes to. `archive-path` is a `docker cp` from a container, whose mount must not be
 * mistaken for a start (files/started-containers.ts).
 */
export const EVENT_FILTERS = {
  type: ['container', 'network'],
  event: [
    ...['create', 'connect', 'disconnect', 'destroy', 'rename', 'start', 'stop', 'archive-path'],
    ...['kill', 'die', 'pause', 'unpause', 'health_status'],
  ],
};

function parseEvent(line: string): DockerEvent {
  const { Type = '', Action = '', Actor = {}, timeNano = 0 } = JSON.parse(line) as EventResponse;
  return {
    type: Type,
    action: Action,
    id: Actor.ID ?? '',
    time: timeNano / 1e6,
    attributes: Actor.Attributes ?? {},
  };
}

async function* readLines(stream: Readable): AsyncGenerator<string> {
  let rest = '';
  for await (const text of stream.setEncoding('utf8') as AsyncIterable<string>) {
    const lines = (rest + text).split('\n');
    rest = lines.pop() ?? '';
    yield* lines.filter((line) => line !== '');
  }
}

/** Parses the response to GET /events. */
export async function* readEvents(stream: Readable): AsyncGenerator<DockerEvent> {
  for await (const line of readLines(stream)) yield parseEvent(line);
}
