/** Tells IPAM for which container Docker requests an address. */
import { AddressClaimants, dockerFolder, withinMs } from '../../driver/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { dockerSubsystem } from './docker.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { networksSubsystem } from './networks.ts';

const VERSION_MS = 5_000;

export const dockerAddressesSubsystem = defineSubsystem({
  name: "addresses of Docker's containers",
  needs: [networksSubsystem, dockerSubsystem, endpointsSubsystem],
  open: ({ networks, addressEvents, docker, endpoints }) => {
    const claimants = new AddressClaimants({ docker, folder: dockerFolder, networks, endpoints });
    addressEvents.onRequest.add((subnet, containerName) => claimants.find(subnet, containerName));
    addressEvents.onSizedSubnet.add(() => withinMs(VERSION_MS, (signal) => docker.majorVersion(signal)));
    return { claimants };
  },
});
