// Deliberate defects of a handler, which the sweep must report. Each defect is added to RPUSH.

import type { Reply } from '../../src/redis/commands/replies/reply.ts';
import { COMMAND_INDEX } from '../../src/server/resp/command-table.ts';
import { constant, linear, type SweepCase } from './sweep-case.ts';

type Words = readonly Buffer[];
type Defect = (args: Words, run: (args: Words) => Reply) => Reply;

export interface Canary {
  readonly name: string;
  readonly sweepCase: SweepCase;
  readonly defect: Defect;
  readonly finding: RegExp;
}

const [PUSH_MANY] = linear('arguments', 'RPUSH @k {%#} => $n') as [SweepCase];
const [PUSH_ONE] = constant('arguments', 'RPUSH @k $n => 1') as [SweepCase];

export const CANARIES: readonly Canary[] = [
  {
    name: 'a quadratic search that allocates nothing',
    sweepCase: PUSH_MANY,
    defect: (args, run) => run(args.filter((word) => args.includes(word))),
    finding: /^sim\/sweep\/canaries\.ts:\d+ /m,
  },
  {
    name: 'quadratic allocations',
    sweepCase: PUSH_MANY,
    defect(args, run) {
      const tables = args.map((word) => new Array<Buffer>(150 * args.length).fill(word));
      return run(tables.map(([word]) => word as Buffer));
    },
    finding: /^heapBytes /m,
  },
  {
    name: 'a handler that runs n times',
    sweepCase: PUSH_ONE,
    defect: (args, run) => Array.from({ length: Number(args[2]) }, () => run(args)),
    finding: /^handlerRuns /m,
  },
  {
    name: 'a small write that logs n bytes',
    sweepCase: PUSH_ONE,
    defect: (args, run) => run(args.with(2, Buffer.alloc(100 * Number(args[2])))),
    finding: /^loggedBytes /m,
  },
  {
    name: 'linear work that does not yield',
    sweepCase: PUSH_MANY,
    defect(args, run) {
      const allowed = [...args, ...new Array(300_000)];
      return run(args.filter((word) => allowed.includes(word)));
    },
    finding: /^another client waited .*\nwork without a pause/m,
  },
  {
    name: 'a command that does only a part of its work',
    sweepCase: PUSH_MANY,
    defect: (args, run) => run(args.slice(0, 3)),
    finding: /^failed: expected 40/,
  },
];

export async function withDefect<Result>(defect: Defect, work: () => Promise<Result>) {
  const command = COMMAND_INDEX.named('rpush')!;
  const original = command.run!;
  const run = new Proxy(original, {
    apply: (handler, _, [call]) => defect(call.args, (args) => handler({ ...call, args }) as Reply),
  });
  Object.assign(command, { run });
  try {
    return await work();
  } finally {
    Object.assign(command, { run: original });
  }
}
