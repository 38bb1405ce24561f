/** Finds kube-proxy, whose translations hide the client or the backend of a Service from policy. */
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { readChains } from '../../../base/kernel/index.ts';

const CLEAN_UP = 'run `kube-proxy --cleanup` or reboot this host';

/** Returns what is there of it, with the remedy. */
export function findKubeProxy(): string | undefined {
  const pid = readdirSync('/proc').find((name) => /^\d+$/.test(name) && isKubeProxy(name));
  if (pid !== undefined)
    return `kube-proxy runs (process ${pid}), and breaks the Services that weir serves: remove it with \`kubectl -n kube-system delete daemonset kube-proxy\`, then ${CLEAN_UP}`;
  const chain = readChains().find(({ table, name }) => table === 'kube-proxy' || name === 'KUBE-SERVICES');
  return (
    chain &&
    `kube-proxy has left rules in table ${chain.family} ${chain.table} of ${chain.firewall}, which break the Services that weir serves: ${CLEAN_UP}`
  );
}

/** One in another network namespace belongs to a cluster inside a container. */
function isKubeProxy(pid: string): boolean {
  try {
    return (
      readFileSync(`/proc/${pid}/comm`, 'utf8') === 'kube-proxy\n' &&
      readlinkSync(`/proc/${pid}/ns/net`) === readlinkSync('/proc/self/ns/net')
    );
  } catch {
    return false; // the process has ended
  }
}
