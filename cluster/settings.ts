/**
 * Declares the agent's settings for running in a cluster of several hosts: whether it uses an etcd that the user
 * operates, and how `weir cluster join` finds other hosts. It also refuses combinations that contradict each other. The
 * arguments of `setting` are the form of the value, the help text, the default and the parser.
 */
import {
  defineSettings,
  directory,
  etcdUrl,
  hostAndPort,
  type HostConfig,
  invalid,
  listOf,
  nodeName,
  oneOf,
  optional,
  setting,
  type ValuesOf,
} from '../base/feature/index.ts';

export const CLUSTER_NAME = 'default';

const CLUSTER = {
  kvstore: setting(
    '<embedded|etcd>',
    'where the policy is stored: on this host, or in etcd for several hosts',
    'embedded',
    oneOf('embedded', 'etcd'),
  ),
  etcd: setting(
    '<url,...>',
    'members of the etcd cluster, such as "https://10.0.0.5:2379"',
    '',
    listOf(etcdUrl),
  ),
  etcdCertificates: setting(
    '<path>',
    'folder with ca.crt, client.crt and client.key for etcd',
    '',
    optional(directory),
  ),
  clusterName: setting(
    '<name>',
    'name of the cluster: all hosts with this name and the same etcd belong to it',
    CLUSTER_NAME,
    nodeName,
  ),
  join: setting(
    '<host[:port],...>',
    'hosts of the cluster that `weir cluster join` tries besides those in its token',
    '',
    listOf(hostAndPort),
  ),
  allowUnencrypted: setting(
    '[true|false]',
    'let this host create or join a cluster without encryption although a host has a public address',
    'false',
    oneOf('true', 'false'),
  ),
  noMdns: setting(
    '[true|false]',
    'neither announce this host nor look for others with mDNS',
    'false',
    oneOf('true', 'false'),
  ),
};

export interface ClusterConfig extends HostConfig, ValuesOf<typeof CLUSTER> {}

export const clusterSettings = defineSettings<ClusterConfig>(
  { Cluster: CLUSTER },
  ({ kvstore, etcd, etcdCertificates }) => {
    if ((kvstore === 'etcd') !== etcd.length > 0)
      throw invalid('--kvstore etcd and --etcd need each other', 'add the other one, or remove both');
    if (kvstore === 'embedded' && etcdCertificates !== undefined)
      throw invalid('--etcd-certificates has no effect without --kvstore etcd', 'add it, or remove both');
  },
);
