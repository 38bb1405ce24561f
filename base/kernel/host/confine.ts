/**
 * Leaves a process only two uses of CAP_SYS_ADMIN: to enter a network namespace, and to read and write the BPF maps that
 * it has open. Linux has no narrower capability for the first. A seccomp filter refuses the other system calls that the
 * capability unlocks, all that are newer than this list, and the start of programs.
 */
import { lastErrno, libc, writePointer } from '../ebpf/libbpf.ts';
import { ERRNO, KernelError } from '../failure.ts';

/** The number of a system call on x86-64, and on arm64. */
type Call = readonly [x64: number, arm64: number];

const REFUSED: Record<string, Call> = {
  execve: [59, 221],
  execveat: [322, 281],
  mount: [165, 40],
  umount2: [166, 39],
  pivot_root: [155, 41],
  unshare: [272, 97],
  swapon: [167, 224],
  swapoff: [168, 225],
  sethostname: [170, 161],
  setdomainname: [171, 162],
  quotactl: [179, 60],
  syslog: [103, 116],
  ptrace: [101, 117],
  process_vm_readv: [310, 270],
  process_vm_writev: [311, 271],
  perf_event_open: [298, 241],
  fanotify_init: [300, 262],
  open_by_handle_at: [304, 265],
  lookup_dcookie: [212, 18],
  ioprio_set: [251, 30],
  add_key: [248, 217],
  keyctl: [250, 219],
  msgctl: [71, 187],
  semctl: [66, 191],
  shmctl: [31, 195],
  setxattr: [188, 5],
  lsetxattr: [189, 6],
  fsetxattr: [190, 7],
  removexattr: [197, 14],
  lremovexattr: [198, 15],
  fremovexattr: [199, 16],
  seccomp: [317, 277],
};
/** Calls that pass only with one of some values in an argument. */
const LIMITED: { call: Call; argument: number; values: number[] }[] = [
  // bpf: look up, update, delete, next key, and batches of lookups and deletions.
  { call: [321, 280], argument: 0, values: [1, 2, 3, 4, 24, 27] },
  // setns: CLONE_NEWNET.
  { call: [308, 268], argument: 1, values: [0x4000_0000] },
  // ioctl: FIONREAD, FIONBIO and FIOCLEX.
  { call: [16, 29], argument: 1, values: [0x541b, 0x5421, 0x5451] },
];
const CLONE: Call = [56, 220];
const CLONE_THREAD = 0x1_0000;
/** From here on, both architectures have the same numbers: io_uring, the new calls for mounts, clone3, and later ones. */
const FIRST_NEW = 424;
/** libuv has opened a ring before any script runs, and changes its epoll set through it. */
const IO_URING_ENTER: Call = [426, 426];
const ARCHITECTURES: Partial<Record<string, { audit: number; column: 0 | 1 }>> = {
  x64: { audit: 0xc000_003e, column: 0 },
  arm64: { audit: 0xc000_00b7, column: 1 },
};

/** An instruction of classic BPF: its code, its operand, and how many to skip if a comparison holds or does not. */
type Instruction = readonly [code: number, value: number, ifTrue?: number, ifFalse?: number];
const [LOAD, IF_EQUAL, IF_AT_LEAST, IF_ANY_BIT, RETURN] = [0x20, 0x15, 0x35, 0x45, 0x06];
/** Offsets in struct seccomp_data. */
const AT = { call: 0, architecture: 4, arguments: 16 };
const ALLOW: Instruction = [RETURN, 0x7fff_0000];
const failWith = (errno: number): Instruction => [RETURN, 0x5_0000 + errno];
const [SET_MODE_FILTER, ALL_THREADS] = [1, 1];

function filterProgram({ audit, column }: { audit: number; column: 0 | 1 }): Instruction[] {
  const refuse = failWith(ERRNO.EPERM);
  const when = (call: Call, ...then: Instruction[]): Instruction[] => [
    [IF_EQUAL, call[column], 0, then.length],
    ...then,
  ];
  return [
    [LOAD, AT.architecture],
    [IF_EQUAL, audit, 1, 0],
    refuse,
    [LOAD, AT.call],
    ...when(IO_URING_ENTER, ALLOW),
    // After ENOSYS, the C library and libuv use the older calls.
    [IF_AT_LEAST, FIRST_NEW, 0, 1],
    failWith(ERRNO.ENOSYS),
    ...Object.values(REFUSED).flatMap((call) => when(call, refuse)),
    ...when(CLONE, [LOAD, AT.arguments], [IF_ANY_BIT, CLONE_THREAD, 1, 0], refuse, ALLOW),
    ...LIMITED.flatMap(({ call, argument, values }) => {
      const tests = values.map((value, at): Instruction => [IF_EQUAL, value, values.length - at, 0]);
      return when(call, [LOAD, AT.arguments + 8 * argument], ...tests, refuse, ALLOW);
    }),
    ALLOW,
  ];
}

/** Applies the filter to all threads of this process, for good. Throws KernelError. */
export function confine(): void {
  const architecture = ARCHITECTURES[process.arch];
  if (architecture === undefined)
    throw new KernelError(`filter system calls on ${process.arch}`, ERRNO.ENOSYS);
  const program = filterProgram(architecture);
  const instructions = Buffer.alloc(8 * program.length); // struct sock_filter
  for (const [at, [code, value, ifTrue = 0, ifFalse = 0]] of program.entries()) {
    instructions.writeUInt16LE(code, 8 * at);
    instructions.set([ifTrue, ifFalse], 8 * at + 2);
    instructions.writeUInt32LE(value, 8 * at + 4);
  }
  const descriptor = Buffer.alloc(16); // struct sock_fprog
  descriptor.writeUInt16LE(program.length);
  writePointer(descriptor, instructions, 8);
  const call = REFUSED['seccomp']![architecture.column];
  if (libc().syscall(call, SET_MODE_FILTER, ALL_THREADS, descriptor) !== 0)
    throw new KernelError('filter system calls', lastErrno());
}
