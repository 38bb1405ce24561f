/** Parses the input of netavark's `setup` and `teardown`. Throws UserError. */
import { ipFamily } from '../../../base/core/index.ts';
import type { PortRequest } from '../../../network/datapath/index.ts';
import { parseMac } from '../../../network/endpoint/index.ts';
import type { AttachmentName, AttachRequest } from '../attachments/contract.ts';
import { INTERFACE, readPortMapping } from '../protocol/cni-request.ts';
import { Field } from '../protocol/fields.ts';

export function readSetupName(input: Field): AttachmentName {
  const name = input.get('network_options').get('interface_name');
  if (!INTERFACE.test(name.text())) throw name.invalid('the name of an interface, with up to 15 characters');
  return {
    network: input.get('network').get('name').text(),
    containerId: input.get('container_id').text(),
    interface: name.text(),
  };
}

export function readSetupInterface(input: Field): Pick<AttachRequest, 'addresses' | 'mac' | 'aliases'> {
  const options = input.get('network_options');
  const [fixed, mac] = [options.get('static_ips'), options.get('static_mac').text()];
  // `podman network reload` adds the present addresses to the fixed ones
  const addresses = [...new Set(fixed.list().map((each) => each.address()))];
  if (new Set(addresses.map(ipFamily)).size < addresses.length)
    throw fixed.invalid('at most one address of each family');
  return { addresses, ...(mac !== '' && { mac: parseMac(mac) }), aliases: options.get('aliases').texts() };
}

/** Podman binds each of these ports itself while the container runs. */
export function readSetupPorts(input: Field): PortRequest[] {
  return input
    .get('port_mappings')
    .list()
    .flatMap((mapping) => {
      const count = Math.max(1, mapping.get('range').port(0));
      const portAt = (key: string, offset: number): number =>
        new Field(mapping.get(key).port() + offset, mapping.get(key).path).port();
      const protocols = mapping.get('protocol').text().split(',');
      return protocols.flatMap((protocol) =>
        Array.from({ length: count }, (_, offset): PortRequest => {
          const ports = { port: portAt('container_port', offset), hostPort: portAt('host_port', offset) };
          return { ...readPortMapping(new Field(protocol), mapping.get('host_ip'), ports), isHeld: true };
        }),
      );
    });
}
