// The names of the nodes that one `kvorum start --processes N` runs, which are called a machine.
// The first process has the configured name, and that name also stands for the whole machine:
//
//   n1, n1~2, n1~3
//
// A configured name cannot contain the separator. So the names alone say which members belong
// together, and the topology needs no field for it, which an earlier release would drop.

const SEPARATOR = '~';

/** Returns the name of a machine's process. Processes are numbered from 1. */
export function nameProcess(machine: string, number: number): string {
  return number === 1 ? machine : `${machine}${SEPARATOR}${number}`;
}

/** Returns the name of the machine that runs a node. */
export function machineOf(name: string): string {
  const end = name.indexOf(SEPARATOR);
  return end < 0 ? name : name.slice(0, end);
}

/** Returns the number of a node among the processes of its machine. */
export function processNumberOf(name: string): number {
  return Number(name.split(SEPARATOR)[1] ?? 1);
}

/** Whether a node is the first or only process of its machine. */
export function isFirstProcess({ name }: { readonly name: string }): boolean {
  return !name.includes(SEPARATOR);
}

export function isSameMachine(
  one: { readonly name: string },
  other: { readonly name: string },
): boolean {
  return machineOf(one.name) === machineOf(other.name);
}

export function countMachines(nodes: readonly { readonly name: string }[]): number {
  return new Set(nodes.map(({ name }) => machineOf(name))).size;
}
