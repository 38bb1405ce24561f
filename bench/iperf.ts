const BITS_PER_GBIT = 1e9;

/** Returns the command that sends a stream. `cpus` are those of sender and receiver, such as "0,1". */
export function iperfClient(address: string, cpus: string, bytes = '1G'): string[] {
  return ['iperf3', '-c', address, '-n', bytes, '-A', cpus, '-J'];
}

/** Returns the received Gbit/s in the output of that command. */
export function gigabits(output: string): number {
  const { end } = JSON.parse(output) as { end: { sum_received: { bits_per_second: number } } };
  return end.sum_received.bits_per_second / BITS_PER_GBIT;
}
