// Reads and writes the directory of `kvorum init`. The folders of the nodes may be moved away, so
// its top level has everything that a further node or a renewal needs:
//
//   ca.pem  ca.key  password  cluster.secret  admin.env  haproxy.cfg
//   inventory.toml      the nodes; written last, so that it marks the directory as complete
//   a folder per node   kvorum.toml  kvorum.service  node.pem  ca.pem  password  cluster.secret

import { createPrivateKey, X509Certificate } from 'node:crypto';
import {
  chmodSync,
  chownSync,
  closeSync,
  existsSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { parse, stringify } from 'smol-toml';
import { badOption, KvorumError, messageOf } from '../../../base/errors.ts';
import { tryLockTemporaryFile } from '../../../base/host/disk/file-lock.ts';
import { readTextFile } from '../../config/text-file.ts';
import { handOverFile } from '../file-owner.ts';
import type { Authority } from './certificates.ts';
import {
  checkNodes,
  formatHost,
  type PlannedNode,
  parseHosts,
  parseSharedNames,
  splitList,
} from './host-list.ts';

export const FILES = {
  authority: 'ca.pem',
  authorityKey: 'ca.key',
  password: 'password',
  secret: 'cluster.secret',
  variables: 'admin.env',
  proxy: 'haproxy.cfg',
  inventory: 'inventory.toml',
  config: 'kvorum.toml',
  unit: 'kvorum.service',
  certificate: 'node.pem',
} as const;

const PUBLIC_FILES: readonly string[] = [FILES.authority, FILES.unit, FILES.proxy];
/** The top-level files that are copied into each node's folder. */
const COPIED_FILES = [FILES.password, FILES.secret, FILES.authority];
const LOCK_FILE = '.kvorum-init.lock';
const INVENTORY_HEADER = `# kvorum init --add and --renew read this file.
# When a node has left the cluster, add its name to gone: gone = ["n1"].
# Never remove or reorder hosts: the names and services of later nodes depend on them.
# Each certificate is valid for its host and for all names.
`;
const RESTORE_FIX = 'Restore the file as kvorum init has written it.';
const LOST_KEY_FIX = `${RESTORE_FIX} If it is lost: docs/operating/tls.md#replacing-the-authority`;

export interface Inventory {
  /** All nodes that were ever prepared, in that order. */
  readonly nodes: readonly PlannedNode[];
  /** The names of the nodes that have left the cluster. */
  readonly gone: readonly string[];
  /** The names and addresses at which clients reach any node, as through a load balancer. */
  readonly names: readonly string[];
}

export function listMembers({ nodes, gone }: Inventory): PlannedNode[] {
  return nodes.filter(({ name }) => !gone.includes(name));
}

/** The text of each file, and the entries of each folder, by name. */
export interface Entries {
  readonly [name: string]: string | Entries;
}

export class ClusterDirectory {
  readonly path: string;

  constructor(path: string) {
    this.path = path;
  }

  /** Runs `work` as the only writer of the directory. Rejects with BAD_OPTION or IO_ERROR. */
  async change<Result>(kind: 'new' | 'existing', work: () => Promise<Result>): Promise<Result> {
    this.#requireKind(kind);
    try {
      mkdirSync(this.path, { recursive: true, mode: 0o700 });
      const lock = await tryLockTemporaryFile(join(this.path, LOCK_FILE));
      if (lock === undefined) {
        throw badOption(`another kvorum init is writing to ${this.path}`, 'Wait until it ends.');
      }
      if (kind === 'existing') handOverFile(join(this.path, LOCK_FILE));
      return await work().finally(() => lock.release());
    } catch (error) {
      if (error instanceof KvorumError || typeof Object(error).code !== 'string') throw error;
      const fix = 'Check that --out is a directory to which you may write, on a disk with space.';
      throw new KvorumError('IO_ERROR', `cannot write to ${this.path}`, fix, error);
    }
  }

  #requireKind(kind: 'new' | 'existing'): void {
    const hasCluster = existsSync(join(this.path, FILES.inventory));
    if (kind === 'new' && hasCluster) {
      const fix = 'Nothing was changed. Use --add HOST or --renew, or give --out a new directory.';
      throw badOption(`${this.path} already has a cluster`, fix);
    }
    if (kind === 'existing' && !hasCluster) {
      const fix = 'Give --out the directory that kvorum init --hosts has completed.';
      throw badOption(`${this.path} has no readable ${FILES.inventory}`, fix);
    }
  }

  list(): string[] {
    return readdirSync(this.path);
  }

  readInventory(): Inventory {
    const from = join(this.path, FILES.inventory);
    const { hosts = [], gone = [], names = [] } = this.#read(FILES.inventory, parse);
    const nodes = parseHosts({ value: String(hosts), from });
    const inventory = {
      nodes,
      gone: splitList(String(gone)),
      names: parseSharedNames({ value: String(names), from }),
    };
    const unknown = inventory.gone.find((name) => !nodes.some((node) => node.name === name));
    if (unknown !== undefined) {
      const fix = 'Write the name of the node, such as "n1", and keep its entry in hosts.';
      throw badOption(`${from}: "${unknown}" is in gone, but no host has that name`, fix);
    }
    const members = listMembers(inventory);
    if (members.length === 0) {
      throw badOption(`${from}: all nodes are gone`, 'Prepare a new cluster with --hosts.');
    }
    checkNodes(members, from);
    return inventory;
  }

  readAuthority(): Authority {
    const certificate = this.#read(FILES.authority, (text) => new X509Certificate(text));
    const key = this.#read(FILES.authorityKey, createPrivateKey);
    const path = join(this.path, FILES.authority);
    if (
      !certificate.checkPrivateKey(key) ||
      key.asymmetricKeyDetails?.namedCurve !== 'prime256v1'
    ) {
      throw badOption(`${FILES.authorityKey} is not the P-256 key of ${path}`, RESTORE_FIX);
    }
    if (Date.parse(certificate.validTo) <= Date.now()) {
      const fix = 'Check the clock, or use another authority: docs/operating/tls.md';
      throw badOption(`${path} has expired on ${certificate.validTo}`, fix);
    }
    return { certificate: this.readText(FILES.authority), key: this.readText(FILES.authorityKey) };
  }

  readText(name: string): string {
    return this.#read(name, (text) => text);
  }

  #read<Content>(name: string, decode: (text: string) => Content): Content {
    const path = join(this.path, name);
    try {
      const text = readTextFile(path);
      if (text.trim() === '') throw new Error('it is empty');
      return decode(text);
    } catch (error) {
      const fix = name === FILES.authorityKey ? LOST_KEY_FIX : RESTORE_FIX;
      throw badOption(`cannot use ${path}: ${messageOf(error)}`, fix, error);
    }
  }

  /** Creates entries that must not exist, and saves the inventory. A failure removes them again. */
  create(entries: Entries, { nodes, gone, names }: Inventory): void {
    const existing = this.list().filter((name) => Object.hasOwn(entries, name));
    if (existing.length > 0) {
      const fix =
        'Nothing was changed. If an interrupted kvorum init has left these files, remove them. ' +
        'Otherwise choose another directory or node name.';
      throw badOption(`${this.path} already has ${existing.join(', ')}`, fix);
    }
    const created: string[] = [];
    try {
      writeEntries(this.path, entries, created);
      for (const path of created) this.#handOver(path);
      const text = stringify({ hosts: nodes.map(formatHost), gone, names });
      replaceFile(join(this.path, FILES.inventory), `${INVENTORY_HEADER}${text}`);
    } catch (error) {
      for (const path of created) rmSync(path, { recursive: true, force: true });
      throw error;
    }
  }

  /** Throws BAD_OPTION if a renewal would destroy a certificate that the operator has supplied. */
  refuseForeignCertificate(node: PlannedNode, authority: Authority): void {
    if (!this.#hasForeignCertificate(node, authority.certificate)) return;
    const path = join(this.path, node.name, FILES.certificate);
    const fix = 'Nothing was changed. To replace that file, remove it first.';
    throw badOption(`${path} is not a certificate of the authority in ${this.path}`, fix);
  }

  #hasForeignCertificate({ name }: PlannedNode, authorityPem: string): boolean {
    const path = join(this.path, name, FILES.certificate);
    return existsSync(path) && !isIssuedBy(readFileSync(path), authorityPem);
  }

  replaceCertificate({ name }: PlannedNode, text: string): void {
    const folder = join(this.path, name);
    const path = join(folder, FILES.certificate);
    const created = [folder, path].filter((each) => !existsSync(each));
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    replaceFile(path, text);
    for (const each of created) this.#handOver(each);
  }

  /**
   * Updates the copies of the password, the secret and the authority in the folders of these nodes,
   * so that a folder brings no outdated file to its server. Returns a warning for each copy that
   * was changed after its original, and which is kept because it may be the only current one.
   */
  updateCopies(nodes: readonly PlannedNode[]): string[] {
    return COPIED_FILES.flatMap((name) => {
      const original = join(this.path, name);
      const text = existsSync(original) ? readTextFile(original) : '';
      if (text.trim() === '') return [];
      // A folder with a certificate of the operator needs the authority of that certificate.
      const copying = nodes.filter((node) => {
        return name !== FILES.authority || !this.#hasForeignCertificate(node, text);
      });
      const copies = copying.map((node) => join(this.path, node.name, name)).filter(existsSync);
      const differing = copies.filter((copy) => readTextFile(copy).trim() !== text.trim());
      const newer = differing.filter((copy) => statSync(copy).mtimeMs > statSync(original).mtimeMs);
      for (const copy of differing) if (!newer.includes(copy)) replaceFile(copy, text);
      if (newer.length === 0) return [];
      return (
        `${original} differs from the newer ${newer.join(', ')}; before you copy a folder, ` +
        `write the current contents into ${original}, and run ` +
        `kvorum init --renew --out ${this.path}`
      );
    });
  }

  /** Adds a file to a complete directory. */
  addFile(name: string, text: string): void {
    writeEntries(this.path, { [name]: text }, []);
    this.#handOver(join(this.path, name));
  }

  /** Replaces a file with the result of `edit`, unless the operator has removed that file. */
  editFile(name: string, edit: (text: string) => string): void {
    const path = join(this.path, name);
    if (!existsSync(path)) return;
    const before = readTextFile(path);
    const after = edit(before);
    if (after !== before) replaceFile(path, after);
  }

  /** Gives a file that root has added to the owner of the inventory. */
  #handOver(path: string): void {
    const inventory = join(this.path, FILES.inventory);
    if (existsSync(inventory)) handOverFile(path, inventory);
  }
}

