/**
 * weir needs a Podman container's labels to apply its rules, but Podman's call of the network plugin lacks them. This
 * file reads containers, pods and images directly from Podman's SQLite database and image files, its "store". `podman
 * inspect` cannot be used: Podman locks a container while it calls the plugin, so the two would wait for each other.
 */
import { existsSync, readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Labels, ListedGuest } from '../../../network/endpoint/index.ts';
import { selectTexts } from '../../../base/kernel/index.ts';
import type { DnsSettings } from '../attachments/contract.ts';
import { Field } from '../protocol/fields.ts';

/** The database schema of Podman 4.8 to 5. Another schema may keep labels elsewhere. */
const SCHEMA = '1';
const RETRY_MS = 20;
const LOCKED_MS = 20_000;
const STORAGE_CONFS = ['/etc/containers/storage.conf', '/usr/share/containers/storage.conf'];

export interface StoredContainer {
  id: string;
  name: string;
  /** Its labels, including those of its image. */
  labels: Labels;
  /** The ID of its image; empty with --rootfs. */
  imageId: string;
  /** The ID of its pod; empty if it is in none. */
  podId: string;
  /** Whether it holds the network namespace of its pod. */
  isInfra: boolean;
  /** ID of the container whose network namespace it uses; empty if there is none. */
  networkOwner: string;
  /** Such as "bridge", which stands for named networks of any driver, "pasta" or "none". */
  networkMode: string;
  /** Whether it gets its network after the OCI runtime has created it. */
  isConnectedLate: boolean;
  annotations: Labels;
  /** The options of `--network NAME:…`, for each of its networks. */
  networks: Map<string, Labels>;
  dns: DnsSettings;
}

export function labelsIn(field: Field): Labels {
  return Object.fromEntries(field.entries().map(([key, value]) => [key, value.text()]));
}

/** One database of Podman. Its methods reject if the files cannot be read, or lack the requested object. */
export class PodmanStore {
  readonly #path: string;

  constructor(path: string) {
    this.#path = path;
  }

  async container(id: string): Promise<StoredContainer> {
    const schema = await this.#one('its version', 'SELECT SchemaVersion FROM DBConfig');
    if (schema !== SCHEMA) throw new Error(`${this.#path} has schema ${schema}, and weir knows ${SCHEMA}`);
    return parseContainer(
      await this.#one('the container', 'SELECT JSON FROM ContainerConfig WHERE ID = ?', id),
    );
  }

  /** Returns the containers that use the network namespace of another one, running or not. */
  async guestsOf(id: string): Promise<StoredContainer[]> {
    const rows = await this.#select(
      'SELECT JSON FROM ContainerConfig WHERE ID IN (SELECT ID FROM ContainerDependency WHERE DependencyID = ?)',
      id,
    );
    return rows.map(parseContainer).filter(({ networkOwner }) => networkOwner === id);
  }

  /** Returns all containers that use the network namespace of another one. */
  async guests(): Promise<ListedGuest[]> {
    const rows = await this.#select(
      `SELECT JSON FROM ContainerConfig WHERE CAST(JSON AS TEXT) LIKE '%"netNsCtr"%'`,
    );
    return rows.flatMap((row) => {
      const { id, name, labels, networkOwner: owner } = parseContainer(row);
      return owner === '' ? [] : { id, name, labels, owner };
    });
  }

  async has(id: string): Promise<boolean> {
    return (await this.#select('SELECT ID FROM ContainerConfig WHERE ID = ?', id)).length > 0;
  }

  /** Returns the containers that are running or paused, with the IDs of their process and of its conmon. */
  async running(): Promise<{ id: string; pid: number; monitor: number }[]> {
    const field = (name: string): string => `json_extract(CAST(JSON AS TEXT), '$.${name}')`;
    const rows = await this.#select(
      `SELECT ID || ' ' || ${field('pid')} || ' ' || ${field('conmonPid')} FROM ContainerState WHERE ${field('pid')} > 0`,
    );
    return rows
      .map((row) => row.split(' '))
      .flatMap(([id = '', pid, monitor]) =>
        id === '' ? [] : { id, pid: Number(pid), monitor: Number(monitor) },
      );
  }

  async pod(id: string): Promise<{ name: string; labels: Labels }> {
    const pod = Field.parse(await this.#one('the pod', 'SELECT JSON FROM PodConfig WHERE ID = ?', id));
    return { name: pod.get('name').text(), labels: labelsIn(pod.get('labels')) };
  }

  async imageLabels(id: string): Promise<Labels> {
    if (id === '') return {};
    const root = await this.#one('its root', 'SELECT GraphRoot FROM DBConfig');
    // Podman names the file of an image's configuration "=" and the image's digest in base64.
    const name = `=${Buffer.from(`sha256:${id}`).toString('base64')}`;
    // try all storage drivers: the database names none if Podman has chosen one itself
    const files = [root, ...configuredFolders()].flatMap((store) =>
      ['overlay', 'vfs', 'btrfs', 'zfs'].map((driver) => join(store, `${driver}-images`, id, name)),
    );
    const file = files.find((each) => existsSync(each));
    if (file === undefined)
      throw new Error(`image ${id.slice(0, 12)} is neither in ${root} nor in a store of ${STORAGE_CONFS[0]}`);
    const image = Field.parse(await readFile(file, 'utf8'));
    return labelsIn(image.get('config').get('Labels'));
  }

  async #one(what: string, sql: string, ...parameters: string[]): Promise<string> {
    const [row] = await this.#select(sql, ...parameters);
    if (row === undefined) throw new Error(`${this.#path} lacks ${what}`);
    return row;
  }

  async #select(sql: string, ...parameters: string[]): Promise<string[]> {
    for (let waited = 0; waited < LOCKED_MS; waited += RETRY_MS) {
      // undefined means that the database is locked
      const rows = selectTexts(this.#path, sql, ...parameters);
      if (rows !== undefined) return rows;
      await sleep(RETRY_MS);
    }
    throw new Error(`${this.#path} stays locked`);
  }
}

function parseContainer(json: string): StoredContainer {
  const config = Field.parse(json);
  const networks = config.get('newNetworks').entries();
  return {
    id: config.get('id').text(),
    name: config.get('name').text(),
    labels: labelsIn(config.get('labels')),
    imageId: config.get('rootfsImageID').text(),
    podId: config.get('pod').text(),
    isInfra: config.get('pause').value === true,
    networkOwner: config.get('netNsCtr').text(),
    networkMode: config.get('networkMode').text(),
    isConnectedLate: config.get('postConfigureNetNS').value === true,
    annotations: labelsIn(config.get('spec').get('annotations')),
    networks: new Map(networks.map(([name, network]) => [name, labelsIn(network.get('options'))])),
    dns: {
      servers: config
        .get('dnsServer')
        .list()
        .map((server) => server.address()),
      searches: config
        .get('dnsSearch')
        .texts()
        .map((domain) => domain.toLowerCase().replace(/\.$/, ''))
        .filter((domain) => domain !== ''),
    },
  };
}

/**
 * Returns all paths in storage.conf, among them `graphroot`, `imagestore` and `additionalimagestores`. Other paths do
 * no harm: they contain no database, and an image's file is looked up by its hash.
 */
export function configuredFolders(): string[] {
  const texts = STORAGE_CONFS.filter((file) => existsSync(file)).map((file) => readFileSync(file, 'utf8'));
  const settings = texts.join('\n').replaceAll(/^\s*#.*/gm, '');
  return settings.match(/(?<=["'])\/[^"'\n]+(?=["'])/g) ?? [];
}
