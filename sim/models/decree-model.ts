// A world of nodes that do nothing but decide decrees: real acceptors and proposers, with simulated
// messages and records. It runs thousands of decisions in the time in which the simulator runs one
// cluster, so it finds faults that need a rare order of events.
//
// Every decree names other voters. Messages are lost, doubled and late; nodes crash, and lose what
// was not durable; disks are lost. Nothing of that may lead to two decrees for one epoch.

import type { Acceptor, UNKNOWN_BIRTH } from '../../src/consensus/acceptor.ts';
import type { Proposer, Voter } from '../../src/consensus/proposer.ts';
import type { Clock } from '../../src/host/host.ts';
import type { MemberIndex } from '../../src/protocol/addressing.ts';
import type { Answer } from '../../src/protocol/cluster-view.ts';
import type { Decree, DecreeReply, DecreeRequest } from '../../src/protocol/consensus-messages.ts';
import type { Engine, Written } from '../../src/storage/engine.ts';
import type { Change, Stored } from '../../src/storage/engine-key.ts';
import { SimEvents } from '../world/sim-events.ts';
import { SimRandom } from '../world/sim-random.ts';
import { SimTrace } from '../world/sim-trace.ts';

/** The code under test, or a mutant of it. */
export interface DecreeCode {
  readonly Acceptor: typeof Acceptor;
  readonly Proposer: typeof Proposer;
}

export interface DecreeRun {
  /** What went wrong; undefined if every epoch has one decree. */
  readonly fault: string | undefined;
  /** Number of epochs that were decided. */
  readonly epochs: number;
}

const MEMBERS = [0, 1, 2, 3, 4];
const RUN_MS = 800;
/** The same as in acceptor.ts, whose mutants must not be loaded for it. */
const UNKNOWN: typeof UNKNOWN_BIRTH = 0;
const FIRST_VOTERS = [0, 1, 2].map((member): Voter => ({ member, birth: UNKNOWN }));

export async function runDecrees(seed: number, code: DecreeCode): Promise<DecreeRun> {
  const world = new DecreeWorld(seed, code);
  while (world.fault === undefined && (await world.events.step(RUN_MS * 1_000)));
  return { fault: world.fault, epochs: world.decided.size };
}

/** How bad this seed is. */
interface Faults {
  readonly lossRates: readonly number[];
  /** The time that a message takes. One of ten takes much longer. */
  readonly messageMs: number;
  readonly syncMs: number;
  /** How many votes are followed by a crash, and how many crashes destroy the disk. */
  readonly crashRate: number;
  readonly diskRate: number;
  /** After this time a node asks another one for its latest decree. */
  readonly behindMs: number;
}

function faultsFrom(random: SimRandom): Faults {
  return {
    lossRates: random.pick([[0], [0], [0.1], [0, 0, 0, 1]]),
    messageMs: random.pick([2, 5, 20]),
    syncMs: random.pick([1, 5]),
    crashRate: random.pick([0.03, 0.2]),
    diskRate: random.pick([0.2, 0.8]),
    behindMs: random.pick([20, RUN_MS]),
  };
}

class DecreeWorld {
  readonly random: SimRandom;
  readonly events: SimEvents;
  readonly code: DecreeCode;
  /** What was decided, by epoch. */
  readonly decided = new Map<number, string>();
  fault: string | undefined;
  readonly #nodes: ModelNode[];
  /** How many messages are lost, by sender and receiver. */
  readonly #lossRates: readonly number[];
  readonly faults: Faults;

