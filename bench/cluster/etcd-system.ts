// Runs members of etcd for a benchmark, and calls them over gRPC (Protocol Buffers over
// HTTP/2), as etcd's own clients do. The few messages needed are encoded by hand.

import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { type ClientHttp2Session, connect, constants } from 'node:http2';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PEER_OFFSET } from '../../src/tools/config/member-list.ts';
import { freePorts } from '../../test/support/free-ports.ts';
import { isAvailable, toolPath } from '../../test/support/tools.ts';
import { UsageError } from '../usage-error.ts';
import { type Server, System } from './systems.ts';

const MEMBERS = 3;
const READY_MS_MAX = 60_000;
const POLL_MS = 200;

interface EtcdSetup {
  readonly members?: number;
  /** The host at which the members reach each other, if relays stand in front of them. */
  readonly peerHost?: string;
  /** Opens these relays. */
  beforeStart?(peerPorts: readonly number[]): Promise<void>;
}

export function requireEtcd(): void {
  if (isAvailable('etcd')) return;
  throw new UsageError(
    'etcd was not found. Install it (`bash .ci/install`, or the conda-forge package etcd) ' +
      'and put etcd on PATH or its path into TEST_TOOL_ETCD.',
  );
}

export class EtcdSystem extends System {
  readonly name: string;
  readonly waitsForReplica = false;
  readonly ports: readonly number[];
  readonly #directory: string;
  readonly #members: ChildProcess[] = [];

  /** Resolves when the cluster accepts writes. */
  static async start(setup: EtcdSetup = {}): Promise<EtcdSystem> {
    requireEtcd();
    const { members = MEMBERS, peerHost = '127.0.0.1' } = setup;
    const first = await freePorts(members);
    const ports = Array.from({ length: members }, (_, i) => first + i);
    const cluster = new EtcdSystem(ports, await mkdtemp(join(tmpdir(), 'etcd-bench-')));
    try {
      await setup.beforeStart?.(ports.map((port) => port + PEER_OFFSET));
      cluster.#spawn(peerHost);
      await cluster.#untilReady();
    } catch (error) {
      await cluster.stop();
      throw error;
    }
    return cluster;
  }

  private constructor(ports: readonly number[], directory: string) {
    super();
    const { stdout } = spawnSync(toolPath('etcd'), ['--version'], { encoding: 'utf8' });
    this.name = `etcd ${/Version: (\S+)/.exec(stdout)?.[1]}`;
    this.ports = ports;
    this.#directory = directory;
  }

  get servers(): Server[] {
    return this.#members.map(({ pid }) => ({ pid, directory: this.#directory }));
  }

  /** Returns a client of the leader, so that no request has to be forwarded. */
  async client(): Promise<EtcdClient> {
    for (const port of this.ports) {
      const client = new EtcdClient(port);
      if (await client.isLeader()) return client;
      await client.close();
    }
    throw new Error('etcd has no leader');
  }

  /** Stops the members and deletes their data. */
  async stop(): Promise<void> {
    for (const member of this.#members) {
      if (member.exitCode !== null || member.signalCode !== null) continue;
      const closed = once(member, 'exit');
      member.kill('SIGKILL');
      await closed;
    }
    await rm(this.#directory, { recursive: true, force: true });
  }

  #spawn(peerHost: string): void {
    const peerUrl = (port: number, host = peerHost) => `http://${host}:${port + PEER_OFFSET}`;
    const members = this.ports.map((port) => `m${port}=${peerUrl(port)}`).join(',');
    for (const port of this.ports) {
      const client = `http://127.0.0.1:${port}`;
      const flags = {
        name: `m${port}`,
        'data-dir': join(this.#directory, `m${port}`),
        'listen-client-urls': client,
        'advertise-client-urls': client,
        'listen-peer-urls': peerUrl(port, '127.0.0.1'),
        'initial-advertise-peer-urls': peerUrl(port),
        'initial-cluster': members,
        logger: 'zap',
        'log-level': 'error',
      };
      const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
      const member = spawn(toolPath('etcd'), args, { stdio: ['ignore', 'ignore', 'inherit'] });
      this.#members.push(member);
    }
    process.once('exit', () => {
      for (const member of this.#members) member.kill('SIGKILL');
    });
  }

  async #untilReady(): Promise<void> {
    const deadlineMs = performance.now() + READY_MS_MAX;
    for (;;) {
      const client = new EtcdClient(this.ports[0] as number);
      try {
        await client.set('ready', 'yes');
        return;
      } catch (error) {
        if (performance.now() > deadlineMs) throw error;
        await new Promise((resolve) => setTimeout(resolve, POLL_MS));
      } finally {
        await client.close();
      }
    }
  }
}

/**
 * Uses one connection to one member, because etcd batches those requests better than requests
 * that are spread over all members.
 */
export class EtcdClient {
  readonly #session: ClientHttp2Session;

  constructor(port: number) {
    this.#session = connect(`http://127.0.0.1:${port}`);
    // Ignore session errors, because the pending requests report the failure.
    this.#session.on('error', () => undefined);
  }

  /** Protobuf field numbers of etcd's PutRequest: key = 1, value = 2. */
  set(key: string, value: string): Promise<unknown> {
    return this.#call('Put', Buffer.concat([bytesField(1, key), bytesField(2, value)]));
  }

