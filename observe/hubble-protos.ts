/**
 * Locates the .proto files from which the agent builds, at run time, the gRPC API of Hubble, Cilium's client for
 * network flows. This file is in observe/ and not in observe/hubble/, so that the relative paths are right both from
 * dist/observe and from dist/bundle. Each file is listed by name, because scripts/package.d/runtime-files follows these paths.
 */
export const HUBBLE_PROTOS = [
  '../../observe/hubble/proto/flow.proto',
  '../../observe/hubble/proto/observer.proto',
  '../../observe/hubble/proto/health.proto',
].map((path) => new URL(path, import.meta.url));
