// Keeps a SQLite table in step with the strings under `product:`. The rows and the cursor are
// committed together, so the program may be killed at any time, and goes on where it was.
//
//   npx kvorum dev                                             # in another terminal
//   node node_modules/kvorum/dist/examples/sqlite-copy.mjs     # with the installed package
//   node bin/run.js examples/sqlite-copy.ts                    # in a checkout
//
// Arguments replace the address of the node and the file of the database.

import { DatabaseSync } from 'node:sqlite';
import { connect } from 'kvorum/client';

const [NODE = '127.0.0.1:7001', FILE = 'products.db'] = process.argv.slice(2);

const database = new DatabaseSync(FILE, { timeout: 60_000 });
database.exec(`
  PRAGMA journal_mode = WAL;
  CREATE TABLE IF NOT EXISTS products (key TEXT PRIMARY KEY, value TEXT, expires_at INTEGER);
  CREATE TABLE IF NOT EXISTS progress (id INTEGER PRIMARY KEY, cursor TEXT);`);
const put = database.prepare('REPLACE INTO products VALUES (?, ?, ?)');
const remove = database.prepare('DELETE FROM products WHERE key = ?');
const saveCursor = database.prepare('REPLACE INTO progress VALUES (1, ?)');
const cursor = database.prepare('SELECT cursor FROM progress').get()?.cursor?.toString();

const kv = await connect({ nodes: [NODE] });
console.log(`${cursor === undefined ? 'Copying' : 'Resuming'} product:* into ${FILE}`);
database.exec('BEGIN');
for await (const change of kv.changes('sqlite-copy', { prefix: 'product:', cursor })) {
  if (change.kind === 'cursor') {
    saveCursor.run(change.cursor);
    database.exec('COMMIT; BEGIN');
  } else if (change.kind === 'reset') {
    database.exec('DELETE FROM products');
  } else if (change.kind === 'string') {
    put.run(String(change.key), String(change.value), change.expiresAt ?? null);
  } else {
    // The key is gone, or has become a collection.
    remove.run(String(change.key));
  }
}
