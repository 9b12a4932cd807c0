// Replaces the files of running nodes, which listen on real peer ports.

import { deepEqual, equal, match, rejects } from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { after, type TestContext, test } from 'node:test';
import {
  type Issued,
  TestAuthority,
  tlsPathOf,
} from '../../../../test/support/host/test-certificates.ts';
import { until } from '../../../../test/support/until.ts';
import type { Address } from '../../ids.ts';
import { nodeClock } from '../node-clock.ts';
import { silentLog } from '../node-log.ts';
import { CertificateRenewal } from './certificate-renewal.ts';
import { openSecurity } from './security.ts';
import { readCredentials } from './tls-files.ts';

const ours = new TestAuthority();
const other = new TestAuthority();
after(() => {
  ours.remove();
  other.remove();
});

const read = (...paths: readonly string[]) => paths.map((path) => readFileSync(path)).join('');
const pemOf = ({ key, cert }: Issued) => read(key, cert);
const OLD = { node: pemOf(ours.issue('old')), ca: read(ours.ca) };
const NEW = { node: pemOf(other.issue('new')), ca: read(other.ca) };
const BOTH = OLD.ca + NEW.ca;
let folders = 0;

type Files = Partial<typeof OLD>;

function createFiles(first: Files) {
  const prefix = join(ours.folder, `files-${folders++}`);
  const cert = tlsPathOf(`${prefix}.node`);
  const ca = tlsPathOf(`${prefix}.ca`);
  const write = (files: Files) => {
    for (const [name, text] of Object.entries(files)) writeFileSync(`${prefix}.${name}`, text);
  };
  write({ ...OLD, ...first });
  return { write, paths: { cert, key: cert, ca, peerHost: '127.0.0.1', clientHost: 'localhost' } };
}

/** Returns a function that offers files to a node whose peers are at these addresses. */
async function startRenewal(first: Files, peers: readonly Address[] = []) {
  const { paths, write } = createFiles(first);
  const renewal = new CertificateRenewal(paths);
  for (const peer of peers) renewal.addPeer(peer);
  let known = await renewal.admit(readCredentials(paths, Date.now()), undefined);
  return async (files: Files) => {
    write(files);
    known = await renewal.admit(readCredentials(paths, Date.now(), known), known);
    return known;
  };
}

async function startNode(t: TestContext, first: Files) {
  const { paths, write } = createFiles(first);
  const options = { tls: paths, isTlsRequired: true, secret: undefined, isOpen: false };
  const security = await openSecurity(options, { clock: nodeClock(), log: silentLog, lookMs: 50 });
  const server = createServer((socket) => socket.on('error', () => undefined).resume());
  security.guard(server);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => {
    security.close();
    server.close();
  });
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}` as Address;
  return { address, security, write };
}

test('files that would not work are refused, with the reason', async () => {
  const offer = await startRenewal({});
  const between = ours.issue('between', { isAuthority: true });
  const leaf = pemOf(ours.issue('leaf', {}, between));
  const cases: readonly (readonly [Files, RegExp])[] = [
    [{ node: NEW.node }, /rejected by the authority .* not signed by a trusted/],
    [{ ca: NEW.ca }, /rejected by the authority/],
    [NEW, /lacks the previous authority/],
    [{ node: leaf }, /rejected by the authority/],
    [{ node: pemOf(ours.issue('n2', { hosts: 'IP:127.0.0.2' })) }, /not for the address 127.0.0.1/],
    [{ node: pemOf(ours.issue('n1', { hosts: 'IP:127.0.0.1' })) }, /not for the address localhost/],
    [{ node: pemOf(ours.issue('n1', { usages: 'clientAuth' })) }, /lacks .* serverAuth/],
    [{ ca: `${OLD.ca}${BOTH.slice(0, -100)}` }, /ends within a PEM block/],
  ];
  for (const [files, message] of cases) await rejects(offer({ ...OLD, ...files }), { message });
  const taken = await offer({ ...OLD, node: leaf + read(between.cert) });
  equal(taken.certificate.subject, 'CN=leaf');
});

test('a node starts with a defect, and is then renewed with or without it', async () => {
  const offer = await startRenewal({ node: NEW.node });
  equal((await offer({ node: pemOf(other.issue('next')) })).certificate.subject, 'CN=next');
  equal((await offer(OLD)).certificate.subject, 'CN=old');
  await rejects(offer({ node: NEW.node }), /rejected by the authority/);
});

test('an authority is replaced in steps, and is removed only when no peer needs it', async (t) => {
  const peer = await startNode(t, { ca: BOTH });
  const offer = await startRenewal({}, [peer.address, '127.0.0.1:1' as Address]);
  await offer({ ca: BOTH });
  await offer({ node: NEW.node });
  await rejects(offer({ ca: NEW.ca }), { message: new RegExp(`cut off ${peer.address}, whose`) });
  const renewed = await startNode(t, { ca: BOTH, node: NEW.node });
  const offerLater = await startRenewal({ ca: BOTH, node: NEW.node }, [renewed.address]);
  equal(String((await offerLater({ ca: NEW.ca })).ca), NEW.ca);
});

test('a certificate that comes together with its authority waits for the peers', async (t) => {
  const peer = await startNode(t, {});
  const offer = await startRenewal({}, [peer.address]);
  await rejects(offer({ ca: BOTH, node: NEW.node }), /would cut off/);
});

test('nodes that all get a new authority at once take it together', async (t) => {
  const first = await startNode(t, {});
  const second = await startNode(t, {});
  first.security.dialOptions(second.address);
  second.security.dialOptions(first.address);
  const files = { ca: NEW.ca, node: pemOf(other.issue('new', { days: 9 })) };
  const endsMs = Date.parse(new X509Certificate(files.node).validTo);
  first.write(files);
  await until('the first node waits', () => /would cut off/.test(`${first.security.warnings()}`));
  second.write(files);
  await until('both nodes have the new certificate', () => {
    return [first, second].every(({ security }) => security.certificateEndsMs === endsMs);
  });
  deepEqual(first.security.warnings(), []);
});

test('a certificate ends with the authority that it needs, and with no other', async (t) => {
  const needed = ours.issue('needed', { isAuthority: true, days: 30 });
  const unused = ours.issue('unused', { isAuthority: true, days: 1 });
  const node = pemOf(ours.issue('n1', {}, needed));
  const { security } = await startNode(t, { node, ca: read(unused.cert, needed.cert) });
  const endsMs = Date.parse(new X509Certificate(read(needed.cert)).validTo);
  equal(security.certificateEndsMs, endsMs);
  t.mock.method(Date, 'now', () => endsMs - 1_000);
  match(security.warnings().join(), /^the authority of its certificate expires/);
});
