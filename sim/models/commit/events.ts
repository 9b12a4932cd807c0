// Lists what may happen next in the commit model.

import type { Cluster } from './cluster.ts';
import type { Group } from './group.ts';
import { KEYS } from './history.ts';
import { describeMessage, type Message } from './network.ts';

export interface Event {
  /** A line of a trace. */
  readonly text: string;
  readonly run: () => void;
}

/** The oracle of serializability tries all orders, so the single commands are few. */
const COMMANDS_MAX = { APPEND: 2, GET: 4, SET: 1, FLUSH: 1 };

function event(text: string, run: () => void): Event {
  return { text, run };
}

function forMessages(verb: string, act: (cluster: Cluster, message: Message) => void) {
  return (cluster: Cluster) => {
    return [...cluster.network.messages]
      .filter(({ isDelayed }) => !isDelayed)
      .map((each) => event(`${verb} ${describeMessage(each)}`, () => act(cluster, each)));
  };
}

function forGroups(list: (group: Group, cluster: Cluster) => Event | Event[]) {
  return (cluster: Cluster) => {
    // This is a hot path of the search, and flatMap() is slow.
    const events: Event[] = [];
    for (const group of cluster.groups) {
      const listed = list(group, cluster);
      if (Array.isArray(listed)) events.push(...listed);
      else events.push(listed);
    }
    return events;
  };
}

function maySend({ history }: Cluster, command: keyof typeof COMMANDS_MAX): boolean {
  const sent = [...history.operations.keys()].filter((name) => name.startsWith(command));
  return sent.length < COMMANDS_MAX[command];
}

/** The first four kinds are all that happens without faults, timers and other clients. */
export const EVENTS = {
  start: (cluster) => {
    return cluster.unstarted
      .slice(0, 1)
      .map((index) => event(`start T${index}`, () => cluster.startTransaction()));
  },
  log: forGroups((group) => {
    return group.leader.batch ? event(`${group.name} logs its batch`, () => group.logBatch()) : [];
  }),
  commit: forGroups((group) => {
    if (group.uncommittedCount === 0) return [];
    return event(`${group.name} commits an entry`, () => group.commitEntry());
  }),
  deliver: forMessages('deliver', (cluster, message) => cluster.deliver(message)),

  lose: forMessages('lose', ({ network }, message) => network.lose(message)),
  repeat: forMessages('repeat', ({ network }, message) => network.repeat(message)),
  timeOut: forMessages('give up on', ({ network }, message) => network.timeOut(message)),
  delay: forMessages('delay', (_, message) => {
    message.isDelayed = true;
  }),
  deliverLate: (cluster) => {
    return [...cluster.network.messages]
      .filter(({ isDelayed }) => isDelayed)
      .map((each) => event(`deliver ${describeMessage(each)} late`, () => cluster.deliver(each)));
  },
  crash: ({ network }) => {
    return Array.from(network.processes, (process) => {
      return event(`crash ${process.name}`, () => network.crash(process));
    });
  },
  changeLeader: forGroups((group) => {
    return Array.from({ length: group.uncommittedCount + 1 }, (_, keptCount) => {
      return event(`${group.name} elects a leader with ${keptCount} uncommitted entries`, () => {
        group.changeLeader({ keptCount, term: group.leader.term + 1 });
      });
    });
  }),

  settle: forGroups((group) => {
    return group.hasEntries ? event(`${group.name} trims its log`, () => group.settle()) : [];
  }),
  repeatRecords: forGroups((group) => {
    if (group.leader.participant.listOpenRecords().length === 0) return [];
    return event(`${group.name} logs its records again`, () => group.repeatRecords());
  }),
  expire: forGroups((group) => {
    return Array.from(group.leader.leases, (id) => {
      return event(`the lease of ${id} ends at ${group.name}`, () => group.expire(id));
    });
  }),
  recover: forGroups((group, cluster) => {
    return group.listCommittedRecords().map((record) => {
      return event(`${group.name} recovers ${record.id}`, () => cluster.recover(group, record));
    });
  }),
  migrate: (cluster) => {
    if (!cluster.mayMigrate) return [];
    return [event(`the migration goes on from "${cluster.migration}"`, () => cluster.migrate())];
  },

  flush: (cluster) => (maySend(cluster, 'FLUSH') ? [event('FLUSH', () => cluster.flush())] : []),
  append: forGroups((group, cluster) => {
    if (!maySend(cluster, 'APPEND')) return [];
    const { locks } = group.leader;
    const free = KEYS.filter((key) => cluster.executes(group, key) && !locks.holderOf(key));
    return free.map((key) => event(`APPEND ${key}`, () => group.append(key)));
  }),
  get: (cluster) => {
    if (!maySend(cluster, 'GET')) return [];
    const unmarked = KEYS.filter((key) => !cluster.groups.some((group) => group.marks(key)));
    return unmarked.map((key) => event(`GET ${key}`, () => cluster.history.get(key)));
  },
  set: (cluster) => {
    if (!maySend(cluster, 'SET')) return [];
    return KEYS.map((key) => event(`SET ${key}`, () => cluster.history.set(key)));
  },
} satisfies Record<string, (cluster: Cluster) => Event[]>;

export type EventKind = keyof typeof EVENTS;

export function listEvents(cluster: Cluster): Event[] {
  const events: Event[] = [];
  for (const list of Object.values(EVENTS)) events.push(...list(cluster));
  return events;
}

/** Returns the next event of a fair schedule without faults, or undefined if all is quiet. */
export function findRegularEvent(cluster: Cluster): Event | undefined {
  const { commit, deliver, log, start } = EVENTS;
  return start(cluster)[0] ?? log(cluster)[0] ?? commit(cluster)[0] ?? deliver(cluster)[0];
}
