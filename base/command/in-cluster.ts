/** Returns NAME@CLUSTER for a name in another cluster, as rules write it. */
export function inCluster(name: string, { cluster }: { cluster?: string | undefined }): string {
  return cluster === undefined ? name : `${name}@${cluster}`;
}
