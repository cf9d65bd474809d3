/** The routes for branches and their schemas. */
import type { BranchEntry } from '../../cluster/branches/list/entries.js';
import { INIT_SQL_BYTES_MAX } from '../../cluster/branches/init-sql/stored-script.js';
import type { ListedBranch } from '../../cluster/branches/list/list.js';
import { MAIN } from '../../cluster/branches/registry/registry.js';
import { DbError } from '../../base/errors.js';
import { Type } from '../../net/framework.js';
import { deleteBranch, restoreBranch, updateBranch } from '../project/change-branch.js';
import { createBranch } from '../project/create-branch.js';
import { branchAt, branchObject, idOf, momentText } from '../project/objects.js';
import { pageOf } from '../project/pages.js';
import type { Project } from '../project/project.js';
import { notSupported } from '../project/refusals.js';
import { visible, type Caller } from '../project/rights.js';
import {
  Annotation,
  BranchObject,
  BranchPath,
  ChangeResponse,
  CreateRequest,
  CreateResponse,
  DiffResponse,
  Limit,
  ListResponse,
  Lsn,
  ProjectPath,
  RestoreRequest,
  Text,
  Time,
  UpdateRequest,
} from '../schemas.js';
import { BRANCH, PROJECT, type Api } from './route.js';

const Search = Type.Optional(Type.String({ description: 'A part of the name or ID.' }));
const WithDetails = Type.Optional(Type.Boolean({ description: 'Add the field "aurora" to each branch.' }));
/** Escapes in JSON make a script up to three times as long, unless it has control characters. */
const BYTES_WITH_INIT_SQL = 3 * INIT_SQL_BYTES_MAX + 1024 * 1024;

export function addBranchRoutes(api: Api, project: Project): void {
  const { branches } = project.cluster;
  const detailsOf = (caller: Caller, listed: ListedBranch | undefined): ListedBranch | undefined =>
    listed && visible(caller, listed);
  const matching = async (search = ''): Promise<BranchEntry[]> =>
    (await branches.entries()).filter((entry) => entry.name.includes(search) || idOf(entry).includes(search));

  api.get(
    `${PROJECT}/branches`,
    {
      schema: {
        summary: 'List branches, with main',
        params: ProjectPath,
        querystring: Type.Object({
          search: Search,
          sort_by: Type.Optional(Type.Enum(['name', 'created_at', 'updated_at'])),
          sort_order: Type.Optional(Type.Enum(['asc', 'desc'])),
          cursor: Type.Optional(Type.String({ maxLength: 1024 })),
          limit: Limit,
          aurora: WithDetails,
        }),
        response: { 200: ListResponse },
      },
    },
    async ({ caller, query }) => {
      const { search, sort_by: by = 'updated_at', sort_order: order = 'desc', limit = Infinity } = query;
      const listed = query.aurora ? await branches.list() : [];
      const found = (await matching(search)).map((entry) => ({
        ...branchObject(project.id, entry),
        aurora: detailsOf(
          caller,
          listed.find(({ volumeId }) => volumeId === entry.volumeId),
        ),
      }));
      const { items, next } = pageOf(found, { by, order, cursor: query.cursor, limit });
      return { branches: items, annotations: {}, pagination: { next } };
    },
  );
  api.get(
    `${PROJECT}/branches/count`,
    {
      schema: {
        summary: 'Count branches, with main',
        params: ProjectPath,
        querystring: Type.Object({ search: Search }),
        response: { 200: Type.Object({ count: Type.Integer() }) },
      },
    },
    async ({ query }) => ({ count: (await matching(query.search)).length }),
  );
  api.post(
    `${PROJECT}/branches`,
    {
      bodyLimit: BYTES_WITH_INIT_SQL,
      schema: {
        summary: 'Create a branch',
        params: ProjectPath,
        body: CreateRequest,
        response: { 201: CreateResponse },
      },
    },
    async ({ caller, body }, reply) => reply.code(201).send(await createBranch(project, caller, body)),
  );
  api.get(
    BRANCH,
    {
      schema: {
        summary: 'Get a branch',
        params: BranchPath,
        querystring: Type.Object({ aurora: WithDetails }),
        response: { 200: Type.Object({ branch: BranchObject, annotation: Annotation }) },
      },
    },
    async ({ caller, params, query }) => {
      const entry = await project.find(params.branch_id);
      const branch = branchObject(project.id, entry);
      const annotation = { object: { type: 'branch', id: branch.id }, value: {} };
      if (!query.aurora) return { branch, annotation };
      // Credentials come only from the routes that check the key's rights to them.
      const listed = {
        ...(await branches.get(entry.name)),
        url: undefined,
        jdbcUrl: undefined,
        connection: undefined,
      };
      return { branch: { ...branch, aurora: detailsOf(caller, listed) }, annotation };
    },
  );
  api.patch(
    BRANCH,
    {
      schema: {
        summary: 'Rename or protect a branch, or set its expiry or its allowed destinations',
        params: BranchPath,
        body: UpdateRequest,
        response: { 200: ChangeResponse },
      },
    },
    ({ caller, params, body }) => updateBranch(project, caller, params.branch_id, body),
  );
  api.delete(
    BRANCH,
    { schema: { summary: 'Delete a branch', params: BranchPath, response: { 200: ChangeResponse } } },
    ({ caller, params }) => deleteBranch(project, caller, params.branch_id),
  );
  api.post(
    `${BRANCH}/restore`,
    {
      bodyLimit: BYTES_WITH_INIT_SQL,
      schema: {
        summary: 'Restore a branch from itself or another one; from its parent, that is a reset',
        params: BranchPath,
        body: RestoreRequest,
        response: { 200: ChangeResponse },
      },
    },
    ({ caller, params, body }) => restoreBranch(project, caller, params.branch_id, body),
  );
  addSchemaRoutes(api, project);
}

