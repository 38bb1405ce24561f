/**
 * Gives a container that `weir adopt` restarts the addresses that it had, because rules of the host's firewall may name
 * them. Making them fixed addresses would be a trap: Docker does not reserve those, so after the next boot a newer
 * container could take one first, and its owner would stay down.
 *
 * Docker assigns the lowest free address. So containers start one at a time, and the free addresses below that of the
 * next one are filled first, with "placeholders": containers that only sleep. For example, db has 172.18.0.3 and must
 * start before web, which has 172.18.0.2. A placeholder takes .2, db starts, the placeholder is removed, and web starts.
 */
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { ipFamily, KeyedLock } from '../../../base/core/index.ts';
import { type Docker, type EndpointSettings, endpointsOf, type Network } from '../docker.ts';
import { gapsBelow, MOST_GAPS } from './free-addresses.ts';
import { dynamicAmong, type Journal, journalId, type Member } from './journal.ts';

/** The start of the names of placeholders and of their image, and their label. */
const NAME = 'weir-placeholder';
/** The image is empty, and a placeholder runs the host's `sleep` from these folders. */
const PROGRAM_FOLDERS = ['/usr', '/bin', '/lib', '/lib64'];

/** Allows one start at a time on each network. Two moves can share a network that neither replaces. */
const starts = new KeyedLock();

function exclusively(networks: readonly string[], task: () => Promise<void>): Promise<void> {
  const [first, ...rest] = networks.toSorted();
  return first === undefined ? task() : starts.run(first, () => exclusively(rest, task));
}

/** Returns the name of the container for each address that is in use. */
function holdersOn({ Containers }: Network): Map<string, string> {
  return new Map(
    Object.values(Containers ?? {}).flatMap(({ Name, IPv4Address, IPv6Address }) =>
      [IPv4Address, IPv6Address].map((address) => [address.replace(/\/.*/, ''), Name] as const),
    ),
  );
}

export class Placeholders {
  readonly #docker: Docker;
  readonly #image: string;
  /** The addresses of members that have not started yet are gaps too. */
  readonly #mostGaps: number;
  #imported: Promise<void> | undefined;

  constructor(docker: Docker, journal: Journal) {
    this.#docker = docker;
    this.#image = `${NAME}:${journalId(journal)}`;
    this.#mostGaps = MOST_GAPS + journal.members.length;
  }

  /**
   * Runs `start` at a moment when Docker assigns the member's former addresses. If that cannot be arranged, it calls
   * `onFailure` and starts anyway, so the caller must compare the addresses afterwards.
   */
  withAddresses(
    { id, addresses = {} }: Member,
    start: () => Promise<void>,
    onFailure: (error: Error) => void,
  ): Promise<void> {
    return exclusively(Object.keys(addresses), async () => {
      const container = await this.#docker.inspect(id);
      if (container === undefined) return;
      for (const [network, own] of Object.entries(addresses))
        await this.#prepare(network, own, endpointsOf(container)[network]).catch(onFailure);
      await start();
    });
  }

  /** Removes the placeholders of this move and their image, also those of a run that was killed. */
  async remove(): Promise<void> {
    const own = (await this.#docker.list()).filter(({ Labels }) => Labels?.[NAME] === this.#image);
    await Promise.all(own.map(({ Id }) => this.#docker.remove('containers', Id)));
    await this.#docker.remove('images', this.#image);
    this.#imported = undefined;
  }

  /** Frees the addresses `own`, and makes those that are not fixed the lowest free ones. */
  async #prepare(
    name: string,
    own: readonly string[],
    settings: EndpointSettings | undefined,
  ): Promise<void> {
    for (const [address, holder] of holdersOn(await this.#docker.network(name)))
      if (own.includes(address) && holder.startsWith(`${NAME}-`))
        await this.#docker.remove('containers', holder);
    const dynamic = dynamicAmong(own, settings);
    for (let added = 0; added < this.#mostGaps; added++) {
      const network = await this.#docker.network(name);
      const taken = [...holdersOn(network).keys()];
      const gaps = own.map((address) => ({ address, ...gapsBelow(network, address, taken, this.#mostGaps) }));
      if (!gaps.some(({ address, count = 0 }) => count > 0 && dynamic.includes(address))) return;
      // A placeholder gets an address of each family. In one without a gap, it must not get the member's.
      const fixed = gaps
        .filter(({ count }) => count === 0)
        .map(({ address, next }) => [`IPv${ipFamily(address)}Address`, next]);
      await this.#add(name, { IPAMConfig: Object.fromEntries(fixed) });
    }
  }

  async #add(network: string, settings: EndpointSettings): Promise<void> {
    await (this.#imported ??= this.#docker.createEmptyImage(this.#image));
    await this.#docker.run(`${NAME}-${randomBytes(6).toString('hex')}`, {
      Image: this.#image,
      Cmd: ['/bin/sleep', '86400'],
      User: '65534:65534',
      StopSignal: 'SIGKILL',
      Labels: { [NAME]: this.#image },
      HostConfig: {
        NetworkMode: network,
        Binds: PROGRAM_FOLDERS.filter((path) => existsSync(path)).map((path) => `${path}:${path}:ro`),
        CapDrop: ['ALL'],
        SecurityOpt: ['no-new-privileges', 'label=disable'],
        LogConfig: { Type: 'none' },
      },
      NetworkingConfig: { EndpointsConfig: { [network]: settings } },
    });
  }
}
