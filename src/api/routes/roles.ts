/** The routes for a branch's roles and their passwords. */
import { DbError } from '../../base/errors.js';
import { Type } from '../../net/framework.js';
import { roleOptions } from '../project/credentials.js';
import { roleObject } from '../project/objects.js';
import type { Project } from '../project/project.js';
import { BranchPath, Closed, OperationList, RoleObject, Text } from '../schemas.js';
import { BRANCH, type Api } from './route.js';

const ROLE = `${BRANCH}/roles/:role_name`;
const RolePath = Type.Object({ ...BranchPath.properties, role_name: Text });
const RoleChange = Type.Object({ role: RoleObject, operations: OperationList });
const action = 'apply_config';

export function addRoleRoutes(api: Api, project: Project): void {
  api.get(
    `${BRANCH}/roles`,
    {
      schema: {
        summary: 'List roles, except the predefined ones and an unused superuser',
        params: BranchPath,
        response: { 200: Type.Object({ roles: Type.Array(RoleObject) }) },
      },
    },
    ({ caller, params }) =>
      project.withServer(caller, params.branch_id, async ({ databases }, branch) => ({
        roles: (await databases.inUse()).roles.map((role) => roleObject(branch, role)),
      })),
  );
  api.post(
    `${BRANCH}/roles`,
    {
      schema: {
        summary: 'Create a role that may create databases, with a random password',
        params: BranchPath,
        body: Closed({ role: Closed({ name: Text, no_login: Type.Optional(Type.Boolean()) }) }),
        response: { 201: RoleChange },
      },
    },
    async ({ caller, params, body: { role: wanted } }, reply) => {
      const answer = await project.withServer(caller, params.branch_id, ({ roles }, branch) =>
        project.record(caller, { action, branch }, async () => {
          const role = await roles.create(wanted.name, {
            ...roleOptions(caller),
            canLogin: !wanted.no_login,
          });
          return { role: { ...roleObject(branch, role), password: role.password ?? undefined } };
        }),
      );
      return reply.code(201).send(answer);
    },
  );
  api.get(
    ROLE,
    {
      schema: {
        summary: 'Get a role',
        params: RolePath,
        response: { 200: Type.Object({ role: RoleObject }) },
      },
    },
    ({ caller, params }) =>
      project.withServer(caller, params.branch_id, async ({ roles }, branch) => ({
        role: roleObject(branch, await roles.get(params.role_name)),
      })),
  );
  api.delete(
    ROLE,
    { schema: { summary: 'Drop a role', params: RolePath, response: { 200: RoleChange } } },
    ({ caller, params }) =>
      project.withServer(caller, params.branch_id, ({ roles }, branch) =>
        project.record(caller, { action, branch }, async () => ({
          role: roleObject(branch, await roles.delete(params.role_name, roleOptions(caller))),
        })),
      ),
  );
  api.get(
    `${ROLE}/reveal_password`,
    {
      schema: {
        summary: "Get a role's password, in a branch with passwords of its own",
        params: RolePath,
        response: { 200: Type.Object({ password: Type.String() }) },
      },
    },
    ({ caller, params: { branch_id: id, role_name: name } }) =>
      project.withServer(caller, id, async ({ roles }, branch) => {
        const password = await roles.password(name, roleOptions(caller));
        if (password !== null) return { password };
        throw new DbError(
          'ROLE_NO_PASSWORD',
          `no password of role "${name}" is stored for branch "${branch.name}"`,
          {
            hint: 'The request reset_password sets a new one, and returns it.',
          },
        );
      }),
  );
  api.post(
    `${ROLE}/reset_password`,
    {
      schema: {
        summary: 'Give a role a new random password',
        params: RolePath,
        response: { 200: RoleChange },
      },
    },
    ({ caller, params }) =>
      project.withServer(caller, params.branch_id, ({ roles }, branch) =>
        project.record(caller, { action, branch }, async () => {
          const role = await roles.resetPassword(params.role_name, roleOptions(caller));
          return { role: { ...roleObject(branch, role), password: role.password } };
        }),
      ),
  );
}