function addSchemaRoutes(api: Api, project: Project): void {
  const { databases } = project.cluster;
  const at = { lsn: Type.Optional(Lsn), timestamp: Type.Optional(Time) };

  api.get(
    `${BRANCH}/schema`,
    {
      schema: {
        summary: "Get a database's schema, as pg_dump prints it",
        params: BranchPath,
        querystring: Type.Object({
          db_name: Text,
          ...at,
          format: Type.Optional(Type.String({ description: 'Only "sql".' })),
        }),
        response: { 200: Type.Object({ sql: Type.String() }) },
      },
    },
    async ({ caller, params, query }) => {
      const { format = 'sql' } = query;
      if (format !== 'sql') throw notSupported(`format "${format}"`);
      const branch = await project.find(params.branch_id);
      const source = branchAt(branch, momentText(query.lsn, query.timestamp));
      const options = { withoutSecrets: caller.key.isRestricted };
      return {
        sql: await project.inTurn(caller, branch.name, () =>
          databases.dumpSchema(source, query.db_name, options),
        ),
      };
    },
  );
  api.get(
    `${BRANCH}/compare_schema`,
    {
      schema: {
        summary: "Compare a branch's schema with that of another",
        params: BranchPath,
        querystring: Type.Object({
          base_branch_id: Type.Optional(Type.String({ description: 'Default: its parent.' })),
          db_name: Type.Optional(Text),
          ...at,
          base_lsn: at.lsn,
          base_timestamp: at.timestamp,
        }),
        response: { 200: DiffResponse },
      },
    },
    async ({ caller, params, query }) => {
      const branch = await project.find(params.branch_id);
      const baseId = query.base_branch_id ?? (branch.parent && idOf(branch.parent));
      if (baseId === null)
        throw new DbError('BRANCH_NO_PARENT', `branch "${branch.name}" has no parent`, {
          hint: `Name the branch to compare it with, such as ${MAIN}, in base_branch_id.`,
        });
      const from = branchAt(await project.find(baseId), momentText(query.base_lsn, query.base_timestamp));
      const to = branchAt(branch, momentText(query.lsn, query.timestamp));
      const warnings: string[] = [];
      const diff = await project.inTurn(caller, branch.name, () =>
        databases.diffSchemas(from, to, {
          database: query.db_name,
          withoutSecrets: caller.key.isRestricted,
          warn: (line) => void warnings.push(line),
        }),
      );
      return { diff: diff.databases.map(({ patch }) => patch).join(''), aurora: { ...diff, warnings } };
    },
  );
}
