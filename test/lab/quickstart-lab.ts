/** Runs scripts/quickstart on a lab host. */
import { join } from 'node:path';
import { CHECKOUT, type LabHost } from './host.ts';

export const QUICKSTART = join(CHECKOUT, 'scripts/quickstart');
export const RECORD = '/etc/weir/made-by-quickstart';
export const TIMEOUT = { timeoutMs: 480_000 };

const OVERLAYS = `
  for folder in /usr/local/bin /usr/sbin /etc/systemd; do
    mkdir -p "$0$folder/upper" "$0$folder/work"
    mount -t overlay overlay -o "lowerdir=$folder,upperdir=$0$folder/upper,workdir=$0$folder/work" "$folder"
  done
  rm -f /usr/local/bin/weir /usr/sbin/weir /etc/systemd/system/weir.service
  for path in /usr/bin/weir /opt/weir/bin/weir; do [ ! -e $path ] || mount --bind /dev/null $path; done`;

/** Hides the weir that this machine may have from a host, which would otherwise use or remove it. */
export async function hideMachinesWeir(host: LabHost): Promise<void> {
  await host.run(['sh', '-ec', OVERLAYS, join(host.machine.folder, 'overlays')]);
}
