/** The routes for a branch's databases. */
import { Type } from '../../net/framework.js';
import { databaseObject } from '../project/objects.js';
import type { Project } from '../project/project.js';
import { BranchPath, Closed, DatabaseObject, OperationList, Text } from '../schemas.js';
import { BRANCH, type Api } from './route.js';

const DATABASE = `${BRANCH}/databases/:database_name`;
const DatabasePath = Type.Object({ ...BranchPath.properties, database_name: Text });
const DatabaseChange = Type.Object({ database: DatabaseObject, operations: OperationList });
const action = 'apply_config';

export function addDatabaseRoutes(api: Api, project: Project): void {
  api.get(
    `${BRANCH}/databases`,
    {
      schema: {
        summary: 'List databases, except templates and an unused "postgres"',
        params: BranchPath,
        response: { 200: Type.Object({ databases: Type.Array(DatabaseObject) }) },
      },
    },
    ({ caller, params }) =>
      project.withServer(caller, params.branch_id, async ({ databases }, branch) => ({
        databases: (await databases.inUse()).databases.map((database) => databaseObject(branch, database)),
      })),
  );
  api.post(
    `${BRANCH}/databases`,
    {
      schema: {
        summary: 'Create a database',
        params: BranchPath,
        body: Closed({ database: Closed({ name: Text, owner_name: Text }) }),
        response: { 201: DatabaseChange },
      },
    },
    async ({ caller, params, body: { database: wanted } }, reply) => {
      const answer = await project.withServer(caller, params.branch_id, ({ databases }, branch) =>
        project.record(caller, { action, branch }, async () => ({
          database: databaseObject(branch, await databases.create(wanted.name, wanted.owner_name)),
        })),
      );
      return reply.code(201).send(answer);
    },
  );
  api.get(
    DATABASE,
    {
      schema: {
        summary: 'Get a database',
        params: DatabasePath,
        response: { 200: Type.Object({ database: DatabaseObject }) },
      },
    },
    ({ caller, params }) =>
      project.withServer(caller, params.branch_id, async ({ databases }, branch) => ({
        database: databaseObject(branch, await databases.get(params.database_name)),
      })),
  );
  api.delete(
    DATABASE,
    {
      schema: {
        summary: 'Drop a database, and end its sessions',
        params: DatabasePath,
        response: { 200: DatabaseChange },
      },
    },
    ({ caller, params }) =>
      project.withServer(caller, params.branch_id, ({ databases }, branch) =>
        project.record(caller, { action, branch }, async () => ({
          database: databaseObject(branch, await databases.delete(params.database_name)),
        })),
      ),
  );
}
