/** The background tasks of a host in a cluster. */
import { openEncryptionReports } from '../cluster/encryption.ts';
import { openProbing } from '../cluster/health.ts';
import { openClusterSync } from '../cluster/sync.ts';
import { defineSubsystem } from '../subsystem.ts';
import { clusterSubsystem } from './cluster.ts';
import { datapathSubsystem } from './datapath.ts';
import { dockerPluginSubsystem } from './docker-plugin.ts';
import { encryptionSubsystem } from './encryption.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { identitiesSubsystem } from './identities.ts';
import { networksSubsystem } from './networks.ts';
import { ownNetworksSubsystem } from './own-networks.ts';
import { peerChannelSubsystem } from './peer-channel.ts';
import { policySubsystem } from './policy.ts';
import { recordsSubsystem } from './records.ts';
import { runtimeSubsystem } from './runtime.ts';
import { servicesSubsystem } from './services.ts';
import { spanSubsystem } from './span.ts';
import { storeSubsystem } from './store.ts';

export const probesSubsystem = defineSubsystem({
  name: 'probes of other hosts',
  needs: [storeSubsystem, clusterSubsystem, networksSubsystem, datapathSubsystem, spanSubsystem],
  open: (inputs) => openProbing(inputs),
});

export const clusterSyncSubsystem = defineSubsystem({
  name: 'cluster',
  needs: [
    storeSubsystem,
    clusterSubsystem,
    identitiesSubsystem,
    networksSubsystem,
    datapathSubsystem,
    policySubsystem,
    servicesSubsystem,
    encryptionSubsystem,
    spanSubsystem,
    endpointsSubsystem,
    ownNetworksSubsystem,
    dockerPluginSubsystem, // creates networks through Docker, and must not keep Docker waiting for etcd
    peerChannelSubsystem, // this host publishes the key of its channel
    probesSubsystem, // and that it answers probes
    recordsSubsystem, // the audit log compares changes of the cluster with the stored state
  ],
  open: (inputs) => openClusterSync(inputs, inputs),
});

export const encryptionReportsSubsystem = defineSubsystem({
  name: 'reports on encryption',
  needs: [
    clusterSubsystem,
    networksSubsystem,
    datapathSubsystem,
    encryptionSubsystem,
    spanSubsystem,
    runtimeSubsystem,
    endpointsSubsystem,
  ],
  open: (inputs) => openEncryptionReports(inputs),
});
