/** Tells IPAM for which container Docker requests an address. */
import { AddressClaimants, dockerFolder, withinMs } from '../../driver/index.ts';
import { isOfDocker } from '../../network/endpoint/index.ts';
import type { AddressClaims } from '../../ipam/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { dockerSubsystem } from './docker.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { networksSubsystem } from './networks.ts';

const VERSION_MS = 5_000;
const NO_CLAIMS: AddressClaims = { existing: new Set(), configured: new Set() };

export const dockerAddressesSubsystem = defineSubsystem({
  name: "addresses of Docker's containers",
  needs: [networksSubsystem, dockerSubsystem, endpointsSubsystem],
  open: ({ networks, addressEvents, docker, hasDocker, endpoints }) => {
    const claimants = new AddressClaimants({
      docker,
      folder: dockerFolder,
      networks,
      endpoints: { list: () => endpoints.list().filter(isOfDocker) },
    });
    addressEvents.onRequest.add(async (subnet, containerName) =>
      hasDocker() ? claimants.find(subnet, containerName) : NO_CLAIMS,
    );
    addressEvents.onSizedSubnet.add(() => withinMs(VERSION_MS, (signal) => docker.majorVersion(signal)));
    return { claimants };
  },
});
