import { PGlite } from '@electric-sql/pglite';

/** PostgreSQL inside this process, so that there is nothing to install. The outbox works the same with `pg`. */
export class Database extends PGlite {}

export const tables = `
  CREATE TABLE IF NOT EXISTS products (sku text PRIMARY KEY, cents integer NOT NULL);
  CREATE TABLE IF NOT EXISTS orders (
    id serial PRIMARY KEY,
    customer text NOT NULL,
    sku text NOT NULL,
    cents integer NOT NULL,
    status text NOT NULL DEFAULT 'open'
  );
  CREATE TABLE IF NOT EXISTS incidents (run text PRIMARY KEY, processor text NOT NULL, error text NOT NULL);
  CREATE TABLE IF NOT EXISTS cursors (app text PRIMARY KEY, cursor text NOT NULL);
`;