  constructor(seed: number, code: DecreeCode) {
    this.random = new SimRandom(seed);
    this.events = new SimEvents(this.random.fork('events'), new SimTrace(0));
    this.code = code;
    this.faults = faultsFrom(this.random);
    this.#lossRates = MEMBERS.flatMap(() => {
      return MEMBERS.map(() => this.random.pick(this.faults.lossRates));
    });
    this.#nodes = MEMBERS.map((member) => new ModelNode(this, member));
  }

  /** Sometimes crashes a node that has just sent its vote: it must not have forgotten it. */
  endanger(node: ModelNode): void {
    const { faults, random } = this;
    if (!random.chance(faults.crashRate)) return;
    if (!random.chance(faults.diskRate) || !this.#loseDisk(node)) node.crash();
  }

  /**
   * Loses a disk unless that would end the story: the latest decree must be known elsewhere, and a
   * majority of its voters must remain; in the first epoch, one voter that forgot nothing.
   */
  #loseDisk(node: ModelNode): boolean {
    const others = this.#nodes.filter((each) => each !== node);
    const latest = others.reduce((a, b) => (b.decree.epoch > a.decree.epoch ? b : a));
    if (latest.decree.epoch < Math.max(1, ...this.decided.keys())) return false;
    const { voters } = latest;
    const whole = voters.filter(({ member, birth }) => {
      if (member === node.member) return false;
      const voter = this.#nodes[member] as ModelNode;
      return birth === UNKNOWN ? !voter.hasLostDisk : voter.birth === birth;
    });
    const isFirst = latest.decree.epoch === 1;
    const needed = isFirst ? 1 : Math.floor(voters.length / 2) + 1;
    const doFirstVotersKnow = FIRST_VOTERS.some(({ member }) => {
      const { decree, hasLostDisk } = this.#nodes[member] as ModelNode;
      return member !== node.member && (decree.epoch > 1 || !hasLostDisk);
    });
    if (whole.length < needed || !doFirstVotersKnow) return false;
    node.loseDisk();
    return true;
  }

  /** Delivers a message once, twice or never, after a while. */
  send(from: MemberIndex, to: MemberIndex, arrive: () => void): void {
    const { random, events, faults } = this;
    const lossRate = this.#lossRates[from * MEMBERS.length + to] as number;
    const copies = random.chance(lossRate) ? 0 : random.chance(0.1) ? 2 : 1;
    for (let copy = 0; copy < copies; copy++) {
      const meanMs = random.chance(0.1) ? 10 * faults.messageMs : faults.messageMs;
      events.after(random.exponential(meanMs), 'message', arrive);
    }
  }

  node(member: MemberIndex): ModelNode {
    return this.#nodes[member] as ModelNode;
  }

  /** Notes what a proposer was told to be the decree of its epoch. */
  learn({ epoch, value }: Decree): void {
    const text = value.toString();
    const before = this.decided.get(epoch);
    if (before !== undefined && before !== text) {
      this.fault ??= `epoch ${epoch} was decided twice: ${before} and ${text}`;
    }
    this.decided.set(epoch, text);
  }
}

/** Keeps the record of the vote. A write is durable after a while, unless a crash comes first. */
class ModelRecord implements Pick<Engine, 'get' | 'write'> {
  readonly #world: DecreeWorld;
  #written: Buffer | undefined;
  #writes = 0;
  #durable: { readonly write: number; readonly value: Buffer } | undefined;

  constructor(world: DecreeWorld, durable?: ModelRecord) {
    this.#world = world;
    if (durable !== undefined) this.#durable = durable.#durable;
    this.#written = this.#durable?.value;
    this.#writes = this.#durable?.write ?? 0;
  }

  get(): Stored | undefined {
    return this.#written && { value: this.#written, sequence: 1 };
  }

