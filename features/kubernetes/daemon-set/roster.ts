/** The Secret through which the pods of the DaemonSet form one cluster of weir. */
import { hasStatus, type ApiClient } from '../client/api.ts';

const [MEMBER, FORMER] = ['member.', 'former.'];

export interface RosterState {
  /** The node that creates tokens and evicts hosts, and a text that it changes to show that it runs. */
  keeper: string | undefined;
  heartbeat: string | undefined;
  /** For `weir cluster join`. */
  token: string | undefined;
  /** The name of each node's host in weir's cluster. */
  members: Map<string, string>;
  /** The same for nodes that have lost their state, whose names are free only after an eviction. */
  formers: Map<string, string>;
  version: string;
}

/** A value of null deletes the entry. */
export type RosterChange = Partial<Record<'keeper' | 'heartbeat' | 'token', string | null>> &
  Partial<Record<'members' | 'formers', Record<string, string | null>>>;

interface Secret {
  metadata: { resourceVersion: string };
  data?: Record<string, string>;
}

/** Methods reject as those of ApiClient. */
export class Roster {
  readonly #client: Pick<ApiClient, 'request'>;
  readonly #path: string;

  constructor(client: Pick<ApiClient, 'request'>, namespace: string, name: string) {
    this.#client = client;
    this.#path = `/api/v1/namespaces/${namespace}/secrets/${name}`;
  }

  async read(): Promise<RosterState> {
    const { metadata, data = {} } = (await this.#client.request('GET', this.#path)) as Secret;
    const all = new Map(Object.entries(data).map(([key, value]) => [key, atob(value)]));
    const below = (prefix: string): Map<string, string> =>
      new Map(
        [...all].flatMap(([key, host]) => (key.startsWith(prefix) ? [[key.slice(prefix.length), host]] : [])),
      );
    return {
      keeper: all.get('keeper'),
      heartbeat: all.get('heartbeat'),
      token: all.get('token'),
      members: below(MEMBER),
      formers: below(FORMER),
      version: metadata.resourceVersion,
    };
  }

  /** With `version`, resolves to false and changes nothing if another node has written since. */
  async change({ members = {}, formers = {}, ...others }: RosterChange, version?: string): Promise<boolean> {
    const entries = [
      ...Object.entries(others),
      ...Object.entries(members).map(([node, host]) => [MEMBER + node, host] as const),
      ...Object.entries(formers).map(([node, host]) => [FORMER + node, host] as const),
    ];
    const data = Object.fromEntries(entries.map(([key, value]) => [key, value && btoa(value)]));
    try {
      await this.#client.request('PATCH', this.#path, { metadata: { resourceVersion: version }, data });
      return true;
    } catch (error) {
      if (hasStatus(error, 409)) return false;
      throw error;
    }
  }
}
