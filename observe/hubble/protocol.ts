/**
 * Loads the definitions of the gRPC API of Hubble, Cilium's tool for viewing network flows. The agent serves that API
 * so that Hubble's clients work with weir. The .proto files are read at run time, so that no generated code is needed.
 */
import { fileURLToPath } from 'node:url';
import { loadSync, type ServiceDefinition } from '@grpc/proto-loader';
import { HUBBLE_PROTOS } from '../hubble-protos.ts';

/**
 * Loads the gRPC services. Decoded messages have only the fields that were sent, under their names in the .proto files.
 * Enums and 64-bit numbers are strings.
 */
export function loadServices(): { observer: ServiceDefinition; health: ServiceDefinition } {
  const files = HUBBLE_PROTOS.map((url) => fileURLToPath(url));
  const definitions = loadSync(files, { keepCase: true, enums: String, longs: String });
  return {
    observer: definitions['observer.Observer'] as ServiceDefinition,
    health: definitions['grpc.health.v1.Health'] as ServiceDefinition,
  };
}