  /**
   * A serializable read asks no other member. Protobuf field numbers: RangeRequest.key = 1,
   * RangeRequest.serializable = 7, RangeResponse.kvs = 2, KeyValue.value = 5.
   */
  async get(key: string, { isSerializable = false } = {}): Promise<string | undefined> {
    const keyField = bytesField(1, key);
    const request = isSerializable ? Buffer.concat([keyField, numberField(7, 1)]) : keyField;
    const found = findBytes(await this.#call('Range', request), 2);
    return found === undefined ? undefined : findBytes(found, 5)?.toString();
  }

  /**
   * etcd has no counters: its clients read the value, and write the next value if the revision is
   * unchanged. Compare: target MOD = 2, key = 3, mod_revision = 6. TxnRequest: compare = 1,
   * success = 2, with a request_put = 2. TxnResponse: succeeded = 2. KeyValue: mod_revision = 3.
   */
  async increment(key: string): Promise<void> {
    for (;;) {
      const found = findBytes(await this.#call('Range', bytesField(1, key)), 2);
      const revision = found === undefined ? 0 : findNumber(found, 3);
      const value = Number(found && findBytes(found, 5)) || 0;
      const compare = Buffer.concat([
        numberField(2, 2),
        bytesField(3, key),
        numberField(6, revision),
      ]);
      const put = Buffer.concat([bytesField(1, key), bytesField(2, `${value + 1}`)]);
      const request = Buffer.concat([bytesField(1, compare), bytesField(2, bytesField(2, put))]);
      if (findNumber(await this.#call('Txn', request), 2) === 1) return;
    }
  }

  /**
   * Protobuf field numbers: StatusResponse.header = 1, StatusResponse.leader = 4,
   * ResponseHeader.member_id = 2.
   */
  async isLeader(): Promise<boolean> {
    const status = await this.#call('Status', Buffer.alloc(0), 'Maintenance');
    const header = findBytes(status, 1);
    return header !== undefined && findField(header, 2) === findField(status, 4);
  }

  /**
   * Makes this member, which must lead, hand over to the member of `target`. Protobuf field number:
   * MoveLeaderRequest.targetID = 1.
   */
  async moveLeaderTo(target: EtcdClient): Promise<void> {
    const header = findBytes(await target.#call('Status', Buffer.alloc(0), 'Maintenance'), 1);
    const id = findField(header as Buffer, 2) as bigint;
    await this.#call('MoveLeader', numberField(1, id), 'Maintenance');
  }

  async close(): Promise<void> {
    this.#session.destroy();
  }

  #call(method: string, message: Buffer, service = 'KV'): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      const stream = this.#session.request({
        [constants.HTTP2_HEADER_METHOD]: 'POST',
        [constants.HTTP2_HEADER_PATH]: `/etcdserverpb.${service}/${method}`,
        [constants.HTTP2_HEADER_CONTENT_TYPE]: 'application/grpc',
        [constants.HTTP2_HEADER_TE]: 'trailers',
      });
      const chunks: Buffer[] = [];
      let status: unknown;
      stream.on('data', (chunk: Buffer) => chunks.push(chunk));
      stream.on('trailers', (trailers) => {
        status = trailers['grpc-status'];
      });
      stream.on('error', reject);
      stream.on('close', () => {
        if (status === '0') resolve(Buffer.concat(chunks).subarray(PREFIX_BYTES));
        else reject(new Error(`etcd answered ${method} with gRPC status ${status}`));
      });
      // A byte for "not compressed" and the length precede each message.
      const prefix = Buffer.alloc(PREFIX_BYTES);
      prefix.writeUInt32BE(message.length, 1);
      stream.end(Buffer.concat([prefix, message]));
    });
  }
}

const PREFIX_BYTES = 5;
/** Wire types of protocol buffers: a varint, and length-delimited bytes. */
const VARINT = 0;
const BYTES = 2;

function bytesField(number: number, content: string | Buffer): Buffer {
  const bytes = Buffer.from(content as string);
  return Buffer.concat([
    Buffer.from([(number << 3) | BYTES, ...encodeVarint(bytes.length)]),
    bytes,
  ]);
}

function numberField(number: number, value: number | bigint): Buffer {
  return Buffer.from([(number << 3) | VARINT, ...encodeVarint(value)]);
}

function encodeVarint(value: number | bigint): number[] {
  const bytes: number[] = [];
  let remaining = BigInt(value);
  for (; remaining > 127n; remaining >>= 7n) bytes.push(Number(remaining & 127n) | 128);
  return [...bytes, Number(remaining)];
}

/** Returns the first length-delimited field with this field number. */
function findBytes(message: Buffer, number: number): Buffer | undefined {
  const found = findField(message, number);
  return typeof found === 'bigint' ? undefined : found;
}

/** Returns the first varint field with this field number, or 0, which the encoding omits. */
function findNumber(message: Buffer, number: number): number {
  const found = findField(message, number);
  return typeof found === 'bigint' ? Number(found) : 0;
}

/** A varint is a bigint, because the id of a member has 64 bits. */
function findField(message: Buffer, number: number): Buffer | bigint | undefined {
  let at = 0;
  const varint = () => {
    let value = 0n;
    for (let shift = 0n; ; shift += 7n) {
      const byte = message[at++] as number;
      value |= BigInt(byte & 127) << shift;
      if (byte < 128) return value;
    }
  };
  while (at < message.length) {
    const tag = Number(varint());
    if ((tag & 7) === VARINT) {
      const value = varint();
      if (tag >> 3 === number) return value;
      continue;
    }
    const length = Number(varint());
    if (tag >> 3 === number) return message.subarray(at, at + length);
    at += length;
  }
  return undefined;
}
