// The connections to the servers of a live source, one per server and database. If a server closes
// a connection, for example after its idle timeout, it is reopened and the request is retried. That
// is safe because all requests are reads.

import { setTimeout as sleep } from 'node:timers/promises';
import { badOption, hasCode, KvorumError } from '../../../../base/errors.ts';
import { type Address, joinAddress, splitAddress } from '../../../../base/ids.ts';
import { NOT_TLS } from '../../../../base/tls-fault.ts';
import type { TlsTrust } from '../../../client/open-socket.ts';
import { ReplyError, type RespValue } from '../../../client/reply-parser.ts';
import { isLoginError, RespConnection } from '../../../client/resp-connection.ts';

export type Command = readonly (string | Buffer | number)[];

/** One database of one server. */
export interface Shard {
  readonly address: Address;
  readonly database: string;
}

export interface SourceOptions {
  readonly login: readonly Buffer[];
  readonly tls: TlsTrust | undefined;
  readonly timeoutMs: number;
}

const RECONNECTS_MAX = 5;
/** Transient errors, returned while a slot migrates, a replica is promoted or a script runs. */
const TRANSIENT = new Set(['TRYAGAIN', 'CLUSTERDOWN', 'BUSY']);
/** Number of redirections that are followed without a pause. */
const IMMEDIATE_HOPS = 3;
const PAUSE_MS = 100;

export class SourceServers {
  readonly #options: SourceOptions;
  readonly #connections = new Map<string, Promise<RespConnection>>();
  /** Maps each server to its run id, to detect a restart, which invalidates SCAN cursors. */
  readonly #runIds = new Map<Address, string | undefined>();
  #isClosed = false;

  constructor(options: SourceOptions) {
    this.#options = options;
  }

  /** Sends the commands together and returns their replies, which may be errors. */
  async pipeline(shard: Shard, commands: readonly Command[]): Promise<RespValue[]> {
    const name = `${shard.address}/${shard.database}`;
    for (let reconnects = 0; ; reconnects++) {
      const opening = this.#connections.getOrInsertComputed(name, () => this.#open(shard));
      const connection = await opening;
      try {
        return await Promise.all(commands.map((command) => connection.send(...command)));
      } catch (error) {
        if (!hasCode(error, 'UNREACHABLE') || reconnects === RECONNECTS_MAX) throw error;
        if (this.#connections.get(name) === opening) this.#connections.delete(name);
      }
    }
  }

  /** Sends one command to a source server and returns the reply, which may be an error. */
  async send(shard: Shard, ...command: Command): Promise<RespValue> {
    return (await this.pipeline(shard, [command]))[0] as RespValue;
  }

  /** Like send(), but rejects with BAD_OPTION if the reply is an error. */
  async require(shard: Shard, ...command: Command): Promise<RespValue> {
    const reply = await this.send(shard, ...command);
    if (reply instanceof ReplyError) throw refusal(shard.address, reply);
    return reply;
  }

  async readInfo(address: Address): Promise<string> {
    return String(await this.require({ address, database: '0' }, 'INFO'));
  }

  /**
   * Sends commands for one key to the server that owns it, following MOVED and ASK. Returns the
   * first error reply, or else the last reply.
   */
  async sendForKey(first: Shard, commands: readonly Command[]): Promise<RespValue> {
    const deadlineMs = performance.now() + this.#options.timeoutMs;
    let shard = first;
    let prefix: Command[] = [];
    for (let hops = 0; ; hops++) {
      const replies = await this.pipeline(shard, [...prefix, ...commands]);
      const error = replies.find((reply) => reply instanceof ReplyError);
      if (error === undefined) return replies.at(-1) as RespValue;
      const [, word, host = '', port] = /^(MOVED|ASK) \d+ (.*):(\d+)$/.exec(error.text) ?? [];
      if (word === undefined && !TRANSIENT.has(error.word)) return error;
      if (hops >= IMMEDIATE_HOPS && performance.now() > deadlineMs) return error;
      if (hops >= IMMEDIATE_HOPS) await sleep(PAUSE_MS);
      if (word === undefined) continue;
      shard = { ...shard, address: announcedAddress(host, Number(port), shard.address) };
      prefix = word === 'ASK' ? [['ASKING']] : [];
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    const opened = await Promise.allSettled(this.#connections.values());
    await Promise.all(opened.map((each) => each.status === 'fulfilled' && each.value.close()));
  }

  async #open({ address, database }: Shard): Promise<RespConnection> {
    if (this.#isClosed) throw new KvorumError('CLOSED', 'the import has ended', 'Repeat it.');
    const { login, tls, timeoutMs } = this.#options;
    const connection = await RespConnection.open(address, { timeoutMs, tls }).catch((error) => {
      throw withTlsAdvice(error, tls);
    });
    const require = async (...command: Command) => {
      const reply = await connection.send(...command);
      if (reply instanceof ReplyError) throw refusal(address, reply);
      return reply;
    };
    try {
      if (login.length > 0) await require('AUTH', ...login);
      if (database !== '0') await require('SELECT', database);
      const runId = infoField(String(await require('INFO', 'server')), 'run_id');
      if (this.#runIds.has(address) && this.#runIds.get(address) !== runId) {
        const fix = 'Nothing was written. Repeat the command.';
        throw new KvorumError('UNREACHABLE', `${address} restarted while it was being read`, fix);
      }
      this.#runIds.set(address, runId);
      return connection;
    } catch (error) {
      await connection.close();
      throw this.#runIds.has(address) ? error : withTlsAdvice(error, tls);
    }
  }
}

export function infoField(info: string, name: string): string | undefined {
  return new RegExp(`^${name}:([^\\r\\n]*)`, 'm').exec(info)?.[1];
}

/**
 * Returns the address that a server announces. A missing host name means the host of the queried
 * server.
 */
export function announcedAddress(host: string, port: number, queried: Address): Address {
  return joinAddress(host === '' || host === '?' ? splitAddress(queried).host : host, port);
}

export function refusal(address: Address, reply: ReplyError): KvorumError {
  const needs =
    'INFO, SELECT, SCAN, TYPE, STRLEN, GET, PTTL, MULTI, EXEC, FUNCTION LIST, ' +
    'and the commands that read collections';
  let fix = 'Nothing was written. Check the URL and the state of that server, and try again.';
  if (isLoginError(reply))
    fix = 'Use redis://user:password@host, and encode % in a password as %25.';
  if (reply.word === 'NOPERM') fix = `The user needs ${needs}; in a cluster, CLUSTER and ASKING.`;
  return badOption(`${address} rejected the read: ${reply.text}`, fix);
}

/**
 * Adds TLS advice to any connection error, because a server that requires a client certificate
 * closes the connection in various ways.
 */
function withTlsAdvice(error: unknown, tls: TlsTrust | undefined): unknown {
  if (!hasCode(error, 'UNREACHABLE') || error.message.endsWith(NOT_TLS)) return error;
  const fix =
    tls === undefined
      ? 'Check the address of the source. If it needs TLS, use rediss://.'
      : 'Check the address of the source, its CA certificate (--source-ca), and the client ' +
        'certificate if it requires one (--source-cert and --source-key).';
  return new KvorumError('UNREACHABLE', error.message, fix, error.cause);
}
