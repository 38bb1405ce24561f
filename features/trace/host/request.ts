/** Makes a complete request of the parts that a trace names. */
import { type api, UserError } from '../../../base/core/index.ts';
import { KAFKA_API_KEYS, type Request } from '../../../policy/index.ts';

/** Returns undefined if no part is given. Throws UserError TRACE_INVALID. */
export function parseTracedRequest(asked: api.TracedRequest = {}): Request | undefined {
  const { method, path, host, headers, serverName, ...kafka } = asked;
  const isHttp = [method, path, host, headers].some((part) => part !== undefined);
  const isKafka = Object.keys(kafka).length > 0;
  if (isKafka && (isHttp || serverName !== undefined))
    throw invalid(
      'the request has parts of several protocols',
      'give a Kafka request without parts of HTTP or TLS',
    );
  if (isKafka) return toKafkaRequest(kafka);
  if (isHttp) return toHttpRequest(asked);
  return serverName === undefined ? undefined : { kind: 'tls', serverName };
}

function toHttpRequest({ method = 'GET', path = '/', host, headers = [] }: api.TracedRequest): Request {
  if (!path.startsWith('/') && path !== '*')
    throw invalid('the path must begin with /', 'write a path such as /public/a');
  const fields = headers.map(parseHeader);
  const named = fields.find(([name]) => name.toLowerCase() === 'host')?.[1];
  return { kind: 'http', method, path, host: host ?? named ?? '', headers: fields };
}

function parseHeader(text: string): [name: string, value: string] {
  const [, name, value = ''] = /^([\w!#$%&'*+.^`|~-]+)(?::(.*))?$/.exec(text.trim()) ?? [];
  if (name === undefined) throw invalid('a header has no valid name', 'write it as "X-Token: 123"');
  return [name, value.trim()];
}

function toKafkaRequest(asked: api.TracedRequest): Request {
  const { kafkaApiKey = '', kafkaApiVersion = 0, kafkaClientId = '', kafkaTopics = [] } = asked;
  const apiKey = /^\d{1,4}$/.test(kafkaApiKey)
    ? Number(kafkaApiKey)
    : KAFKA_API_KEYS.get(kafkaApiKey.toLowerCase());
  if (apiKey === undefined) {
    const problem =
      kafkaApiKey === '' ? 'a Kafka request needs an API key' : `unknown Kafka API key "${kafkaApiKey}"`;
    throw invalid(problem, 'write --kafka-api-key with a number, or a name such as produce or fetch');
  }
  return { kind: 'kafka', apiKey, apiVersion: kafkaApiVersion, clientID: kafkaClientId, topics: kafkaTopics };
}

function invalid(problem: string, hint: string): UserError {
  return new UserError('TRACE_INVALID', `trace: ${problem}`, { hint });
}
