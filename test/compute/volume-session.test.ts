// The daemon's own sessions with its PostgreSQL: a stop ends them in whatever state they are.
import { strict as assert } from 'node:assert';
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import { createServer, type Server, type Socket } from 'node:net';
import os from 'node:os';
import path from 'node:path';
import { pino } from 'pino';
import { VolumeSessions } from '../../src/compute/postgres/sessions.js';

describe('sessions for the volume', () => {
  let dir: string;
  let server: Server;
  let sessions: VolumeSessions;

  beforeEach(async () => {
    dir = await fs.mkdtemp(path.join(os.tmpdir(), 'oa-sessions-'));
    server = createServer().listen(path.join(dir, '.s.PGSQL.5432'));
    await once(server, 'listening');
    sessions = new VolumeSessions({
      socketDir: dir,
      port: 5432,
      superuser: 'postgres',
      log: pino({ level: 'silent' }),
    });
  });
  afterEach(async () => {
    server.close();
    await fs.rm(dir, { recursive: true });
  });

  it('are ended while they wait for a server that is silent', async () => {
    const running = assert.rejects(sessions.run('checkpoint'), { code: 'COMPUTE_STOPPED' });
    const [socket] = (await once(server, 'connection')) as [Socket];
    await once(socket, 'data');
    await sessions.close();
    await running;
    await assert.rejects(sessions.run('checkpoint'), { code: 'COMPUTE_STOPPED' });
  });

  it('are ended before they have sent a byte', async () => {
    const running = assert.rejects(sessions.run('checkpoint'), { code: 'COMPUTE_STOPPED' });
    await sessions.close();
    await running;
  });
});
