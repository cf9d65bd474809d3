/** Runs on a host: tries the logins in its argument, and prints how the server saw each client, or "refused". */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import { json } from 'node:stream/consumers';
import type { ConnectionOptions } from 'node:tls';
import { Client as NeonClient, neonConfig } from '@neondatabase/serverless';
import pg from 'pg';
import { WebSocket } from 'ws';

export interface Login {
  readonly by: 'tcp' | 'http' | 'ws';
  readonly host: string;
  readonly port: number;
  readonly user: string;
  readonly password: string;
  readonly tls: 'off' | 'TLSv1.2' | 'TLSv1.3';
  /** A file with the client's certificate and key. */
  readonly pem?: string;
  readonly ciphers?: string;
}

const SEEN = `select concat_ws(' ', host(inet_client_addr()), version, system_user) as seen
  from pg_stat_ssl where pid = pg_backend_pid()`;

async function logIn({ by, host, port, user, password, tls, pem, ciphers }: Login): Promise<string> {
  const own = pem && { cert: readFileSync(pem), key: readFileSync(pem) };
  const ssl =
    tls !== 'off' &&
    ({ rejectUnauthorized: false, maxVersion: tls, ciphers, ...own } satisfies ConnectionOptions);
  const url = `postgresql://${user}:${password}@main.localhost/postgres`;
  if (by === 'http') {
    const headers = {
      'neon-connection-string': url,
      'neon-raw-text-output': 'true',
      'neon-array-mode': 'true',
    };
    const options = { host, port, path: '/sql', method: 'POST', headers, agent: false, ...ssl };
    const request = (ssl ? https : http).request(options).end(JSON.stringify({ query: SEEN, params: [] }));
    const [response] = (await once(request, 'response')) as [http.IncomingMessage];
    return ((await json(response)) as { rows?: [[string]] }).rows?.[0][0] ?? 'refused';
  }
  neonConfig.wsProxy = `${host}:${port}/v2`;
  neonConfig.useSecureWebSocket = ssl !== false;
  neonConfig.webSocketConstructor = class extends WebSocket {
    constructor(address: string) {
      super(address, { ...ssl });
    }
  };
  const client =
    by === 'ws'
      ? (new NeonClient(url) as unknown as pg.Client)
      : new pg.Client({ host, port, user, password, database: 'postgres', ssl });
  client.on('error', () => undefined); // its promises fail too
  try {
    await client.connect();
    return (await client.query<{ seen: string }>(SEEN)).rows[0]!.seen;
  } finally {
    void client.end();
  }
}

const seen: string[] = [];
for (const login of JSON.parse(process.argv[2]!) as Login[])
  seen.push(await logIn(login).catch(() => 'refused'));
process.stdout.write(JSON.stringify(seen), () => process.exit());
