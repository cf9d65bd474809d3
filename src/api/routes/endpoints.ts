/** The routes for endpoints and connection URIs. Each branch has exactly one endpoint: its primary. */
import type { BranchEntry } from '../../cluster/branches/list/entries.js';
import type { ClusterManager } from '../../cluster/manager/manager.js';
import { ignoring } from '../../base/errors.js';
import { Type } from '../../net/framework.js';
import { accessFor } from '../project/credentials.js';
import { endpointObject, idOf, MAIN_ID } from '../project/objects.js';
import type { Project } from '../project/project.js';
import { notFound } from '../project/refusals.js';
import { assertMayUse, mayUse } from '../project/rights.js';
import { BranchPath, EndpointObject, OperationList, ProjectPath, Text, UriResponse } from '../schemas.js';
import { BRANCH, PROJECT, type Api } from './route.js';

const ENDPOINT = `${PROJECT}/endpoints/:endpoint_id`;
const EndpointPath = Type.Object({ ...ProjectPath.properties, endpoint_id: Text });
const EndpointList = Type.Object({ endpoints: Type.Array(EndpointObject) });
const EndpointChange = Type.Object({ endpoint: EndpointObject, operations: OperationList });

const PRIMARY = 'primary';
/**
 * A server that is in use does not sleep, and the request must not hold its place in the queue for long. But it
 * outlasts the time that a replica gives a new connection for its first statement (compute/sleep/activity.ts).
 */
const SUSPEND_MS = 20_000;

export function addEndpointRoutes(api: Api, project: Project): void {
  const { cluster } = project;

  async function endpointsOf(branch: BranchEntry): Promise<EndpointObject[]> {
    const server = await cluster.branches.server(branch.name);
    return server ? [endpointObject(project.options, branch, server)] : [];
  }
  async function endpointOf(branch: BranchEntry): Promise<{ endpoint: EndpointObject }> {
    const [endpoint] = await endpointsOf(branch);
    if (endpoint) return { endpoint };
    throw notFound('endpoint', branch.label);
  }
  async function branchOf(endpointId: string): Promise<BranchEntry> {
    const branch = (await cluster.branches.entries()).find(({ label }) => label === endpointId);
    if (branch) return branch;
    throw notFound('endpoint', endpointId);
  }

  api.get(
    `${PROJECT}/endpoints`,
    {
      schema: {
        summary: 'List the endpoints that the key may use',
        params: ProjectPath,
        response: { 200: EndpointList },
      },
    },
    async ({ caller }) => {
      const endpoints: EndpointObject[] = [];
      for (const branch of await cluster.branches.entries())
        if (mayUse(caller, branch)) endpoints.push(...(await endpointsOf(branch)));
      return { endpoints };
    },
  );
  api.get(
    `${BRANCH}/endpoints`,
    { schema: { summary: "List a branch's endpoints", params: BranchPath, response: { 200: EndpointList } } },
    async ({ caller, params }) => {
      const branch = await project.find(params.branch_id);
      assertMayUse(caller, branch);
      return { endpoints: await endpointsOf(branch) };
    },
  );
  api.get(
    ENDPOINT,
    {
      schema: {
        summary: 'Get an endpoint',
        params: EndpointPath,
        response: { 200: Type.Object({ endpoint: EndpointObject }) },
      },
    },
    async ({ caller, params }) => {
      const branch = await branchOf(params.endpoint_id);
      assertMayUse(caller, branch);
      return endpointOf(branch);
    },
  );

  // The errors that are ignored say that the server is already in the wanted state.
  const changes = [
    [
      'start',
      'Start or wake an endpoint',
      ({ computes }: ClusterManager) => computes.start(PRIMARY).catch(ignoring('CLUSTER_RUNNING')),
    ],
    [
      'suspend',
      'Put an endpoint to sleep, until its next connection',
      ({ computes }: ClusterManager) =>
        computes.suspend(PRIMARY, { timeoutMs: SUSPEND_MS }).catch(ignoring('CLUSTER_NOT_RUNNING')),
    ],
  ] as const;
  for (const [verb, summary, change] of changes)
    api.post(
      `${ENDPOINT}/${verb}`,
      { schema: { summary, params: EndpointPath, response: { 200: EndpointChange } } },
      async ({ caller, params }) =>
        project.withBranch(caller, idOf(await branchOf(params.endpoint_id)), (branch) =>
          project.record(caller, { action: `${verb}_compute`, branch }, async () => {
            const { name } = branch;
            await change(await (verb === 'start' ? cluster.forRunningBranch(name) : cluster.forBranch(name)));
            return endpointOf(branch);
          }),
        ),
    );

  api.get(
    `${PROJECT}/connection_uri`,
    {
      schema: {
        summary: 'Get a URI for a branch, with the password if one is stored',
        params: ProjectPath,
        querystring: Type.Object({
          branch_id: Type.Optional(Type.String({ description: "Default: the endpoint's branch, or main." })),
          endpoint_id: Type.Optional(Text),
          database_name: Type.Optional(Text),
          role_name: Type.Optional(Text),
          pooled: Type.Optional(
            Type.Boolean({ description: 'Whether a host below the domain of a gateway has "-pooler".' }),
          ),
          aurora_start: Type.Optional(
            Type.Boolean({ description: 'Start a stopped branch. Default: true.' }),
          ),
        }),
        response: { 200: UriResponse },
      },
    },
    async ({ caller, query }) => {
      const { endpoint_id: endpointId, aurora_start: start = true } = query;
      const ofEndpoint = endpointId === undefined ? undefined : idOf(await branchOf(endpointId));
      const id = query.branch_id ?? ofEndpoint ?? MAIN_ID;
      if (ofEndpoint !== undefined && ofEndpoint !== id)
        throw notFound('endpoint of that branch', endpointId!);
      return project.withBranch(caller, id, async (branch) => {
        const wanted = { role: query.role_name, database: query.database_name, isPooled: query.pooled };
        if (start) {
          const { roles, databases } = await cluster.forRunningBranch(branch.name);
          // Main is never started, and has a URI also while it is stopped.
          if ((await cluster.branches.server(branch.name))?.isUp) {
            if (wanted.role !== undefined) await roles.get(wanted.role);
            if (wanted.database !== undefined) await databases.assertExists(wanted.database);
          }
        }
        const access = await accessFor(project, caller, branch, wanted);
        return { uri: access.url, aurora: access };
      });
    },
  );
}
