/** The state of a cluster as `aurora status` knows it, as far as it is shown here. */
export interface ClusterState {
  directory: string;
  volume: {
    id: string;
    copies: number;
    writeQuorum: number;
    readQuorum: number;
    epoch: number | null;
    commitLsn: string | null;
    appliedLsn: string | null;
  };
  /** Only in a spread cluster. */
  placement?: {
    copies: number;
    groups: number;
    groupsMoving: number;
    problem: string | null;
    hint: string | null;
  };
  storage: {
    id: string;
    member?: string;
    host: string;
    port: number;
    state: string;
    voter: boolean | null;
    scl: string | null;
    applied: string | null;
    problem: string | null;
  }[];
  computes: {
    name: string;
    role: string;
    state: string;
    host: string;
    port: number;
    commitLsn: string | null;
    problem: string | null;
  }[];
}
