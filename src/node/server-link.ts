// Lets the Redis servers of the nodes ask each other, about publish and subscribe. What they say is
// bytes here: server/resp/notify/server-questions.ts has its form. It also tells the server of this
// node what happens to keys without a command.
//
// A node that does not respond in time is skipped: its clients miss the message, as if they were
// disconnected from it themselves.

import type { MemberIndex } from '../protocol/addressing.ts';
import type { Capability } from '../protocol/capabilities.ts';
import type { Answer, Peers } from '../protocol/cluster-view.ts';
import type { EndedKeys, TellEnded, TellExpiredCopy } from '../replication/replica/ended-keys.ts';
import type { Replica } from '../replication/replica/replica.ts';
import type { ClusterMap } from './cluster-map.ts';

/** Response timeout: longer than any healthy node takes, but short for the waiting client. */
const ANSWER_MS = 1_000;
const NOTHING = Buffer.alloc(0);

interface NodeParts {
  readonly map: ClusterMap;
  readonly peers: Peers;
  readonly ended: Pick<EndedKeys, 'tellTo' | 'tellCopiesTo'>;
  readonly replica: Pick<Replica, 'onChange'>;
}

export class ServerLink {
  /** Called for each key that this node evicts. */
  onEvicted: TellEnded | undefined;
  #others: NodeParts | undefined;
  #tellEnded: TellEnded | undefined;
  #tellExpiredCopy: TellExpiredCopy | undefined;
  #onChange: Replica['onChange'];
  #answer: (question: Buffer) => Buffer = () => NOTHING;

  /** Called by the node when it can reach other nodes. */
  open(parts: NodeParts): void {
    this.#others = parts;
    parts.ended.tellTo(this.#tellEnded);
    parts.ended.tellCopiesTo(this.#tellExpiredCopy);
    parts.replica.onChange = this.#onChange;
  }

  /** Sets the listener for keys that expire in the slots that this node leads. */
  hearEnded(tell: TellEnded | undefined): void {
    this.#tellEnded = tell;
    this.#others?.ended.tellTo(tell);
  }

  /** Sets the listener for local replicas that expire. */
  hearExpiredCopies(tell: TellExpiredCopy | undefined): void {
    this.#tellExpiredCopy = tell;
    this.#others?.ended.tellCopiesTo(tell);
  }

  /** Sets the listener for every change of a local replica; see Replica.onChange. */
  hearChanges(onChange: Replica['onChange']): void {
    this.#onChange = onChange;
    if (this.#others !== undefined) this.#others.replica.onChange = onChange;
  }

  /** The node number of this node; 0 while it is starting. */
  get number(): number {
    return this.#others?.map.selfNumber ?? 0;
  }

  /** The node numbers of the other members, whether reachable or not. */
  get others(): readonly number[] {
    const map = this.#others?.map;
    if (map === undefined) return [];
    const members = map.present.filter((member) => member !== map.self);
    return members.map((member) => map.nodeNumber(member));
  }

  /** The node numbers of the other live members that support server requests. */
  get reachable(): readonly number[] {
    const map = this.#others?.map;
    return map === undefined ? [] : this.#reachable('edits').map((each) => map.nodeNumber(each));
  }

  /** Whether the member is known to have the capability. */
  supports(number: number, capability: Capability): boolean {
    const member = this.#others?.map.memberNumbered(number);
    return member !== undefined && this.#others?.peers.supports(member, capability) === true;
  }

  /**
   * Sends a request to one node. The response is undefined if none arrived, and is valid only
   * during the callback.
   */
  askNode(
    number: number,
    question: Buffer,
    onAnswer: (answer: Buffer | undefined) => void = () => undefined,
  ): void {
    const { map, peers } = this.#others ?? {};
    const member = map?.memberNumbered(number);
    if (peers === undefined || member === undefined || !peers.supports(member, 'edits')) {
      onAnswer(undefined);
      return;
    }
    peers.ask([member], {
      request: { kind: 'ask-server', question },
      budgetMs: ANSWER_MS,
      onAnswer: (_, answer) => {
        onAnswer(answer.kind === 'server-says' ? answer.answer : undefined);
      },
    });
  }

  /** Sets the handler for requests from other servers. */
  answerWith(answer: (question: Buffer) => Buffer): void {
    this.#answer = answer;
  }

  answer(question: Buffer): Buffer {
    return this.#answer(question);
  }

  /**
   * Sends a request to all other live nodes that have the capability, and resolves with the
   * responses that arrive. Returns undefined if there are no such nodes.
   */
  ask(question: Buffer, capability: Capability = 'edits'): Promise<readonly Buffer[]> | undefined {
    const members = this.#reachable(capability);
    if (this.#others === undefined || members.length === 0) return undefined;
    const { peers } = this.#others;
    return new Promise((resolve) => {
      const answers: Buffer[] = [];
      let missing = members.length;
      const onAnswer = (_: MemberIndex, answer: Answer) => {
        if (answer.kind === 'server-says') answers.push(Buffer.from(answer.answer));
        missing -= 1;
        if (missing === 0) resolve(answers);
      };
      peers.ask(members, {
        request: { kind: 'ask-server', question },
        budgetMs: ANSWER_MS,
        onAnswer,
      });
    });
  }

  /**
   * Returns the names of the live nodes that do not respond to a request, such as earlier releases
   * that do not know it.
   */
  async silentTo(question: Buffer): Promise<readonly string[]> {
    if (this.#others === undefined) return [];
    const { map } = this.#others;
    const alive = map.present.filter((member) => member !== map.self && map.isAlive(member));
    const asked = alive.map((member) => {
      return new Promise<readonly string[]>((resolve) => {
        this.askNode(map.nodeNumber(member), question, (answer) => {
          resolve(answer === undefined ? [map.members[member]?.name ?? ''] : []);
        });
      });
    });
    return (await Promise.all(asked)).flat();
  }

  /**
   * Returns the live members with a capability. Earlier releases reject frames with unknown
   * requests.
   */
  #reachable(capability: Capability): readonly MemberIndex[] {
    if (this.#others === undefined) return [];
    const { map, peers } = this.#others;
    return map.present.filter((member) => {
      return member !== map.self && map.isAlive(member) && peers.supports(member, capability);
    });
  }
}
