/** The addresses of the clouds' metadata services. metadata.ts has the rules for them. */

/** On Google Cloud and Oracle Cloud, the metadata service is also the DNS server. */
export const METADATA_DNS = ['169.254.169.254/32', 'fd20:ce::254/128', 'fd00:c1::a9fe:a9fe/128'];

/**
 * Addresses of the metadata services, which give credentials of the host to every client. The first is that of AWS, Azure
 * and most others. The last ones are those of AWS for IPv6, ECS and EKS, and that of Alibaba.
 */
export const METADATA = [
  ...METADATA_DNS,
  'fd00:ec2::254/128',
  '169.254.170.2/32',
  '169.254.170.23/32',
  'fd00:ec2::23/128',
  '100.100.100.200/32',
];
