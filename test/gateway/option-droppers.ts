/**
 * Clients that drop a URL's `options`, or replace them with their own (see tools.ts). Each adds its name to the table
 * `visit`. Those in Ruby and Python come from Debian.
 */
export const DEBIAN_PACKAGES = [
  ...['ruby-sequel', 'ruby-pg', 'pgbouncer'],
  ...['django', 'sqlalchemy', 'psycopg2', 'asyncpg', 'greenlet'].map((name) => `python3-${name}`),
];
export const NPM_PACKAGES = [
  'postgres@3.4.12',
  '@databases/pg@5.5.0',
  '@mikro-orm/core@6.6.17',
  '@mikro-orm/postgresql@6.6.17',
];

export const FILES = {
  'droppers.js': `const url = process.env.DATABASE_URL;
    const insert = (tool) => \`insert into visit values ('\${tool}')\`;
    (async () => {
      const sql = require('postgres')(url, { connection: { options: '-c search_path=public' } });
      await sql.unsafe(insert('postgres.js'));
      await sql.end();

      const databases = require('@databases/pg');
      const pool = databases({ connectionString: url, bigIntMode: 'string' });
      await pool.query(databases.sql\`insert into visit values ('databases')\`);
      await pool.dispose();

      const { MikroORM } = require('@mikro-orm/postgresql');
      const orm = await MikroORM.init({ clientUrl: url, discovery: { warnWhenNoEntities: false } });
      await orm.em.getConnection().execute(insert('mikro-orm'));
      await orm.close();
    })();`,
  'droppers.rb': `require 'sequel'
Sequel.connect(ENV['DATABASE_URL'])[:visit].insert(tool: 'sequel')`,
  'droppers.py': `import asyncio, os
from urllib.parse import parse_qsl, unquote, urlsplit
import django, sqlalchemy
from django.conf import settings
from django.core.management import call_command
from django.db import connections
from sqlalchemy.ext.asyncio import create_async_engine

url = os.environ['DATABASE_URL']
own = {'options': '-c search_path=public'}
insert = lambda tool: f"insert into visit values ('{tool}')"

with sqlalchemy.create_engine(url, connect_args=own).begin() as connection:
    connection.execute(sqlalchemy.text(insert('sqlalchemy')))

async def with_asyncpg(url):
    engine = create_async_engine(url.replace('postgresql:', 'postgresql+asyncpg:'))
    async with engine.begin() as connection:
        await connection.execute(sqlalchemy.text(insert('asyncpg')))
    await engine.dispose()

# This dialect refuses the parameter, so its users remove it.
try:
    asyncio.run(with_asyncpg(url))
except TypeError as error:
    assert 'options' in str(error), error
    asyncio.run(with_asyncpg(url.split('?')[0]))

# As dj-database-url and django-environ translate a URL.
parts = urlsplit(url)
database = {'ENGINE': 'django.db.backends.postgresql', 'HOST': parts.hostname, 'PORT': parts.port, 'NAME': parts.path[1:],
    'USER': unquote(parts.username), 'PASSWORD': unquote(parts.password), 'OPTIONS': dict(parse_qsl(parts.query))}
settings.configure(DATABASES={'default': database, 'own': {**database, 'OPTIONS': own}})
django.setup()
connections['own'].cursor().execute(insert('django'))
call_command('dbshell', '--', '-Xqc', insert('dbshell'))`,
};

/** Programs and their arguments. */
export const COMMANDS = [
  [process.execPath, 'droppers.js'],
  ['/usr/bin/ruby', 'droppers.rb'],
  ['/usr/bin/python3', 'droppers.py'],
] as const;
export const VISITORS = 'asyncpg databases dbshell django mikro-orm postgres.js sequel sqlalchemy'.split(' ');
