/**
 * Formats a name for the output of commands. weir can connect several clusters of hosts, and the same name can exist in
 * each. So a name from another cluster is shown as NAME@CLUSTER, which is also how users write it in rules. `cluster`
 * is undefined for a name in this cluster.
 */
export function inCluster(name: string, { cluster }: { cluster?: string | undefined }): string {
  return cluster === undefined ? name : `${name}@${cluster}`;
}
