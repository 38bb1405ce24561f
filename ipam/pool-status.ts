/** The rows of `weir ipam list`. */
import type { Cidr } from '../base/core/index.ts';
import { numberRange } from './address-number.ts';
import type { PoolStatus } from './contract.ts';
import type { Pool } from './pool-id.ts';
import type { PoolRegistry } from './pool-registry.ts';

export function listPools(registry: PoolRegistry): PoolStatus[] {
  const pools = [...new Map(registry.all().map((pool) => [pool.cidr.text, pool])).values()];
  return pools.flatMap((pool) => {
    const rows = registry.subnetsOf(pool).map((cidr) => describePool(registry, pool, cidr));
    const isFull = rows.every((row) => row.isFull) && !registry.canGrow(pool);
    return rows.map((row) => ({ ...row, isFull }));
  });
}

function describePool(registry: PoolRegistry, pool: Pool, cidr: Cidr): PoolStatus {
  const range = pool.range ?? cidr;
  const { capacity, held, quarantined } = registry.blockOf(pool).count(numberRange(range));
  return {
    id: pool.id,
    cidr: cidr.text,
    subnet: pool.cidr.text,
    range: range.text,
    gateway: registry.gatewayOf(pool) ?? '',
    isFull: held >= capacity,
    capacity,
    allocated: held,
    quarantined,
  };
}
