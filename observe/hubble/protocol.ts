/** Reads the .proto files. */
import { fileURLToPath } from 'node:url';
import { loadSync, type ServiceDefinition } from '@grpc/proto-loader';
import { HUBBLE_PROTOS } from '../hubble-protos.ts';

/** Decoded messages have only the fields that were sent. */
export function loadServices(): { observer: ServiceDefinition; health: ServiceDefinition } {
  const files = HUBBLE_PROTOS.map((url) => fileURLToPath(url));
  const definitions = loadSync(files, { keepCase: true, enums: String, longs: String });
  return {
    observer: definitions['observer.Observer'] as ServiceDefinition,
    health: definitions['grpc.health.v1.Health'] as ServiceDefinition,
  };
}
