/**
 * Lets Docker containers on a Kubernetes node join the network of the pods.
 *
 * `weir kubernetes install` creates that network, but it may then exist only in weir and not in Docker, for example
 * after `docker system prune`. If the host has joined weir's own cluster (`weir cluster`, which is separate from
 * Kubernetes' cluster), that cluster creates its networks in each host's Docker, and this file does nothing. Otherwise,
 * a task here checks regularly whether Docker lacks the network. If so, it removes the network and creates it again, so
 * that Docker gets it too. That is possible only while no pod is attached; until then, `weir status` has a note.
 *
 * The installation marks the network as cluster-wide (`isSpanned`) even on a single host, so that nodes can be added
 * later. A network with the same name but without that mark is left alone.
 */
import type { Subsystem, Task } from '../../../base/core/index.ts';
import { defineSubsystem } from '../../../base/feature/index.ts';
import { POD_NETWORK } from '../../../base/identity/index.ts';
import { clusterSubsystem } from '../../../cluster/feature.ts';
import { networkCommandsSubsystem, ownNetworksSubsystem } from '../../../driver/feature.ts';
import { driverName } from '../../../driver/index.ts';
import { requestedSpec } from '../../../network/endpoint/index.ts';
import { networksSubsystem } from '../../../network/feature.ts';
import { kubernetesSubsystem } from '../view-subsystem.ts';

const CHECK_MS = 2_000;

export const podNetworkSubsystem = defineSubsystem({
  name: 'network of pods',
  needs: [
    kubernetesSubsystem,
    clusterSubsystem,
    networksSubsystem,
    ownNetworksSubsystem,
    networkCommandsSubsystem,
  ],
  open: ({
    kubernetes,
    cluster,
    networks,
    ownNetworks,
    networkSpecs,
    networkCommands,
    supervisor,
  }): Subsystem => {
    if (kubernetes?.nodeName === undefined || cluster !== undefined) return {};
    // `docker system prune` removes a network that has only pods. weir keeps a network that Docker removes if a
    // function in `lasting` returns its settings. `kubernetes.code` has the exports of ../index.ts, loaded on demand.
    networks.lasting.push(({ name, pools, isSpanned }) =>
      name === POD_NETWORK && isSpanned === true
        ? requestedSpec(kubernetes.code.podNetworkSpec(pools), driverName())
        : undefined,
    );
    /** Returns the ID of the pods' network if weir has it and Docker does not. */
    const missingNetworkId = (): string | undefined => {
      const network = ownNetworks.named(POD_NETWORK);
      return network?.isSpanned === true && networkSpecs.isMissingInDocker(network.id)
        ? network.id
        : undefined;
    };
    /**
     * The network that Docker has refused. It is not tried again, because each attempt removes the network for a
     * moment, which interrupts the starts of pods.
     */
    let refusedId: string | undefined;
    const run = async (): Promise<void> => {
      const id = missingNetworkId();
      if (id === undefined || id === refusedId) return;
      // `offerToDocker` does nothing while pods are attached.
      refusedId = await networkCommands.offerToDocker(id);
    };
    // The state is `ok`, because pods work without Docker's copy of the network. In both remedies, "it" is Docker.
    const status = (): { state: 'ok'; message: string } | undefined => {
      const id = missingNetworkId();
      const remedy =
        id === refusedId
          ? "remove Docker's network that has the same name or subnet, and restart the agent"
          : 'weir creates it there as soon as this node has no pods';
      return id === undefined
        ? undefined
        : { state: 'ok', message: `Docker lacks the network ${POD_NETWORK}: ${remedy}` };
    };
    let task: Task | undefined;
    return {
      status: { 'kubernetes-network': status },
      serve: () => {
        task = supervisor.start({ name: 'give the network of pods to Docker', everyMs: CHECK_MS, run });
      },
      close: () => task?.stop(),
    };
  },
});
