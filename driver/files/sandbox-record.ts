/**
 * When a container joins a network, dockerd tells the driver only the path of its network namespace, not which
 * container it is. weir needs the container for its labels. This file finds it, and the namespace's DNS servers, in the
 * database file of libnetwork, Docker's network library, which calls a namespace a "sandbox".
 *
 * The database contains plain JSON, so a regular expression finds the records, which have `"ID":"<sandbox
 * ID>","Cid":"<container ID>"`. The name of a namespace is the first 12 digits of its sandbox ID, which is unique.
 * Quotes in JSON strings are escaped, so a container's label cannot imitate a record.
 */
import { closeSync, openSync, readFileSync, readSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { isLoopbackServer } from '../../base/core/index.ts';

export const DATABASE = 'network/files/local-kv.db';
const RECORD = /"ID":"([0-9a-f]{12})[0-9a-f]{52}","Cid":"([0-9a-f]{64})"/g;
/** The length of a match of RECORD. In it, "ID" is the sandbox's ID and "Cid" the container's. */
const RECORD_BYTES = 144;
/** Where the two IDs begin in a record. */
const [NAME_OFFSET, CONTAINER_OFFSET] = [6, 79];
const PART_BYTES = 1 << 17;
/** Matches a record together with its external DNS servers, which Docker adds when it configures the namespace. */
const DNS_SERVERS =
  /"ID":"([0-9a-f]{12})[0-9a-f]{52}","Cid":"([0-9a-f]{64})"(?:(?!"Cid":).)*?"ExtDNS2":\[((?:\{"IPStr":"[^"]+","HostLoopback":(?:true|false)\},?)+)\]/gs;
const DNS_SERVER = /"IPStr":"([^"]+)","HostLoopback":(true|false)/g;

/** The DNS servers to which Docker forwards a container's queries for as long as it runs. */
export interface SandboxServers {
  containerId: string;
  servers: string[];
  /** Whether Docker queries any of them from the host's network namespace, and not from that of the container. */
  isHost: boolean;
  /** Whether Docker queries those without a loopback address from the container's network namespace. */
  isRestInside: boolean;
}

/** Returns the namespaces of these containers, as container IDs by namespace name. Throws if the database does not exist. */
export function readSandboxesOf(folder: string, containerIds: readonly string[]): Map<string, string> {
  const sandboxes = new Map<string, string>();
  for (const part of readInParts(folder))
    for (const id of containerIds)
      for (const [name, foundContainerId] of recordsWith(part, id, CONTAINER_OFFSET))
        sandboxes.set(name, foundContainerId);
  return sandboxes;
}

/** Returns the ID of the container of one namespace. Throws if the database does not exist. */
export function readSandbox(folder: string, name: string): string | undefined {
  for (const part of readInParts(folder))
    for (const [found, foundContainerId] of recordsWith(part, name, NAME_OFFSET))
      if (found === name) return foundContainerId;
  return undefined;
}

/** Yields the namespace name and container ID of each record that has `text` at `offset`, without parsing the others. */
function* recordsWith(
  part: Buffer,
  text: string,
  offset: number,
): Generator<[name: string, containerId: string]> {
  if (text === '') return;
  for (let at = part.indexOf(text, offset); at >= 0; at = part.indexOf(text, at + 1))
    for (const [, name = '', foundContainerId = ''] of part
      .toString('latin1', at - offset, at - offset + RECORD_BYTES)
      .matchAll(RECORD))
      yield [name, foundContainerId];
}

/**
 * Yields the database in parts that overlap, so that each record is complete in one of them. They share a buffer: a new
 * one for the whole file, which has several megabytes on a large host, would cost more than the search.
 */
function* readInParts(folder: string): Generator<Buffer> {
  const [part, fd] = [Buffer.allocUnsafe(PART_BYTES), openSync(join(folder, DATABASE), 'r')];
  try {
    for (let [from, size] = [0, PART_BYTES]; size === PART_BYTES; from += PART_BYTES - RECORD_BYTES) {
      size = readSync(fd, part, 0, PART_BYTES, from);
      yield part.subarray(0, size);
    }
  } finally {
    closeSync(fd);
  }
}

/** Returns whether the database has any record of a namespace. Throws if it does not exist. */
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
      const isRestInside = found.some(([, , isLocal]) => isLocal === 'false');
      return [sandbox, { containerId, servers, isHost, isRestInside }];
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