  write([change]: readonly Change[]): Written {
    const value = Buffer.from((change as { readonly value: Buffer }).value);
    this.#written = value;
    this.#writes += 1;
    const write = this.#writes;
    const { events, faults, random } = this.#world;
    const durable = new Promise<void>((resolve) => {
      events.after(random.exponential(faults.syncMs), 'sync', () => {
        if (write > (this.#durable?.write ?? 0)) this.#durable = { write, value };
        resolve();
      });
    });
    return { sequence: write, durable };
  }
}

class ModelNode {
  readonly member: MemberIndex;
  decree: Decree = { epoch: 1, value: Buffer.from(JSON.stringify({ voters: FIRST_VOTERS })) };
  hasLostDisk = false;
  /** As last told to anybody. */
  birth = UNKNOWN as number;
  /** The members that answered last, with their births: whom it can name as voters. */
  #answering: readonly Voter[] = [];
  readonly #world: DecreeWorld;
  #record: ModelRecord;
  #acceptor: Acceptor;
  #proposer: Proposer;
  /** Counts the starts of the node. What an earlier one had begun is over. */
  #start = 0;

  constructor(world: DecreeWorld, member: MemberIndex) {
    this.#world = world;
    this.member = member;
    this.#record = new ModelRecord(world);
    [this.#acceptor, this.#proposer] = this.#begin();
  }

  /** Decrees are durable at once; sim/tests/decrees.test.ts has what happens when they are not. */
  async remembers(epoch: number): Promise<boolean> {
    return this.decree.epoch >= epoch;
  }

  get voters(): readonly Voter[] {
    return JSON.parse(this.decree.value.toString()).voters;
  }

  /** Loses what is not durable, and starts again at once. */
  crash(record = new ModelRecord(this.#world, this.#record)): void {
    this.#start += 1;
    this.#record = record;
    [this.#acceptor, this.#proposer] = this.#begin();
  }

  loseDisk(): void {
    this.hasLostDisk = true;
    this.birth = UNKNOWN;
    this.decree = { epoch: 1, value: Buffer.from(JSON.stringify({ voters: FIRST_VOTERS })) };
    this.crash(new ModelRecord(this.#world));
  }

  #begin(): [Acceptor, Proposer] {
    const { random, code, faults } = this.#world;
    const start = this.#start;
    const parts = {
      ...{ number: this.member + 1, random, clock: this.#clock() },
      answerMs: 6 * (faults.messageMs + faults.syncMs),
      ask: (member: MemberIndex, request: DecreeRequest, budgetMs: number) => {
        return this.#ask(member, request, budgetMs);
      },
      takesDecrees: () => true,
    };
    this.#later(start, 'find voters', 50, () => this.#findVoters());
    // Two at a time: a proposer must stand its own competition, too.
    for (const _ of [1, 2]) this.#later(start, 'propose', 5, () => this.#propose());
    this.#later(start, 'catch up', faults.behindMs, () => this.#catchUp());
    return [new code.Acceptor(this.#record, random, this), new code.Proposer(parts)];
  }

  /** Calls `run` again and again, with pauses, until the node crashes. */
  #later(start: number, label: string, meanMs: number, run: () => Promise<void>): void {
    const { events, random } = this.#world;
    events.after(random.exponential(meanMs), label, async () => {
      if (start !== this.#start) return;
      await run();
      this.#later(start, label, meanMs, run);
    });
  }

  /** The timers of a start end with it. */
  #clock(): Clock {
    const { events } = this.#world;
    const start = this.#start;
    const after = (ms: number, run: () => void) => {
      return events.after(ms, 'timer', () => {
        if (start === this.#start) run();
      });
    };
    return { after, monotonicMs: () => events.nowMs } as unknown as Clock;
  }

  async #propose(): Promise<void> {
    const { random } = this.#world;
    const next = random.shuffle(this.#answering).slice(0, random.pick([1, 3, 3, 5]));
    if (next.length === 0) return;
    const value = Buffer.from(
      JSON.stringify({ by: `${this.member}/${random.u32()}`, voters: next }),
    );
    const { decree, voters } = this;
    const proposal = { epoch: decree.epoch + 1, value, voters, followers: MEMBERS };
    const decision = await this.#proposer.decide(proposal, 300);
    if (decision.kind !== 'decided') return;
    this.#world.learn(decision);
    this.#take(decision);
  }

  async #findVoters(): Promise<void> {
    const births = await this.#proposer.birthsOf(MEMBERS);
    this.#answering = [...births].map(([member, birth]) => ({ member, birth }));
  }

  async #catchUp(): Promise<void> {
    // Who is asked about an epoch that is decided answers with the latest.
    const past = { epoch: 0, ballot: { round: 0, node: 0 }, birth: 0 };
    const request = { kind: 'prepare', ...past } as const;
    const answer = await this.#ask(this.#world.random.pick(MEMBERS), request, 100);
    if (answer.kind === 'decided') this.#take(answer);
  }

  #take({ epoch, value }: Decree): void {
    if (epoch > this.decree.epoch) this.decree = { epoch, value };
  }

  #ask(member: MemberIndex, request: DecreeRequest, budgetMs: number): Promise<Answer> {
    const world = this.#world;
    const asker = this.#start;
    return new Promise((resolve) => {
      const end = (answer: Answer) => {
        lost.cancel();
        if (asker === this.#start) resolve(answer);
      };
      const lost = world.events.after(budgetMs, 'lost', () => {
        end({ kind: 'lost', wasSent: true });
      });
      const { decree, member: self } = this;
      world.send(self, member, () => {
        const reply = (answer: DecreeReply) => world.send(member, self, () => end(answer));
        const node = world.node(member);
        // A voter that has not heard of the decree before asks the proposer for it.
        if (request.kind === 'prepare' || request.kind === 'accept') node.#take(decree);
        node.#hear(request, reply);
      });
    });
  }

  #hear(request: DecreeRequest, reply: (reply: DecreeReply) => void): void {
    const start = this.#start;
    this.#acceptor.answer(request).then((answer) => {
      if (start !== this.#start) return;
      if (answer.kind === 'birth') this.birth = answer.birth;
      reply(answer);
      if (answer.kind === 'promised' || answer.kind === 'accepted') this.#world.endanger(this);
    });
  }
}
