/**
 * The objects of the API. They validate requests, limit what responses contain, and make up the OpenAPI
 * description. Names are those of Neon's API v2; what only OpenAurora has is in fields named `aurora`.
 */
import type { Static, TObject, TProperties, TUnsafe } from 'typebox';
import type { Access } from '../cluster/branches/access.js';
import type { ListedBranch } from '../cluster/branches/list/list.js';
import type { ShownBranch } from '../cluster/branches/registry/shown.js';
import type { DiffedDatabase } from '../cluster/schema/schema-diff.js';
import { Type } from '../net/framework.js';

/** An object of a request, in which an unknown field is an error. */
export const Closed = <P extends TProperties>(properties: P): TObject<P> =>
  Type.Object(properties, { additionalProperties: false });

/** An object that commands print with --json, and that docs/reference/JSON.md describes. */
const AsInJson = <T>(description: string): TUnsafe<T> =>
  Type.Unsafe<T>({ type: 'object', additionalProperties: true, description });

export const Text = Type.String({ minLength: 1, maxLength: 255, pattern: '^\\P{Cc}*$' });
export const Time = Type.String({ format: 'date-time' });
export const Lsn = Type.String({ pattern: '^[0-9A-Fa-f]{1,8}/[0-9A-Fa-f]{1,8}$' });
export const Limit = Type.Optional(Type.Integer({ minimum: 1, maximum: 10_000 }));
export const Cursor = Type.Optional(Type.String({ pattern: '^\\d{0,15}$' }));
export const Ignored = Type.Optional(Type.Unknown({ description: 'Accepted, and without effect.' }));
/** Figures for billing, which Neon's clients require. */
const Unmetered = Type.Optional(Type.Integer({ default: 0, description: 'Always 0.' }));
const NoLimit = Type.Integer({ description: '0: there is no limit.' });
const Processors = Type.Integer({
  description: "The processors of the API server's host, which all branches share.",
});
const Lines = Type.Array(Type.String());

export const ProjectPath = Type.Object({ project_id: Text });
export const BranchPath = Type.Object({ project_id: Text, branch_id: Text });

export const Failure = Type.Object(
  {
    code: Type.String({ description: 'A stable name; see docs/reference/REFERENCE.md.' }),
    message: Type.String(),
    hint: Type.Optional(Type.String()),
    request_id: Type.String({ description: "Finds the request in the server's log." }),
  },
  { description: 'The request was refused, or has failed.' },
);

export const ProjectObject = Type.Object({
  id: Type.String(),
  name: Type.String(),
  owner_id: Type.String({ description: "The cluster's superuser." }),
  pg_version: Type.Integer(),
  platform_id: Type.String(),
  region_id: Type.String(),
  provisioner: Type.String(),
  creation_source: Type.String(),
  proxy_host: Type.String({
    description: "As in main's endpoint; empty if this host knows no server of main.",
  }),
  store_passwords: Type.Boolean(),
  branch_logical_size_limit: NoLimit,
  branch_logical_size_limit_bytes: NoLimit,
  history_retention_seconds: Type.Optional(
    Type.Integer({ description: 'The history window. Absent in lists, and while no storage node answers.' }),
  ),
  created_at: Time,
  updated_at: Time,
  consumption_period_start: Time,
  consumption_period_end: Type.String({ format: 'date-time', description: 'Its start: nothing is metered.' }),
  active_time: Unmetered,
  active_time_seconds: Unmetered,
  compute_time_seconds: Unmetered,
  cpu_used_sec: Unmetered,
  data_storage_bytes_hour: Unmetered,
  data_transfer_bytes: Unmetered,
  written_data_bytes: Unmetered,
});

export const BranchObject = Type.Object({
  id: Type.String({ description: 'Stays the same over renames, resets and restores.' }),
  project_id: Type.String(),
  name: Type.String(),
  parent_id: Type.Optional(Type.String({ description: 'The branch that a reset copies.' })),
  parent_lsn: Type.Optional(Type.String()),
  parent_timestamp: Type.Optional(Time),
  current_state: Type.String({ description: '"ready", or "init" while it is being created or deleted.' }),
  default: Type.Boolean({ description: 'True for main.' }),
  primary: Type.Boolean({ description: 'The older name of "default".' }),
  protected: Type.Boolean(),
  creation_source: Type.String(),
  created_at: Time,
  updated_at: Time,
  state_changed_at: Time,
  expires_at: Type.Optional(Time),
  last_reset_at: Type.Optional(Time),
  cpu_used_sec: Unmetered,
  compute_time_seconds: Unmetered,
  active_time_seconds: Unmetered,
  written_data_bytes: Unmetered,
  data_transfer_bytes: Unmetered,
  aurora: Type.Optional(AsInJson<ListedBranch>('As in "aurora branch list --json"; only with ?aurora=true.')),
});

