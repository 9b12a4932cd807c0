// The recent events of a node: the log lines that an operator wants to see first, as sentences.
// They are kept in memory whatever the log level is. Only administrators see events that name a
// user.

import type { Log, LogFields } from '../../base/host/host.ts';
import type { ClusterEvent } from '../api/reports.ts';

/** Maximum number of events in each list. With two lists, one cannot displace the other. */
const EVENTS_MAX = 200;
const TEXT_CHARACTERS_MAX = 400;
/** Equal events within this time are one event, even if several nodes report them. */
const SAME_EVENT_MS = 15_000;
/** Requests that need an administrator but change nothing. */
const READING_ACTION = /^(GET |POST \/v1\/(plan|backups)$)|^[A-Z]+ \/\S+ \(dry run\)$/;
/** The requests of a backup, which would displace all other events if it runs every minute. */
const BACKUP_ACTION = /^[A-Z]+ \/v1\/(snapshots|backup-consumers)\b/;

type Describe = (fields: LogFields, node: string) => string | undefined;

/** Maps log events to their sentences. */
const PUBLIC_EVENTS: Readonly<Record<string, Describe>> = {
  'node started': (_, node) => `${node} started`,
  'node down': ({ member, cause }) =>
    cause === 'network' ? `${member} became unreachable` : `${member} went down`,
  'node left': ({ member }) => `${member} was shut down`,
  'node alive': ({ member, was }) =>
    was === 'down' || was === 'left' ? `${member} is up again` : undefined,
  'node slow': ({ member }) => `${member} responds slowly`,
  'node no longer slow': ({ member }) => `${member} responds in time again`,
  'node disk-full': ({ member }) => `The disk of ${member} is full`,
  'node no longer disk-full': ({ member }) => `The disk of ${member} has free space again`,
  'leader stepped down': ({ keyspace, why }, node) =>
    `${node} stepped down as a leader in the keyspace ${keyspace}, because ${why}`,
  'disk-space-low': (_, node) => `${node} is running out of disk space`,
  topology: ({ news }) => (news === undefined ? undefined : `Membership changed: ${news}`),
  'share of slots changed': (_, node) => `The share of ${node} was adjusted to its load`,
  'keyspace partitioned': ({ keyspace }) => `The keyspace ${keyspace} is being spread`,
  'keyspace unpartitioned': ({ keyspace }) => `The keyspace ${keyspace} is being gathered`,
  'nodes wanted': ({ nodes, why }) => `Autoscaling asks for ${nodes} nodes: ${why}`,
  'maximum of nodes reached': ({ why }) => `Autoscaling has found that ${why}`,
  'more nodes do not help': ({ why }) => `Autoscaling has found that ${why}`,
  'hints delivered': ({ count }, node) => `${node} delivered missed writes (${count})`,
  repaired: ({ keys }, node) => `A repair on ${node} finished (keys that differed: ${keys})`,
  'damage-found': ({ file }, node) => `${node} found corruption in ${file}`,
  'damaged slots dropped': (_, node) => `${node} is rebuilding corrupt slots from other replicas`,
  'log-poisoned': (_, node) => `${node} cannot write to its commit log`,
  suspended: (_, node) => `${node} was suspended, because another cluster lists it as a member`,
  'data set aside': (_, node) => `${node} has set data aside`,
  'backup recorded': ({ number, isPeriodic }) =>
    isPeriodic ? undefined : `Backup ${number} finished`,
};

const ADMIN_EVENTS: Readonly<Record<string, Describe>> = {
  'admin act': ({ user, what }) =>
    READING_ACTION.test(String(what)) || BACKUP_ACTION.test(String(what))
      ? undefined
      : `User ${user} requested ${what}`,
  'login failed': ({ user }) => `A login as ${user} failed`,
};

export class EventLog {
  readonly #node: string;
  readonly #wallMs: () => number;
  readonly #public: ClusterEvent[] = [];
  readonly #admin: ClusterEvent[] = [];
  #isMigrating = false;

  constructor(node: string, wallMs: () => number) {
    this.#node = node;
    this.#wallMs = wallMs;
  }

  /** Returns a log that records events here, and passes every line on. */
  tap<Tapped extends Log>(log: Tapped): Tapped {
    const at = (method: keyof Log, level: ClusterEvent['level']): Log['info'] => {
      return (event, fields) => {
        this.#offer(level, event, fields ?? {});
        log[method](event, fields);
      };
    };
    const methods = { info: at('info', 'info'), warn: at('warn', 'warning') };
    return { ...log, ...methods, error: at('error', 'error') };
  }

  list(isAdmin: boolean): readonly ClusterEvent[] {
    return isAdmin ? [...this.#public, ...this.#admin] : this.#public;
  }

  #offer(level: ClusterEvent['level'], event: string, fields: LogFields): void {
    this.#add(this.#public, level, PUBLIC_EVENTS[event]?.(fields, this.#node));
    this.#add(this.#admin, level, ADMIN_EVENTS[event]?.(fields, this.#node));
    if (event !== 'topology' || (fields.isMoving === true) === this.#isMigrating) return;
    this.#isMigrating = !this.#isMigrating;
    this.#add(this.#public, level, `Slot migration ${this.#isMigrating ? 'started' : 'finished'}`);
  }

  #add(events: ClusterEvent[], level: ClusterEvent['level'], sentence: string | undefined): void {
    if (sentence === undefined) return;
    const text = sentence.slice(0, TEXT_CHARACTERS_MAX);
    const atMs = Math.round(this.#wallMs());
    const last = events.at(-1);
    if (last?.text === text && atMs - last.atMs < SAME_EVENT_MS) return;
    if (events.push({ atMs, level, text, nodes: [this.#node] }) > EVENTS_MAX) events.shift();
  }
}

/** Combines the events of several nodes, newest first. */
export function mergeEvents(events: readonly ClusterEvent[]): ClusterEvent[] {
  const merged: (ClusterEvent & { nodes: string[] })[] = [];
  const latestByText = new Map<string, (typeof merged)[number]>();
  for (const event of events.toSorted((a, b) => a.atMs - b.atMs)) {
    const same = latestByText.get(event.text);
    const isRepeated = event.nodes.some((node) => same?.nodes.includes(node));
    if (same !== undefined && !isRepeated && event.atMs - same.atMs < SAME_EVENT_MS) {
      same.nodes.push(...event.nodes);
    } else {
      const copy = { ...event, nodes: [...event.nodes] };
      merged.push(copy);
      latestByText.set(event.text, copy);
    }
  }
  return merged.reverse().slice(0, EVENTS_MAX);
}
