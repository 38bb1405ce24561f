/**
 * Reads the network namespaces in libnetwork's database. The database contains plain JSON, so a regular expression
 * finds the records. The name of a namespace is the first 12 digits of its sandbox ID, which is unique. Quotes in JSON
 * strings are escaped, so a label cannot imitate a record.
 */
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { isLoopbackServer } from '../../base/core/index.ts';

const DATABASE = 'network/files/local-kv.db';
const RECORD = /"ID":"([0-9a-f]{12})[0-9a-f]{52}","Cid":"([0-9a-f]{64})"/g;
/** Such a record with its external DNS servers. Docker adds them when it configures the namespace. */
const DNS_SERVERS =
  /"ID":"([0-9a-f]{12})[0-9a-f]{52}","Cid":"([0-9a-f]{64})"(?:(?!"Cid":).)*?"ExtDNS2":\[((?:\{"IPStr":"[^"]+","HostLoopback":(?:true|false)\},?)+)\]/gs;
const DNS_SERVER = /"IPStr":"([^"]+)","HostLoopback":(true|false)/g;

/** The DNS servers to which Docker forwards queries of a container from its start to its end. */
export interface SandboxServers {
  containerId: string;
  servers: string[];
  /** Whether Docker queries any of them from the host's network namespace, and not from that of the container. */
  isHost: boolean;
}

/** Returns container IDs by namespace name. Throws if the database does not exist. */
export function readSandboxes(folder: string): Map<string, string> {
  return new Map(
    [...readDatabase(folder).matchAll(RECORD)].map(([, sandbox = '', container = '']) => [
      sandbox,
      container,
    ]),
  );
}

/** Throws if the database does not exist. */
export function hasSandboxes(folder: string): boolean {
  return readDatabase(folder).search(RECORD) >= 0;
}

/** Returns the DNS servers of containers by namespace name. Throws if the database does not exist. */
export function readSandboxServers(folder: string): Map<string, SandboxServers> {
  return new Map(
    [...readDatabase(folder).matchAll(DNS_SERVERS)].map(([, sandbox = '', containerId = '', list = '']) => {
      const found = [...list.matchAll(DNS_SERVER)];
      const servers = found.map(([, server = '']) => server);
      const [first = ''] = servers;
      // with DNS options, Docker 20.10 queries loopback addresses of the host in the container
      const isHost = found.some(([, , isLocal]) => isLocal === 'true') || isLoopbackServer(first);
      return [sandbox, { containerId, servers, isHost }];
    }),
  );
}

/** Returns when Docker has changed the database, in milliseconds. Throws if the database does not exist. */
export function databaseTime(folder: string): number {
  return statSync(join(folder, DATABASE)).mtimeMs;
}

function readDatabase(folder: string): string {
  return readFileSync(join(folder, DATABASE), 'latin1');
}