export const Annotation = Type.Object({
  object: Type.Object({ type: Type.String(), id: Type.String() }),
  value: Type.Object({}, { description: 'Always empty: annotations are not stored.' }),
});

export const EndpointObject = Type.Object({
  id: Type.String({ description: "The branch's label, which names it to a gateway." }),
  project_id: Type.String(),
  branch_id: Type.String(),
  type: Type.Literal('read_write'),
  host: Type.String({
    description:
      'HOST:PORT, or HOST alone if the port is 5432. With --gateway-domain, HOST is ID.DOMAIN. Under "aurora serve" with a public address, that address and the option that names the branch.',
  }),
  proxy_host: Type.String({ description: 'The same as "host", but without the ID.' }),
  current_state: Type.String({ description: '"active", or "idle" while it is asleep or stopped.' }),
  suspend_timeout_seconds: Type.Integer({ description: '-1: it never sleeps by itself.' }),
  suspended_at: Type.Optional(Time),
  region_id: Type.String(),
  settings: Type.Object({}),
  provisioner: Type.String(),
  creation_source: Type.String(),
  autoscaling_limit_min_cu: Processors,
  autoscaling_limit_max_cu: Processors,
  pooler_enabled: Type.Boolean(),
  pooler_mode: Type.Literal('transaction', { description: "Neon's only mode; there is no pooler." }),
  disabled: Type.Boolean(),
  passwordless_access: Type.Boolean(),
  created_at: Time,
  updated_at: Time,
});

export const OperationObject = Type.Object({
  id: Type.String(),
  project_id: Type.String(),
  branch_id: Type.Optional(Type.String()),
  action: Type.String(),
  status: Type.String({ description: '"running", "finished" or "failed".' }),
  error: Type.Optional(Type.String()),
  failures_count: Type.Integer(),
  created_at: Time,
  updated_at: Time,
  total_duration_ms: Type.Integer(),
});
export const OperationList = Type.Array(OperationObject);

export const RoleObject = Type.Object({
  branch_id: Type.String(),
  name: Type.String(),
  password: Type.Optional(Type.String({ description: 'Only in the answer that has set it.' })),
  protected: Type.Boolean({ description: 'It has rights on the host, so restricted keys cannot use it.' }),
  created_at: Time,
  updated_at: Time,
});

export const DatabaseObject = Type.Object({
  id: Type.Integer({ description: 'Its OID.' }),
  branch_id: Type.String(),
  name: Type.String(),
  owner_name: Type.String(),
  created_at: Time,
  updated_at: Time,
});

const AccessObject = AsInJson<Access>('url, jdbcUrl and connection, as in "aurora branch get --json".');
const ShownObject = AsInJson<ShownBranch>('The branch, as in "aurora branch create --json".');
const InitSql = Type.Optional(Type.String({ description: 'As --init-sql. Not for restricted keys.' }));
const Destinations = Type.Optional(
  Type.Array(Text, {
    description: 'All that the branch may connect to, as for "aurora branch allow". Not for restricted keys.',
  }),
);
const TimeoutMs = Type.Optional(
  Type.Integer({ minimum: 1, maximum: 600_000, description: 'For the start of its server. Default: 60 s.' }),
);

