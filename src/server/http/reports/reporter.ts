// Gathers reports from all members over the connections between the nodes, so that a browser or
// the command line needs to reach only one node. The node that serves the HTTP request checks the
// user's rights; its peers trust it, as they do for every other request.
//
//   request    u8 30 │ JSON [topic, argument]
//   response   JSON, or nothing if the node is starting or does not know the topic

import type { Absence, BackupRecord } from '../../../api/reports.ts';
import { printable } from '../../../base/byte-text.ts';
import type { Session } from '../../resp/session/session.ts';
import type { NodeView } from '../node-view.ts';
import { notReady } from '../problem.ts';
import { History, type Range } from './history.ts';
import { KeyCounter, reportNode } from './node-report.ts';
import { addCalls } from './samples.ts';

const REPORT_REQUEST = 30;
const NOTHING = Buffer.alloc(0);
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
function defineTopics(view: NodeView, history: History, keys: KeyCounter) {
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
        atMs: command.atSeconds * 1_000,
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
    backups(added: BackupRecord | null) {
      if (added !== null) view.backups.add(added);
      return view.backups.records;
    },
  };
}

type Topics = ReturnType<typeof defineTopics>;
type ReportOf<Topic extends keyof Topics> = NonNullable<ReturnType<Topics[Topic]>>;

export class Reporter {
  readonly history: History;
  readonly #view: NodeView;
  readonly #topics: Topics;

  constructor(view: NodeView) {
    const keys = new KeyCounter(view);
    this.history = new History(view, keys);
    this.#view = view;
    this.#topics = defineTopics(view, this.history, keys);
    view.store.servers.setKindHandler(REPORT_REQUEST, (request) => this.#respond(request));
  }

  /**
   * Requests a report from every member. Resolves within the response timeout of the link. Rejects
   * with NOT_READY while this node is starting.
   */
  async gather<Topic extends keyof Topics>(
    topic: Topic,
    ...argument: Parameters<Topics[Topic]>
  ): Promise<Gathered<ReportOf<Topic>>> {
    if (this.#view.running() === undefined) throw notReady(this.#view.stage());
    const { name, store } = this.#view;
    const json = Buffer.from(JSON.stringify([topic, ...argument]));
    const request = Buffer.concat([Buffer.of(REPORT_REQUEST), json]);
    const pending = store.servers.requestFromMembers(request);
    const responses = [{ name, response: this.#respond(request) }, ...(await pending)];
    const reports: Gathered<ReportOf<Topic>>['reports'][number][] = [];
    const missing: Gathered<unknown>['missing'][number][] = [];
    for (const { name, response } of responses) {
      if (typeof response === 'string') missing.push({ name, why: response });
      else if (response.length === 0) missing.push({ name, why: 'no-response' });
      else reports.push({ name, report: JSON.parse(response.toString()) });
    }
    return { reports, missing };
  }

  #respond(request: Buffer): Buffer {
    try {
      const [topic, argument]: [keyof Topics, never] = JSON.parse(request.toString('utf8', 1));
      const report = Object.hasOwn(this.#topics, topic) ? this.#topics[topic](argument) : undefined;
      return report === undefined ? NOTHING : Buffer.from(JSON.stringify(report));
    } catch (error) {
      // A later release may send an argument that this release does not know.
      if (error instanceof SyntaxError || error instanceof TypeError) return NOTHING;
      throw error;
    }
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
