/** This host's part in the mesh. */
import { Listeners } from '../base/index.ts';
import type { Joining } from './joining.ts';
import type { MeshOptions } from './options.ts';
import type { PeerState, PeerView } from './peer-view.ts';

export class Mesh {
  readonly view: PeerView = {
    containers: new Map(),
    onChange: new Listeners(),
    onHealth: new Listeners(),
    isLost: () => false,
    isStopped: () => false,
  };
  readonly options: MeshOptions;
  joining: Pick<Joining, 'secretOf' | 'accept'> | undefined;

  constructor(options: MeshOptions) {
    this.options = options;
  }

  async restore(): Promise<void> {}

  serve(): void {}

  async close(): Promise<void> {}

  addresses(): string[] {
    return [this.options.address() ?? []].flat();
  }

  async farewell(_peer: string): Promise<boolean> {
    return false;
  }

  states(): PeerState[] {
    return [];
  }
}
