// The ACL file and the password file of a node, and how ACL LOAD reaches the other nodes.
//
// The node that receives the command reads its files, and updates the records of the cluster. Then:
//
//   the processes of its machine   get the same contents through the supervisor, which also keeps
//                                  them for the processes that it starts later
//   every other machine            reads its own files, and applies them if they define the same
//                                  users, so that an outdated file cannot undo the change
//
// Only password hashes travel between machines.

import { isDeepStrictEqual } from 'node:util';
import { badOption, hasCode } from '../../base/errors.ts';
import type { Log } from '../../base/host/host.ts';
import { type InputFile, isInputStream } from '../../base/host/input-files.ts';
import { isSameMachine, machineOf } from '../../base/process-names.ts';
import { SerialQueue } from '../../base/serial-queue.ts';
import type { Peer, ServerLink } from '../../cluster/node/server-link.ts';
import { TopicCall } from '../../dynamo/protocol/calls/topic-call.ts';
import type { User, UserRecord } from '../../parts/access/user.ts';
import { toRecord } from '../../parts/access/user-precedence.ts';
import type { Passwords } from '../../redis/auth/passwords.ts';
import type { LoadedUsers, UserSettingsSource } from '../../redis/auth/user-settings.ts';
import { readConfiguredUsers } from '../config/configured-users.ts';
import {
  type NodeConfig,
  refuseOpenClients,
  requiresClientCertificates,
  requiresTls,
} from '../config/node-config.ts';
import { saveUsers } from '../config/saved-users.ts';
import { captureFile, listUserFiles } from '../config/user-sources.ts';
import type { SupervisorLink } from './processes/supervisor-link.ts';
import type { RetiredPasswords } from './retired-passwords.ts';

export const USER_FILES_CALL = new TopicCall<Topics>('user-files');
/** The time that a node has to load the files. It grows with the users, because hashing is slow. */
const LOAD_MS_MIN = 5_000;
const LOAD_MS_PER_USER = 1_000;

export interface UserFilesParts {
  readonly log: Log;
  readonly passwords: Passwords;
  readonly retired: RetiredPasswords;
  /** Called with the users that ACL LOAD has read on this node. Throws BAD_OPTION to refuse. */
  onLoad(users: readonly User[]): void;
  readonly servers?: ServerLink | undefined;
  readonly link?: SupervisorLink | undefined;
  /** Applies users that another node has loaded. Rejects with BAD_OPTION. */
  adopt(users: readonly User[]): Promise<void>;
}

interface Topics {
  loadIfEqual(records: readonly UserRecord[]): Promise<boolean>;
}

export class UserFiles implements UserSettingsSource {
  readonly #config: NodeConfig;
  readonly #parts: UserFilesParts;
  readonly #adoptions = new SerialQueue();

  constructor(config: NodeConfig, parts: UserFilesParts) {
    this.#config = config;
    this.#parts = parts;
    const topics: Topics = { loadIfEqual: (records) => this.#loadIfEqual(records) };
    parts.servers?.handle(USER_FILES_CALL, USER_FILES_CALL.dispatchTo(topics));
    parts.link?.setUserLoader((records) => this.#adoptKeptFiles(records));
  }

  get hasFiles(): boolean {
    return listUserFiles(this.#config.users).length > 0;
  }

  async load(known: readonly UserRecord[]): Promise<LoadedUsers> {
    const paths = listUserFiles(this.#config.users);
    if (paths.every(isInputStream)) {
      const why = `the users came from ${paths.join(' and ')}, which can be read only once`;
      throw badOption(why, 'They are unchanged. Restart the node, or use ACL SETUSER.');
    }
    const { files, users } = await this.#readCurrentFiles([...known, this.#parts.retired.record]);
    this.#parts.onLoad(users);
    const records = users.map(toRecord);
    const distribute = async () => {
      await Promise.all([this.#loadOnMachine(files, records), this.#loadOnOtherMachines(records)]);
    };
    return { users, distribute };
  }

  refuseOpenAccess(): void {
    refuseOpenClients(this.#config, true);
  }

  save(users: readonly UserRecord[]): Promise<void> {
    return saveUsers(this.#config.dataDirectory, {
      users,
      retired: this.#parts.retired.hashes,
      requiresCertificates: requiresClientCertificates(this.#config),
      requiresTls: requiresTls(this.#config),
    });
  }

  async #readCurrentFiles(known: readonly UserRecord[]) {
    const files = listUserFiles(this.#config.users).map(captureFile);
    const sources = { ...this.#config.users, files };
    return { files, users: await readConfiguredUsers(sources, this.#parts.passwords, known) };
  }

  async #loadOnMachine(files: readonly InputFile[], records: readonly UserRecord[]): Promise<void> {
    await this.#parts.link?.loadUsersEverywhere({ files, records }, loadTimeoutMs(records));
  }

  /** The adoptions run in turn, so that the newest files are applied last. */
  #adoptKeptFiles(known: readonly UserRecord[]): Promise<void> {
    const { adopt, passwords } = this.#parts;
    const run = async () => adopt(await readConfiguredUsers(this.#config.users, passwords, known));
    return this.#adoptions.run(run);
  }

  async #loadOnOtherMachines(records: readonly UserRecord[]): Promise<void> {
    const { log, servers } = this.#parts;
    if (servers === undefined) return;
    const others = servers.peers.filter((peer) => !isSameMachine(peer, this.#config.member));
    const machines = Map.groupBy(others, ({ name }) => machineOf(name));
    const contacts = Array.from(machines.values(), (processes) => {
      return processes.find(({ isAlive }) => isAlive) ?? (processes[0] as Peer);
    });
    const request = USER_FILES_CALL.encodeTopic({ topic: 'loadIfEqual', argument: records });
    const outcomes = await servers.requestFromEach(contacts, request, loadTimeoutMs(records));
    for (const { peer, response } of outcomes) {
      if (response === true) continue;
      const why = response === false ? 'its files differ or are unusable' : 'it has not confirmed';
      log.warn('ACL LOAD not applied', { member: machineOf(peer.name), why });
    }
  }

  async #loadIfEqual(records: readonly UserRecord[]): Promise<boolean> {
    try {
      const { files, users } = await this.#readCurrentFiles(records);
      if (!isDeepStrictEqual(users.map(toRecord), records)) return false;
      await this.#parts.adopt(users);
      await this.#loadOnMachine(files, records);
      return true;
    } catch (error) {
      if (hasCode(error, 'BAD_OPTION')) return false;
      throw error;
    }
  }
}

function loadTimeoutMs(records: readonly UserRecord[]): number {
  return LOAD_MS_MIN + LOAD_MS_PER_USER * records.length;
}
