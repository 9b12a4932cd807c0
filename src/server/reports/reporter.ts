// Gathers reports from all members over the connections between the nodes, so that a browser or
// the command line needs to reach only one node.

import { printable } from '../../base/byte-text.ts';
import { nameOfIndex } from '../../cluster/topology/index-records.ts';
import { type ResultOf, runTopic, TopicCall } from '../../dynamo/protocol/calls/topic-call.ts';
import type { Session } from '../../redis/sessions/session.ts';
import type { Absence, BackupRecord } from '../api/reports.ts';
import { History, type Range } from './history.ts';
import { KeyCounter, reportNode } from './node-report.ts';
import type { ProcessView } from './process-view.ts';
import { addCalls } from './samples.ts';

export const REPORT_CALL = new TopicCall<Topics>('reports');
/** Maximum number of connections and of slow commands that one node reports. */
const CLIENTS_MAX = 500;
const SLOW_COMMANDS_MAX = 128;
/** Clients choose these names themselves, at any length. */
const NAME_CHARACTERS_MAX = 200;

export interface Gathered<Report> {
  /** The members that reported, including this node. */
  readonly reports: readonly { readonly name: string; readonly report: Report }[];
  readonly missing: readonly { readonly name: string; readonly why: Absence }[];
}

/** Returns the function that produces the report of this node, for each topic. */
function defineTopics(view: ProcessView, history: History, keys: KeyCounter) {
  const { info } = view.resp;
  return {
    node() {
      const metrics = view.running()?.metrics();
      return metrics && reportNode(view, metrics, { keys, lookups: history.cacheLookups() });
    },
    history({ range, endMs }: { readonly range: Range; readonly endMs: number }) {
      const samples = history.samples.select(range, endMs);
      return {
        samples: samples.map((sample) => ({ ...sample, commands: {} })),
        commands: addCalls(samples.map(({ commands }) => commands)),
      };
    },
    events: (isAdmin: boolean) => view.events.list(isAdmin),
    load: (isAdmin: boolean) => ({
      sectors: history.sectorLoads(),
      keys: isAdmin ? history.hotKeys() : [],
    }),
    slowCommands: () =>
      info.diagnostics.slowLog.latest(SLOW_COMMANDS_MAX).map((command) => ({
        id: command.id,
        atMs: Math.floor(command.atUs / 1_000),
        tookMs: command.tookUs / 1_000,
        words: command.words.map((word) => word.toString('base64')),
        address: command.client,
        clientName: shorten(command.clientName),
      })),
    clients() {
      const nowMs = info.clock.monotonicMs();
      const sessions = [...info.sessions()].sort((a, b) => b.lastActiveMs - a.lastActiveMs);
      const clients = sessions.slice(0, CLIENTS_MAX).map((each) => describeClient(each, nowMs));
      return { total: sessions.length, clients };
    },
    indexes() {
      const { search } = view.store;
      if (search === undefined) return undefined;
      const indexes = search.listStates().map(({ documents, memoryBytes, record, state }) => {
        return {
          database: record.database,
          name: nameOfIndex(record),
          state,
          documents,
          memoryBytes,
        };
      });
      const { memoryBytes, memoryBytesMax } = search.figures;
      return { indexes, memoryBytes, memoryBytesMax };
    },
    backups(added: BackupRecord | null) {
      if (added !== null) view.backups.add(added);
      return view.backups.records;
    },
  };
}

type Topics = ReturnType<typeof defineTopics>;

export class Reporter {
  readonly history: History;
  readonly #view: ProcessView;
  readonly #topics: Topics;

  constructor(view: ProcessView) {
    const keys = new KeyCounter(view);
    this.history = new History(view, keys);
    this.#view = view;
    this.#topics = defineTopics(view, this.history, keys);
    view.store.servers.handle(REPORT_CALL, REPORT_CALL.dispatchTo(this.#topics));
  }

  /** Requests a report from every member. Resolves within the response timeout of the link. */
  async gather<Topic extends keyof Topics>(
    topic: Topic,
    ...argument: Parameters<Topics[Topic]>
  ): Promise<Gathered<ResultOf<Topics, Topic>>> {
    const { name, store } = this.#view;
    const call = { topic, argument: argument[0] };
    const request = REPORT_CALL.encodeTopic(call);
    const pending = store.servers.requestFromEach(store.servers.peers, request);
    const own = { peer: { name, isAlive: true }, response: runTopic(this.#topics, call) };
    const reports: Gathered<ResultOf<Topics, Topic>>['reports'][number][] = [];
    const missing: Gathered<unknown>['missing'][number][] = [];
    for (const { peer, response } of [own, ...(await pending)]) {
      if (response !== undefined)
        reports.push({ name: peer.name, report: response as ResultOf<Topics, Topic> });
      else missing.push({ name: peer.name, why: peer.isAlive ? 'no-response' : 'down' });
    }
    return { reports, missing };
  }
}

function shorten(name: string): string {
  return name.slice(0, NAME_CHARACTERS_MAX);
}

function describeClient(session: Session, nowMs: number) {
  const { channels, patterns, shardChannels } = session.listening ?? {};
  return {
    id: session.id,
    address: session.remoteAddress,
    clientName: shorten(session.name),
    user: printable(session.account.name),
    library: shorten(`${session.libraryName} ${session.libraryVersion}`.trim()),
    keyspace: session.database,
    ageMs: Math.round(nowMs - session.connectedAtMs),
    idleMs: Math.max(0, Math.round(nowMs - session.lastActiveMs)),
    lastCommand: session.lastCommand,
    commands: session.commandCount,
    subscriptions: (channels?.size ?? 0) + (patterns?.size ?? 0) + (shardChannels?.size ?? 0),
    isBlocked: session.unblock !== undefined,
  };
}
