/**
 * Keeps weir's BPF maps and socket programs in the kernel while no agent runs. That needs a pin, a file in the BPF file
 * system, for each of them. Another program may delete these files, so `Pins` is a comparison (base/core/drift.ts).
 *
 * The socket programs let the host's own processes reach published ports, as with `curl localhost:8080`. This file also
 * attaches them to the control group. The attachment is a BPF link, which detaches its program when it loses its pin.
 */
import { type PromptComparison, describeError, type Log } from '../../base/core/index.ts';
import { attachSockets, type DatapathObject, lacksSocketPrograms } from '../../bpf/index.ts';

export class Pins implements PromptComparison {
  readonly name = 'pin the maps and the programs for sockets';
  /** Why the programs for sockets are not attached. */
  socketsRefused: string | undefined;
  readonly #object: DatapathObject;
  readonly #options: { bpffs: string; log: Log };

  constructor(object: DatapathObject, options: { bpffs: string; log: Log }) {
    this.#object = object;
    this.#options = options;
  }

  /** Attaches the programs for sockets. Does not throw, because the datapath also works on a kernel that refuses them. */
  attachSockets(): void {
    const { config } = this.#object.maps;
    try {
      attachSockets(this.#options.bpffs, (netns) => {
        const current = config.get(0);
        if (current !== undefined) config.set(0, { ...current, netns });
      });
      this.socketsRefused = undefined;
    } catch (error) {
      this.socketsRefused = describeError(error);
      this.#options.log.warn('the host itself does not reach published ports', {
        reason: this.socketsRefused,
      });
    }
  }

  differences(): string[] {
    const { bpffs } = this.#options;
    const isDetached = this.socketsRefused === undefined && lacksSocketPrograms(bpffs);
    return [
      ...(this.#object.unpinnedMaps().length > 0 ? [`maps are no longer pinned in ${bpffs}/weir`] : []),
      ...(isDetached ? ['a program for sockets is not attached to the control group'] : []),
    ];
  }

  /** Pins the maps and attaches the programs again. The maps come first, because the programs find them by their pins. */
  repair(): void {
    this.#object.pinMaps();
    this.attachSockets();
  }
}
