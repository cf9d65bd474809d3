/** All routes, and those about the project as a whole. */
import { MAIN } from '../../cluster/branches/registry/registry.js';
import { DbError, fallBackTo } from '../../base/errors.js';
import { Type } from '../../net/framework.js';
import { MAIN_ID, operationObject, projectObject } from '../project/objects.js';
import type { Project } from '../project/project.js';
import { notFound } from '../project/refusals.js';
import {
  Cursor,
  Failure,
  Limit,
  OperationList,
  OperationObject,
  ProjectObject,
  ProjectPath,
  Text,
} from '../schemas.js';
import { addBranchRoutes } from './branches.js';
import { addDatabaseRoutes } from './databases.js';
import { addEndpointRoutes } from './endpoints.js';
import { addRoleRoutes } from './roles.js';
import { PROJECT, type Api } from './route.js';

const OPERATIONS_A_PAGE = 100;

export function addRoutes(api: Api, project: Project): void {
  api.addHook('onRoute', ({ schema }) => {
    Object.assign(schema!.response as object, { default: Failure });
  });
  api.addHook('preValidation', async ({ params }) => {
    const { project_id: id = project.id } = params as { project_id?: string };
    if (id !== project.id)
      throw new DbError('API_NOT_FOUND', `there is no project "${id}"`, {
        hint: `The ID of this server's project is "${project.id}".`,
      });
  });
  addProjectRoutes(api, project);
  addOperationRoutes(api, project);
  addBranchRoutes(api, project);
  addEndpointRoutes(api, project);
  addRoleRoutes(api, project);
  addDatabaseRoutes(api, project);
}

function addProjectRoutes(api: Api, project: Project): void {
  const { cluster, options } = project;
  const described = async (): Promise<ProjectObject> =>
    projectObject(
      options,
      await project.find(MAIN_ID),
      await cluster.branches.server(MAIN),
      await cluster.roles.superuser(),
    );
  const historySeconds = (): Promise<number | undefined> =>
    cluster.storage
      .configureHistory()
      .then(
        ({ historyWindowMs }) => Math.floor(historyWindowMs / 1000),
        fallBackTo(undefined, 'INSPECT_NO_NODE'),
      );

  api.get(
    '/openapi.json',
    {
      schema: {
        summary: 'Get this description',
        response: { 200: Type.Object({}, { additionalProperties: true }) },
      },
    },
    async () => api.swagger(),
  );
  api.get(
    '/users/me/organizations',
    {
      schema: {
        summary: "List organizations: there are none, but Neon's command-line tool asks",
        response: { 200: Type.Object({ organizations: Type.Array(Type.Object({})) }) },
      },
    },
    async () => ({ organizations: [] }),
  );
  api.get(
    '/projects',
    {
      schema: {
        summary: 'List projects: the cluster is the only one',
        querystring: Type.Object({
          search: Type.Optional(Type.String({ description: 'A part of the ID.' })),
          recoverable: Type.Optional(Type.Boolean({ description: 'List deleted projects: there are none.' })),
        }),
        response: {
          200: Type.Object({
            projects: Type.Array(ProjectObject),
            applications: Type.Object({}),
            integrations: Type.Object({}),
          }),
        },
      },
    },
    async ({ query: { search = '', recoverable } }) => ({
      projects: project.id.includes(search) && !recoverable ? [await described()] : [],
      applications: {},
      integrations: {},
    }),
  );
  // The route would hide a project of this name.
  if (project.id !== 'shared')
    api.get(
      '/projects/shared',
      {
        schema: {
          summary: "List shared projects: there are none, but Neon's command-line tool asks",
          response: { 200: Type.Object({ projects: Type.Array(ProjectObject) }) },
        },
      },
      async () => ({ projects: [] }),
    );
  api.get(
    PROJECT,
    {
      schema: {
        summary: 'Get the project',
        params: ProjectPath,
        response: { 200: Type.Object({ project: ProjectObject }) },
      },
    },
    async () => ({ project: { ...(await described()), history_retention_seconds: await historySeconds() } }),
  );
}

function addOperationRoutes(api: Api, { id, operations }: Project): void {
  api.get(
    `${PROJECT}/operations`,
    {
      schema: {
        summary: 'List operations, the newest first; a restricted key sees its own',
        params: ProjectPath,
        querystring: Type.Object({ cursor: Cursor, limit: Limit }),
        response: {
          200: Type.Object({
            operations: OperationList,
            pagination: Type.Optional(Type.Object({ cursor: Type.String() })),
          }),
        },
      },
    },
    async ({ caller: { key }, query: { cursor, limit = OPERATIONS_A_PAGE } }) => {
      const before = cursor ? Number(cursor) : Number.MAX_SAFE_INTEGER;
      const records = operations.list({ before, limit, keyId: key.isRestricted ? key.id : null });
      const last = records.at(-1);
      return {
        operations: records.map((record) => operationObject(id, record)),
        pagination: last && { cursor: String(last.number) },
      };
    },
  );
  api.get(
    `${PROJECT}/operations/:operation_id`,
    {
      schema: {
        summary: 'Get an operation',
        params: Type.Object({ ...ProjectPath.properties, operation_id: Text }),
        response: { 200: Type.Object({ operation: OperationObject }) },
      },
    },
    async ({ caller: { key }, params }) => {
      const record = operations.find(params.operation_id);
      if (!record || (key.isRestricted && record.keyId !== key.id))
        throw notFound('operation', params.operation_id);
      return { operation: operationObject(id, record) };
    },
  );
}