export const CreateRequest = Closed({
  branch: Type.Optional(
    Closed({
      name: Type.Optional(Text),
      parent_id: Type.Optional(Type.String({ description: 'Default: main.' })),
      parent_lsn: Type.Optional(Lsn),
      parent_timestamp: Type.Optional(Time),
      expires_at: Type.Optional(Time),
      protected: Type.Optional(Type.Boolean()),
      archived: Type.Optional(Type.Boolean({ description: 'Only false.' })),
      init_source: Type.Optional(Type.String({ description: 'Only "parent-data".' })),
    }),
  ),
  endpoints: Type.Optional(
    Type.Array(
      Closed({
        type: Type.String({ description: 'Only "read_write".' }),
        suspend_timeout_seconds: Type.Optional(
          Type.Integer({ minimum: -1, maximum: 366 * 86_400, description: '-1: never. 0 or absent: 300.' }),
        ),
        autoscaling_limit_min_cu: Ignored,
        autoscaling_limit_max_cu: Ignored,
        provisioner: Ignored,
      }),
      { description: "One element starts the branch's server." },
    ),
  ),
  annotation_value: Ignored,
  aurora: Type.Optional(
    Closed({
      start: Type.Optional(Type.Boolean({ description: "False: do not start the endpoint's server yet." })),
      if_not_exists: Type.Optional(Type.Boolean()),
      database: Type.Optional(Text),
      role: Type.Optional(Text),
      password: Type.Optional(
        Type.Unsafe<boolean | string>({
          type: ['boolean', 'string'],
          description: "True (the default): a random one. False: it keeps its parent's passwords.",
        }),
      ),
      init_sql: InitSql,
      allowed_destinations: Destinations,
      port: Type.Optional(Type.Integer({ minimum: 1, maximum: 65_535 })),
      timeout_ms: TimeoutMs,
    }),
  ),
});

export const CreateResponse = Type.Object({
  branch: BranchObject,
  endpoints: Type.Array(EndpointObject),
  operations: OperationList,
  roles: Type.Array(RoleObject, { description: 'Empty unless its server was started.' }),
  databases: Type.Array(DatabaseObject, { description: 'Empty unless its server was started.' }),
  connection_uris: Type.Optional(
    Type.Array(
      Type.Object({
        connection_uri: Type.String(),
        connection_parameters: Type.Object({
          host: Type.String(),
          pooler_host: Type.String({ description: 'The same as "host".' }),
          database: Type.String(),
          role: Type.String(),
          password: Type.String(),
        }),
      }),
      { description: 'Absent if there is no password that the key may have.' },
    ),
  ),
  aurora: Type.Object({
    branch: ShownObject,
    access: AccessObject,
    directory: Type.String(),
    port: Type.Integer(),
    is_new: Type.Boolean(),
    notice: Lines,
    warnings: Lines,
  }),
});

export const UpdateRequest = Closed({
  branch: Closed({
    name: Type.Optional(Text),
    protected: Type.Optional(Type.Boolean()),
    expires_at: Type.Optional(Type.Unsafe<string | null>({ type: ['string', 'null'], format: 'date-time' })),
  }),
  aurora: Type.Optional(Closed({ allowed_destinations: Destinations })),
});

export const RestoreRequest = Closed({
  source_branch_id: Text,
  source_lsn: Type.Optional(Lsn),
  source_timestamp: Type.Optional(Time),
  preserve_under_name: Type.Optional(Text),
  aurora: Type.Optional(Closed({ init_sql: InitSql, timeout_ms: TimeoutMs })),
});

export const ChangeResponse = Type.Object({
  branch: BranchObject,
  operations: OperationList,
  aurora: Type.Object({
    branch: ShownObject,
    kept_as: Type.Optional(Type.String({ description: 'After a restore: the name of the previous state.' })),
    notice: Lines,
  }),
});

export const ListResponse = Type.Object({
  branches: Type.Array(BranchObject),
  annotations: Type.Object({}),
  pagination: Type.Object({ next: Type.Optional(Type.String()) }),
});

export const UriResponse = Type.Object({ uri: Type.String(), aurora: AccessObject });

export const DiffResponse = Type.Object({
  diff: Type.String({ description: 'A unified diff; empty if the schemas are the same.' }),
  aurora: Type.Object({
    databases: Type.Array(AsInJson<DiffedDatabase>('As in "aurora branch schema-diff --json".')),
    warnings: Lines,
  }),
});

export type ProjectObject = Static<typeof ProjectObject>;
export type BranchObject = Static<typeof BranchObject>;
export type EndpointObject = Static<typeof EndpointObject>;
export type OperationObject = Static<typeof OperationObject>;
export type RoleObject = Static<typeof RoleObject>;
export type DatabaseObject = Static<typeof DatabaseObject>;
export type CreateRequest = Static<typeof CreateRequest>;
export type CreateResponse = Static<typeof CreateResponse>;
export type UpdateRequest = Static<typeof UpdateRequest>;
export type RestoreRequest = Static<typeof RestoreRequest>;
export type ChangeResponse = Static<typeof ChangeResponse>;
export type ListResponse = Static<typeof ListResponse>;
export type UriResponse = Static<typeof UriResponse>;
export type DiffResponse = Static<typeof DiffResponse>;
