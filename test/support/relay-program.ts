/**
 * The relay of an outbox. Arguments: taskd's address, the database's URL, and a piece of SQL. The process kills itself
 * just before its third statement that contains this piece.
 */
import { TaskdClient } from '../../src/client/client.js';
import { Outbox } from '../../src/client/outbox/outbox.js';
import { openPool } from './postgres.js';

const [servers, url, fatal] = process.argv.slice(2) as [string, string, string];
const pool = openPool(url);
let seen = 0;

function query(text: string, values: string[]): Promise<unknown> {
  if (text.includes(fatal) && ++seen === 3) process.kill(process.pid, 'SIGKILL');
  return pool.query(text, values);
}

new Outbox().relay({ query }, new TaskdClient({ servers }));
