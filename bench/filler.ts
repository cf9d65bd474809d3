/** The table `filler`, which gives a database a chosen size. */
import type pg from 'pg';
import type { Server } from '../src/experiment/index.js';
import { sql } from '../lab/servers/sessions.js';

const ROWS_PER_MB = 1000;
const ROWS_PER_STATEMENT = 50_000;

export class Filler {
  /** Ids go from 1 to this number. */
  rows = 0;

  private constructor(private readonly server: Server) {}

  static async create(server: Server): Promise<Filler> {
    await sql(server, 'create table filler (id int primary key, v text not null)');
    return new Filler(server);
  }

  async growTo(mb: number): Promise<void> {
    while (this.rows < mb * ROWS_PER_MB) {
      const upTo = Math.min(this.rows + ROWS_PER_STATEMENT, mb * ROWS_PER_MB);
      await sql(
        this.server,
        `insert into filler select g, repeat(md5(g::text), 30) from generate_series(${this.rows + 1}, ${upTo}) g`,
      );
      this.rows = upTo;
    }
  }
}

const PAGE_BYTES = 8192;
const PAGES_PER_STATEMENT = 10_000;

/** Each page gets a single row and there is no index, which is the cheapest way to load a given size. */
export class PageFiller {
  private pages = 0;

  private constructor(
    private readonly server: Pick<Server, 'client'>,
    private readonly rowBytes: number,
  ) {}

  /** `percent`: how much of a page the row takes. 10 makes as many pages from a tenth of the WAL. */
  static async create(server: Pick<Server, 'client'>, percent: number): Promise<PageFiller> {
    await sql(
      server,
      'create table filler (id int, v bytea storage plain) with (fillfactor = 10, autovacuum_enabled = off)',
    );
    return new PageFiller(server, 80 * percent);
  }

  async growTo(mb: number): Promise<void> {
    const wanted = Math.ceil((mb * 1e6) / PAGE_BYTES);
    while (this.pages < wanted) {
      const upTo = Math.min(this.pages + PAGES_PER_STATEMENT, wanted);
      await sql(
        this.server,
        `insert into filler select g, rpad('', ${this.rowBytes}, md5(g::text))::bytea
         from generate_series(${this.pages}, ${upTo - 1}) g`,
      );
      this.pages = upTo;
    }
  }

  /** Reads the last page, through `client` if it is given. */
  async assertLastPage(client?: pg.Client): Promise<void> {
    const page = this.pages - 1;
    const query = `select id from filler where ctid = '(${page},1)'`;
    const [row] = client ? (await client.query(query)).rows : await sql(this.server, query);
    if (row?.id !== page) throw new Error(`page ${page} is missing`);
  }
}