function isIssuedBy(pem: Buffer, authorityPem: string): boolean {
  try {
    return new X509Certificate(pem).verify(new X509Certificate(authorityPem).publicKey);
  } catch {
    return false;
  }
}

/** Appends each path to `created` as soon as it exists. */
function writeEntries(folder: string, entries: Entries, created: string[]): void {
  for (const [name, content] of Object.entries(entries)) {
    const path = join(folder, name);
    if (typeof content !== 'string') {
      mkdirSync(path, { mode: 0o700 });
      created.push(path);
      writeEntries(path, content, created);
      continue;
    }
    const file = openSync(path, 'wx', PUBLIC_FILES.includes(name) ? 0o644 : 0o600);
    created.push(path);
    try {
      writeFileSync(file, content);
      fsyncSync(file);
    } finally {
      closeSync(file);
    }
  }
}

/** Replaces a file atomically. It keeps its owner and mode, so that a node can still read it. */
function replaceFile(path: string, text: string): void {
  const old = statSync(path, { throwIfNoEntry: false });
  const temporary = join(dirname(path), `.${basename(path)}.new`);
  rmSync(temporary, { force: true });
  try {
    writeFileSync(temporary, text, { flag: 'wx', mode: 0o600, flush: true });
    if (old !== undefined) {
      chownSync(temporary, old.uid, old.gid);
      chmodSync(temporary, old.mode);
    }
    renameSync(temporary, path);
  } finally {
    rmSync(temporary, { force: true });
  }
}
