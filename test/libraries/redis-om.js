// redis-om: entities that one server saves as JSON or hashes are found by another server.

import { deepEqual, equal } from 'node:assert/strict';
import { createRequire } from 'node:module';
import { EntityId, Repository, Schema } from 'redis-om';
import { urls } from './cluster.js';

// redis-om depends on an earlier node-redis than the other programs.
const { createClient } = createRequire(import.meta.resolve('redis-om'))('redis');
const clients = await Promise.all(urls.slice(0, 2).map((url) => createClient({ url }).connect()));
const FIELDS = {
  artist: { type: 'string' },
  title: { type: 'text', sortable: true },
  year: { type: 'number', sortable: true },
  genres: { type: 'string[]' },
  isLive: { type: 'boolean' },
  addedAt: { type: 'date' },
  studio: { type: 'point' },
};
const LONDON = { longitude: -0.178, latitude: 51.532 };
const BERLIN = { longitude: 13.378, latitude: 52.506 };
const ALBUMS = [
  ['Ann & Co.', 'Running Rivers', 1998, ['folk', 'hip-hop'], false, new Date('2020-01-01'), LONDON],
  ['Bob', 'The River Runs Dry', 2004, ['rock'], true, new Date('2022-01-01'), BERLIN],
  ['Bob', 'Quiet Nights', 2011, ['folk'], false, new Date('2024-01-01'), LONDON],
].map((values) => Object.fromEntries(Object.keys(FIELDS).map((name, at) => [name, values[at]])));

for (const dataStructure of ['JSON', 'HASH']) {
  const schema = new Schema(`album-${dataStructure}`, FIELDS, { dataStructure });
  const [writer, reader] = clients.map((client) => new Repository(schema, client));
  await writer.createIndex();
  await reader.createIndex();
  const saved = [];
  for (const album of ALBUMS) saved.push(await writer.save(album));
  const where = (field) => reader.search().where(field);
  const yearsOf = async (search) =>
    (await search.sortAscending('year').all()).map(({ year }) => year);

  deepEqual(await where('artist').equals('Ann & Co.').first(), saved[0]);
  deepEqual(await yearsOf(where('title').matches('rivers run')), [1998, 2004]);
  deepEqual(await yearsOf(where('title').matchesExactly('river runs')), [2004]);
  deepEqual(await yearsOf(where('title').matches('qui*')), [2011]);
  deepEqual(await yearsOf(where('genres').containsOneOf('hip-hop', 'rock')), [1998, 2004]);
  deepEqual(await yearsOf(where('year').gt(1998).and('isLive').is.false()), [2011]);
  deepEqual(await yearsOf(where('artist').not.equals('Bob').or('year').eq(2011)), [1998, 2011]);
  deepEqual(await yearsOf(where('addedAt').after('2021-01-01')), [2004, 2011]);
  const nearLondon = (circle) => circle.origin(-0.128, 51.507).radius(5).miles;
  deepEqual(await yearsOf(where('studio').inRadius(nearLondon)), [1998, 2011]);
  deepEqual(await yearsOf(where('studio').not.inRadius(nearLondon)), [2004]);
  equal((await reader.search().max('year')).title, 'Quiet Nights');
  deepEqual(await reader.search().sortDescending('title').pageOfIds(0, 1), [saved[1][EntityId]]);
  equal((await reader.search().all({ pageSize: 2 })).length, 3);

  await writer.save({ ...saved[0], artist: 'Bob' });
  await writer.remove(saved[1][EntityId]);
  deepEqual(await yearsOf(where('artist').equals('Bob')), [1998, 2011]);
  equal(await reader.search().count(), 2);
  await writer.dropIndex();
}

await Promise.all(clients.map((client) => client.quit()));
