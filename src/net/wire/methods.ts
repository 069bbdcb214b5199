/**
 * The table of all RPC methods. Each `method(…)` call defines one row. The client, the server, the decoder and the
 * metrics all use these rows.
 *
 * Methods are grouped into numbered services, and a comment such as "2: the broker" begins each service. A method's id
 * is `service << 8 | number`, where `number` identifies the method within its service. Ids are never reused.
 * Retired: 0x0449.
 */

import { taskd } from './generated/messages.js';
import type { Reader, Writer } from './protobuf.js';

/** Encodes and decodes one message type. The generated classes are codecs. `In` is the type that `encode` accepts. */
export interface Codec<T, In = T> {
  encode(message: In, writer?: Writer): Writer;
  decode(reader: Reader | Uint8Array, length?: number): T;
}

/** Selects a method's maximum frame size. `control`: 1 MiB, for little or no payload. `data`: 16 MiB. */
export type SizeClass = 'control' | 'data';

/**
 * `call`: one request, one answer. `stream`: one request, then any number of messages from the server (*pushes*).
 * `oneway`: a request without an answer.
 */
export type MethodShape = 'call' | 'stream' | 'oneway';

/**
 * The permission needed to call a method on a server that checks tokens. `member` is the permission for a client to
 * register its own service instances. `net/rpc/access.ts` lists the rights that grant each permission.
 */
export type AuthRole =
  'none' | 'observer' | 'submitter' | 'producer' | 'consumer' | 'worker' | 'member' | 'node' | 'admin';

export interface Method<Q = unknown, A = unknown, QIn = Q, AIn = A> {
  readonly id: number;
  readonly name: string;
  readonly shape: MethodShape;
  readonly request: Codec<Q, QIn>;
  /** The codec of the answer, or of each push of a stream. */
  readonly answer: Codec<A, AIn>;
  readonly idempotent: boolean;
  readonly size: SizeClass;
  readonly role: AuthRole;
  /** The default deadline of a call; 0 for streams and oneways. */
  readonly deadlineMs: number;
}

interface MessageClass {
  new (): unknown;
  // biome-ignore lint/suspicious/noExplicitAny: the generated classes differ in what they encode
  encode(message: any, writer?: Writer): Writer;
  decode(reader: Reader | Uint8Array, length?: number): unknown;
}
type Encodable<C> = C extends { encode(message: infer I, writer?: Writer): Writer } ? I : never;
/** The type of a method whose request has the generated class `Q`, and whose answer has the generated class `A`. */
export type MethodOf<Q extends MessageClass, A extends MessageClass> = Method<
  InstanceType<Q>,
  InstanceType<A>,
  Encodable<Q>,
  Encodable<A>
>;

interface Traits {
  readonly shape?: MethodShape;
  readonly idempotent?: boolean;
  readonly size?: SizeClass;
  readonly role: AuthRole;
  readonly deadlineMs?: number;
}

const rows: Method[] = [];

/** Defines an RPC method, and adds it to `rows`. */
function method<Q extends MessageClass, A extends MessageClass>(
  id: number,
  name: string,
  request: Q,
  answer: A,
  traits: Traits,
): MethodOf<Q, A> {
  const shape = traits.shape ?? 'call';
  const row = {
    id,
    name,
    shape,
    request,
    answer,
    idempotent: traits.idempotent ?? false,
    size: traits.size ?? 'control',
    role: traits.role,
    deadlineMs: traits.deadlineMs ?? (shape === 'call' ? 10_000 : 0),
  };
  rows.push(row as Method);
  return row as MethodOf<Q, A>;
}

// 0: the connection itself
export const hello: MethodOf<typeof taskd.Hello, typeof taskd.HelloOk> = method(
  0x0001,
  'connection.hello',
  taskd.Hello,
  taskd.HelloOk,
  { role: 'none', idempotent: true, deadlineMs: 5_000 },
);
export const listConnections: MethodOf<typeof taskd.ListConnectionsRequest, typeof taskd.ListConnectionsResponse> =
  method(0x0003, 'connection.list', taskd.ListConnectionsRequest, taskd.ListConnectionsResponse, {
    role: 'observer',
    idempotent: true,
    size: 'data',
  });
export const serverHealth: MethodOf<typeof taskd.ServerHealthRequest, typeof taskd.ServerHealthResponse> = method(
  0x0004,
  'connection.health',
  taskd.ServerHealthRequest,
  taskd.ServerHealthResponse,
  { role: 'observer', idempotent: true },
);

// 1: the name server
export const register: MethodOf<typeof taskd.RegisterRequest, typeof taskd.RegisterResponse> = method(
  0x0101,
  'registry.register',
  taskd.RegisterRequest,
  taskd.RegisterResponse,
  { role: 'member', idempotent: true },
);
export const deregister: MethodOf<typeof taskd.DeregisterRequest, typeof taskd.DeregisterResponse> = method(
  0x0102,
  'registry.deregister',
  taskd.DeregisterRequest,
  taskd.DeregisterResponse,
  { role: 'member', idempotent: true },
);
export const listInstances: MethodOf<typeof taskd.ListInstancesRequest, typeof taskd.ListInstancesResponse> = method(
  0x0103,
  'registry.list',
  taskd.ListInstancesRequest,
  taskd.ListInstancesResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const watchInstances: MethodOf<typeof taskd.WatchRequest, typeof taskd.WatchEvent> = method(
  0x0104,
  'registry.watch',
  taskd.WatchRequest,
  taskd.WatchEvent,
  { role: 'observer', shape: 'stream', size: 'data' },
);
export const beat: MethodOf<typeof taskd.BeatRequest, typeof taskd.BeatResponse> = method(
  0x0105,
  'registry.beat',
  taskd.BeatRequest,
  taskd.BeatResponse,
  { role: 'observer', idempotent: true },
);
export const listNodes: MethodOf<typeof taskd.NodesRequest, typeof taskd.NodesResponse> = method(
  0x0106,
  'registry.nodes',
  taskd.NodesRequest,
  taskd.NodesResponse,
  { role: 'observer', idempotent: true },
);
export const listServices: MethodOf<typeof taskd.ListServicesRequest, typeof taskd.ListServicesResponse> = method(
  0x0107,
  'registry.services',
  taskd.ListServicesRequest,
  taskd.ListServicesResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const setOverride: MethodOf<typeof taskd.SetOverrideRequest, typeof taskd.SetOverrideResponse> = method(
  0x0108,
  'registry.override',
  taskd.SetOverrideRequest,
  taskd.SetOverrideResponse,
  { role: 'admin', idempotent: true },
);
export const listOverrides: MethodOf<typeof taskd.ListOverridesRequest, typeof taskd.ListOverridesResponse> = method(
  0x0109,
  'registry.overrides',
  taskd.ListOverridesRequest,
  taskd.ListOverridesResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);

/** Sent between name servers. The method is one-way, so its response type is unused. */
export const registryPeer: MethodOf<typeof taskd.PeerFrame, typeof taskd.Empty> = method(
  0x0110,
  'registry.peer',
  taskd.PeerFrame,
  taskd.Empty,
  { role: 'node', shape: 'oneway', size: 'data' },
);

// 2: the broker
export const createTopic: MethodOf<typeof taskd.CreateTopicRequest, typeof taskd.CreateTopicResponse> = method(
  0x0201,
  'broker.createTopic',
  taskd.CreateTopicRequest,
  taskd.CreateTopicResponse,
  // Only the role `observer` is required here, so that consumers can create their groups' retry topics. For any other
  // topic, the broker's handler requires `admin`.
  { role: 'observer' },
);
export const describeTopics: MethodOf<typeof taskd.DescribeTopicsRequest, typeof taskd.DescribeTopicsResponse> = method(
  0x0202,
  'broker.describeTopics',
  taskd.DescribeTopicsRequest,
  taskd.DescribeTopicsResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const initProducer: MethodOf<typeof taskd.InitProducerRequest, typeof taskd.InitProducerResponse> = method(
  0x0203,
  'broker.initProducer',
  taskd.InitProducerRequest,
  taskd.InitProducerResponse,
  { role: 'observer', idempotent: true },
);
export const produce: MethodOf<typeof taskd.ProduceRequest, typeof taskd.ProduceResponse> = method(
  0x0204,
  'broker.produce',
  taskd.ProduceRequest,
  taskd.ProduceResponse,
  { role: 'producer', idempotent: true, size: 'data', deadlineMs: 30_000 },
);
export const fetch: MethodOf<typeof taskd.FetchRequest, typeof taskd.FetchResponse> = method(
  0x0205,
  'broker.fetch',
  taskd.FetchRequest,
  taskd.FetchResponse,
  { role: 'consumer', idempotent: true, size: 'data', deadlineMs: 60_000 },
);
export const listOffsets: MethodOf<typeof taskd.ListOffsetsRequest, typeof taskd.ListOffsetsResponse> = method(
  0x0206,
  'broker.listOffsets',
  taskd.ListOffsetsRequest,
  taskd.ListOffsetsResponse,
  { role: 'consumer', idempotent: true },
);
export const alterTopic: MethodOf<typeof taskd.AlterTopicRequest, typeof taskd.AlterTopicResponse> = method(
  0x0207,
  'broker.alterTopic',
  taskd.AlterTopicRequest,
  taskd.AlterTopicResponse,
  { role: 'admin' },
);
export const deleteTopic: MethodOf<typeof taskd.DeleteTopicRequest, typeof taskd.DeleteTopicResponse> = method(
  0x0208,
  'broker.deleteTopic',
  taskd.DeleteTopicRequest,
  taskd.DeleteTopicResponse,
  { role: 'admin' },
);
export const cancelDelayed: MethodOf<typeof taskd.CancelDelayedRequest, typeof taskd.CancelDelayedResponse> = method(
  0x0209,
  'broker.cancelDelayed',
  taskd.CancelDelayedRequest,
  taskd.CancelDelayedResponse,
  { role: 'producer', idempotent: true },
);
export const openDelayLevel: MethodOf<typeof taskd.OpenDelayLevelRequest, typeof taskd.OpenDelayLevelResponse> = method(
  0x020a,
  'broker.openDelayLevel',
  taskd.OpenDelayLevelRequest,
  taskd.OpenDelayLevelResponse,
  { role: 'producer', idempotent: true },
);
export const checkMarks: MethodOf<typeof taskd.CheckMarksRequest, typeof taskd.CheckMarksResponse> = method(
  0x020b,
  'broker.checkMarks',
  taskd.CheckMarksRequest,
  taskd.CheckMarksResponse,
  { role: 'consumer', idempotent: true },
);
export const trimLog: MethodOf<typeof taskd.TrimLogRequest, typeof taskd.TrimLogResponse> = method(
  0x020c,
  'broker.trimLog',
  taskd.TrimLogRequest,
  taskd.TrimLogResponse,
  { role: 'node', idempotent: true },
);
export const sendBackup: MethodOf<typeof taskd.BackupRequest, typeof taskd.BackupPart> = method(
  0x020d,
  'broker.backup',
  taskd.BackupRequest,
  taskd.BackupPart,
  { role: 'admin', shape: 'stream', size: 'data' },
);
export const raiseRules: MethodOf<typeof taskd.RaiseRulesRequest, typeof taskd.Empty> = method(
  0x020e,
  'broker.raiseRules',
  taskd.RaiseRulesRequest,
  taskd.Empty,
  { role: 'node', idempotent: true },
);
export const peekLatest: MethodOf<typeof taskd.PeekLatestRequest, typeof taskd.PeekResponse> = method(
  0x020f,
  'broker.peekLatest',
  taskd.PeekLatestRequest,
  taskd.PeekResponse,
  { role: 'observer', idempotent: true },
);
export const peekDelayed: MethodOf<typeof taskd.PeekDelayedRequest, typeof taskd.PeekResponse> = method(
  0x0210,
  'broker.peekDelayed',
  taskd.PeekDelayedRequest,
  taskd.PeekResponse,
  { role: 'observer', idempotent: true },
);

// 3: consumer groups
export const joinGroup: MethodOf<typeof taskd.JoinGroupRequest, typeof taskd.GroupPush> = method(
  0x0301,
  'groups.join',
  taskd.JoinGroupRequest,
  taskd.GroupPush,
  { role: 'consumer', shape: 'stream' },
);
export const groupBeat: MethodOf<typeof taskd.GroupBeat, typeof taskd.Empty> = method(
  0x0302,
  'groups.beat',
  taskd.GroupBeat,
  taskd.Empty,
  { role: 'consumer', shape: 'oneway' },
);
export const leaveGroup: MethodOf<typeof taskd.LeaveGroupRequest, typeof taskd.LeaveGroupResponse> = method(
  0x0303,
  'groups.leave',
  taskd.LeaveGroupRequest,
  taskd.LeaveGroupResponse,
  { role: 'consumer', idempotent: true },
);
export const commitOffsets: MethodOf<typeof taskd.CommitOffsetsRequest, typeof taskd.CommitOffsetsResponse> = method(
  0x0304,
  'groups.commit',
  taskd.CommitOffsetsRequest,
  taskd.CommitOffsetsResponse,
  { role: 'consumer', idempotent: true },
);
export const fetchOffsets: MethodOf<typeof taskd.FetchOffsetsRequest, typeof taskd.FetchOffsetsResponse> = method(
  0x0305,
  'groups.offsets',
  taskd.FetchOffsetsRequest,
  taskd.FetchOffsetsResponse,
  { role: 'consumer', idempotent: true, size: 'data' },
);
export const listGroups: MethodOf<typeof taskd.ListGroupsRequest, typeof taskd.ListGroupsResponse> = method(
  0x0306,
  'groups.list',
  taskd.ListGroupsRequest,
  taskd.ListGroupsResponse,
  { role: 'observer', idempotent: true },
);
export const groupProblems: MethodOf<typeof taskd.GroupProblemsRequest, typeof taskd.GroupProblemsResponse> = method(
  0x030b,
  'groups.problems',
  taskd.GroupProblemsRequest,
  taskd.GroupProblemsResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const groupAudit: MethodOf<typeof taskd.GroupAuditRequest, typeof taskd.GroupAuditResponse> = method(
  0x030c,
  'groups.audit',
  taskd.GroupAuditRequest,
  taskd.GroupAuditResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const describeGroup: MethodOf<typeof taskd.DescribeGroupRequest, typeof taskd.DescribeGroupResponse> = method(
  0x0307,
  'groups.describe',
  taskd.DescribeGroupRequest,
  taskd.DescribeGroupResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const resetOffsets: MethodOf<typeof taskd.ResetOffsetsRequest, typeof taskd.ResetOffsetsResponse> = method(
  0x0308,
  'groups.reset',
  taskd.ResetOffsetsRequest,
  taskd.ResetOffsetsResponse,
  { role: 'admin', idempotent: true },
);
export const removeGroup: MethodOf<typeof taskd.RemoveGroupRequest, typeof taskd.RemoveGroupResponse> = method(
  0x0309,
  'groups.remove',
  taskd.RemoveGroupRequest,
  taskd.RemoveGroupResponse,
  { role: 'admin', idempotent: true },
);
export const movePartition: MethodOf<typeof taskd.MovePartitionRequest, typeof taskd.MovePartitionResponse> = method(
  0x030a,
  'groups.move',
  taskd.MovePartitionRequest,
  taskd.MovePartitionResponse,
  { role: 'admin', idempotent: true },
);

// 4: the scheduler, for clients
export const resolveApp: MethodOf<typeof taskd.ResolveAppRequest, typeof taskd.ResolveAppResponse> = method(
  0x0401,
  'scheduler.resolveApp',
  taskd.ResolveAppRequest,
  taskd.ResolveAppResponse,
  { role: 'observer', idempotent: true },
);
export const listApps: MethodOf<typeof taskd.ListAppsRequest, typeof taskd.ListAppsResponse> = method(
  0x0402,
  'scheduler.listApps',
  taskd.ListAppsRequest,
  taskd.ListAppsResponse,
  { role: 'observer', idempotent: true },
);
export const getJob: MethodOf<typeof taskd.GetJobRequest, typeof taskd.GetJobResponse> = method(
  0x0403,
  'scheduler.getJob',
  taskd.GetJobRequest,
  taskd.GetJobResponse,
  { role: 'observer', idempotent: true },
);
export const listJobs: MethodOf<typeof taskd.ListJobsRequest, typeof taskd.ListJobsResponse> = method(
  0x0404,
  'scheduler.listJobs',
  taskd.ListJobsRequest,
  taskd.ListJobsResponse,
  { role: 'observer', idempotent: true },
);
export const searchJobs: MethodOf<typeof taskd.SearchJobsRequest, typeof taskd.ListJobsResponse> = method(
  0x0448,
  'scheduler.searchJobs',
  taskd.SearchJobsRequest,
  taskd.ListJobsResponse,
  { role: 'observer', idempotent: true },
);
export const getRun: MethodOf<typeof taskd.GetRunRequest, typeof taskd.GetRunResponse> = method(
  0x0405,
  'scheduler.getRun',
  taskd.GetRunRequest,
  taskd.GetRunResponse,
  { role: 'observer', idempotent: true, deadlineMs: 60_000 },
);
export const pollWaits: MethodOf<typeof taskd.PollWaitsRequest, typeof taskd.PollWaitsResponse> = method(
  0x044a,
  'scheduler.pollWaits',
  taskd.PollWaitsRequest,
  taskd.PollWaitsResponse,
  { role: 'observer', idempotent: true, deadlineMs: 60_000 },
);
export const listRuns: MethodOf<typeof taskd.ListRunsRequest, typeof taskd.ListRunsResponse> = method(
  0x0406,
  'scheduler.listRuns',
  taskd.ListRunsRequest,
  taskd.ListRunsResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const listFailures: MethodOf<typeof taskd.ListFailuresRequest, typeof taskd.ListFailuresResponse> = method(
  0x0450,
  'scheduler.listFailures',
  taskd.ListFailuresRequest,
  taskd.ListFailuresResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const failedRuns: MethodOf<typeof taskd.ListRunsRequest, typeof taskd.ListRunsResponse> = method(
  0x0451,
  'scheduler.failedRuns',
  taskd.ListRunsRequest,
  taskd.ListRunsResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const listProcessors: MethodOf<typeof taskd.ListProcessorsRequest, typeof taskd.ListProcessorsResponse> = method(
  0x0452,
  'scheduler.listProcessors',
  taskd.ListProcessorsRequest,
  taskd.ListProcessorsResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const shardProblems: MethodOf<typeof taskd.ShardProblemsRequest, typeof taskd.ShardProblemsResponse> = method(
  0x0454,
  'scheduler.shardProblems',
  taskd.ShardProblemsRequest,
  taskd.ShardProblemsResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const listTasks: MethodOf<typeof taskd.ListTasksRequest, typeof taskd.ListTasksResponse> = method(
  0x0453,
  'scheduler.listTasks',
  taskd.ListTasksRequest,
  taskd.ListTasksResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const appStats: MethodOf<typeof taskd.AppStatsRequest, typeof taskd.AppStatsResponse> = method(
  0x0407,
  'scheduler.appStats',
  taskd.AppStatsRequest,
  taskd.AppStatsResponse,
  { role: 'observer', idempotent: true },
);
export const appendRecords: MethodOf<typeof taskd.AppendRequest, typeof taskd.ProduceResponse> = method(
  0x0408,
  'scheduler.append',
  taskd.AppendRequest,
  taskd.ProduceResponse,
  // The right depends on the records, so the handler checks it, and can name the missing one.
  { role: 'observer', idempotent: true, size: 'data', deadlineMs: 30_000 },
);
export const command: MethodOf<typeof taskd.CommandRequest, typeof taskd.CommandResponse> = method(
  0x0409,
  'scheduler.command',
  taskd.CommandRequest,
  taskd.CommandResponse,
  // The handler checks the right, as for `scheduler.append`.
  { role: 'observer' },
);
export const readRunLogs: MethodOf<typeof taskd.ReadRunLogsRequest, typeof taskd.ReadRunLogsResponse> = method(
  0x040a,
  'scheduler.readRunLogs',
  taskd.ReadRunLogsRequest,
  taskd.ReadRunLogsResponse,
  { role: 'observer', idempotent: true, size: 'data', deadlineMs: 60_000 },
);
export const readOutput: MethodOf<typeof taskd.ReadOutputRequest, typeof taskd.ReadOutputResponse> = method(
  0x04a0,
  'scheduler.readOutput',
  taskd.ReadOutputRequest,
  taskd.ReadOutputResponse,
  { role: 'observer', idempotent: true, size: 'data', deadlineMs: 60_000 },
);
export const checkShardMarks: MethodOf<typeof taskd.CheckMarksRequest, typeof taskd.CheckMarksResponse> = method(
  0x040b,
  'scheduler.checkMarks',
  taskd.CheckMarksRequest,
  taskd.CheckMarksResponse,
  { role: 'observer', idempotent: true },
);
export const checkRoom: MethodOf<typeof taskd.CheckRoomRequest, typeof taskd.Empty> = method(
  0x0484,
  'scheduler.checkRoom',
  taskd.CheckRoomRequest,
  taskd.Empty,
  { role: 'node', idempotent: true, size: 'data' },
);
export const findRun: MethodOf<typeof taskd.FindRunRequest, typeof taskd.FindRunResponse> = method(
  0x040c,
  'scheduler.findRun',
  taskd.FindRunRequest,
  taskd.FindRunResponse,
  { role: 'observer', idempotent: true },
);
export const findRequest: MethodOf<typeof taskd.FindRequestRequest, typeof taskd.FindRequestResponse> = method(
  0x0413,
  'scheduler.findRequest',
  taskd.FindRequestRequest,
  taskd.FindRequestResponse,
  { role: 'observer', idempotent: true },
);
export const listParts: MethodOf<typeof taskd.ListPartsRequest, typeof taskd.ListPartsResponse> = method(
  0x040d,
  'scheduler.listParts',
  taskd.ListPartsRequest,
  taskd.ListPartsResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const jobFires: MethodOf<typeof taskd.JobFiresRequest, typeof taskd.JobFiresResponse> = method(
  0x040e,
  'scheduler.jobFires',
  taskd.JobFiresRequest,
  taskd.JobFiresResponse,
  { role: 'observer', idempotent: true },
);
export const appSettings: MethodOf<typeof taskd.AppSettingsRequest, typeof taskd.AppSettingsResponse> = method(
  0x040f,
  'scheduler.appSettings',
  taskd.AppSettingsRequest,
  taskd.AppSettingsResponse,
  { role: 'observer', idempotent: true },
);
export const splitApp: MethodOf<typeof taskd.SplitAppRequest, typeof taskd.SplitAppResponse> = method(
  0x0410,
  'scheduler.splitApp',
  taskd.SplitAppRequest,
  taskd.SplitAppResponse,
  // The handler requires `manage`.
  { role: 'observer', idempotent: true },
);
export const submitTargets: MethodOf<typeof taskd.SubmitTargetsRequest, typeof taskd.SubmitTargetsResponse> = method(
  0x0411,
  'scheduler.submitTargets',
  taskd.SubmitTargetsRequest,
  taskd.SubmitTargetsResponse,
  { role: 'observer', idempotent: true },
);
export const readSteps: MethodOf<typeof taskd.ReadStepsRequest, typeof taskd.ReadStepsResponse> = method(
  0x0412,
  'scheduler.readSteps',
  taskd.ReadStepsRequest,
  taskd.ReadStepsResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const outboxRows: MethodOf<typeof taskd.OutboxRowsRequest, typeof taskd.OutboxRowsResponse> = method(
  0x0418,
  'scheduler.outboxRows',
  taskd.OutboxRowsRequest,
  taskd.OutboxRowsResponse,
  { role: 'observer', idempotent: true },
);
export const readEvents: MethodOf<typeof taskd.ReadEventsRequest, typeof taskd.ReadEventsResponse> = method(
  0x0419,
  'scheduler.readEvents',
  taskd.ReadEventsRequest,
  taskd.ReadEventsResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const readAudit: MethodOf<typeof taskd.ReadAuditRequest, typeof taskd.ReadAuditResponse> = method(
  0x0428,
  'scheduler.readAudit',
  taskd.ReadAuditRequest,
  taskd.ReadAuditResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const checkPause: MethodOf<typeof taskd.CheckPauseRequest, typeof taskd.CheckPauseResponse> = method(
  0x0420,
  'scheduler.checkPause',
  taskd.CheckPauseRequest,
  taskd.CheckPauseResponse,
  { role: 'observer', idempotent: true },
);
export const shardBacklog: MethodOf<typeof taskd.ShardBacklogRequest, typeof taskd.ShardBacklogResponse> = method(
  0x0470,
  'scheduler.backlog',
  taskd.ShardBacklogRequest,
  taskd.ShardBacklogResponse,
  { role: 'observer', idempotent: true },
);
export const countRuns: MethodOf<typeof taskd.CountRunsRequest, typeof taskd.CountRunsResponse> = method(
  0x0488,
  'scheduler.countRuns',
  taskd.CountRunsRequest,
  taskd.CountRunsResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const searchRuns: MethodOf<typeof taskd.SearchRunsRequest, typeof taskd.SearchRunsResponse> = method(
  0x0480,
  'scheduler.searchRuns',
  taskd.SearchRunsRequest,
  taskd.SearchRunsResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const awaitErasure: MethodOf<typeof taskd.AwaitErasureRequest, typeof taskd.Empty> = method(
  0x0481,
  'scheduler.awaitErasure',
  taskd.AwaitErasureRequest,
  taskd.Empty,
  { role: 'observer', idempotent: true, deadlineMs: 60_000 },
);
export const awaitSignal: MethodOf<typeof taskd.AwaitSignalRequest, typeof taskd.AwaitSignalResponse> = method(
  0x0485,
  'scheduler.awaitSignal',
  taskd.AwaitSignalRequest,
  taskd.AwaitSignalResponse,
  { role: 'observer', idempotent: true },
);
export const wipeShard: MethodOf<typeof taskd.WipeShardRequest, typeof taskd.WipeResponse> = method(
  0x0482,
  'scheduler.wipeShard',
  taskd.WipeShardRequest,
  taskd.WipeResponse,
  { role: 'observer', idempotent: true, deadlineMs: 600_000 },
);
export const keptRuns: MethodOf<typeof taskd.KeptRunsRequest, typeof taskd.KeptRunsResponse> = method(
  0x0483,
  'scheduler.keptRuns',
  taskd.KeptRunsRequest,
  taskd.KeptRunsResponse,
  { role: 'node', idempotent: true },
);

// 5: the scheduler, for workers
export const attach: MethodOf<typeof taskd.AttachRequest, typeof taskd.SessionPush> = method(
  0x0501,
  'worker.attach',
  taskd.AttachRequest,
  taskd.SessionPush,
  { role: 'worker', shape: 'stream', size: 'data' },
);
export const sessionPing: MethodOf<typeof taskd.SessionPingRequest, typeof taskd.SessionPingResponse> = method(
  0x0502,
  'worker.sessionPing',
  taskd.SessionPingRequest,
  taskd.SessionPingResponse,
  { role: 'worker', idempotent: true, deadlineMs: 6_000 },
);
export const claim: MethodOf<typeof taskd.ClaimRequest, typeof taskd.ClaimResponse> = method(
  0x0503,
  'worker.claim',
  taskd.ClaimRequest,
  taskd.ClaimResponse,
  { role: 'worker', idempotent: true },
);
export const reports: MethodOf<typeof taskd.Reports, typeof taskd.Empty> = method(
  0x0504,
  'worker.reports',
  taskd.Reports,
  taskd.Empty,
  { role: 'worker', shape: 'oneway', size: 'data' },
);
export const returnLeases: MethodOf<typeof taskd.ReturnedLeases, typeof taskd.Empty> = method(
  0x0505,
  'worker.returnLeases',
  taskd.ReturnedLeases,
  taskd.Empty,
  { role: 'worker', shape: 'oneway' },
);
export const answerPreparations: MethodOf<typeof taskd.PreparationAnswers, typeof taskd.Empty> = method(
  0x0520,
  'worker.answerPreparations',
  taskd.PreparationAnswers,
  taskd.Empty,
  { role: 'worker', shape: 'oneway', size: 'data' },
);
export const draining: MethodOf<typeof taskd.Draining, typeof taskd.Empty> = method(
  0x0506,
  'worker.draining',
  taskd.Draining,
  taskd.Empty,
  { role: 'worker', shape: 'oneway' },
);
export const startedLeases: MethodOf<typeof taskd.StartedLeases, typeof taskd.Empty> = method(
  0x0507,
  'worker.startedLeases',
  taskd.StartedLeases,
  taskd.Empty,
  { role: 'worker', shape: 'oneway' },
);
export const beginLeases: MethodOf<typeof taskd.BeginLeases, typeof taskd.Empty> = method(
  0x0508,
  'worker.beginLeases',
  taskd.BeginLeases,
  taskd.Empty,
  { role: 'worker', shape: 'oneway' },
);
export const stalledWorker: MethodOf<typeof taskd.StalledWorker, typeof taskd.Empty> = method(
  0x0509,
  'worker.stalledWorker',
  taskd.StalledWorker,
  taskd.Empty,
  { role: 'worker', shape: 'oneway' },
);
export const storeRunLogs: MethodOf<typeof taskd.StoreRunLogsRequest, typeof taskd.StoreRunLogsResponse> = method(
  0x050a,
  'worker.storeRunLogs',
  taskd.StoreRunLogsRequest,
  taskd.StoreRunLogsResponse,
  { role: 'worker' },
);
export const storeOutput: MethodOf<typeof taskd.StoreOutputRequest, typeof taskd.StoreOutputResponse> = method(
  0x05a0,
  'worker.storeOutput',
  taskd.StoreOutputRequest,
  taskd.StoreOutputResponse,
  { role: 'worker', idempotent: true, size: 'data' },
);
export const storeSteps: MethodOf<typeof taskd.StoreStepsRequest, typeof taskd.StoreStepsResponse> = method(
  0x050b,
  'worker.storeSteps',
  taskd.StoreStepsRequest,
  taskd.StoreStepsResponse,
  { role: 'worker', idempotent: true, size: 'data' },
);
export const findDeadlock: MethodOf<typeof taskd.FindDeadlockRequest, typeof taskd.FindDeadlockResponse> = method(
  0x050f,
  'worker.findDeadlock',
  taskd.FindDeadlockRequest,
  taskd.FindDeadlockResponse,
  { role: 'worker', idempotent: true },
);
export const findLease: MethodOf<typeof taskd.FindLeaseRequest, typeof taskd.FindLeaseResponse> = method(
  0x0510,
  'worker.findLease',
  taskd.FindLeaseRequest,
  taskd.FindLeaseResponse,
  { role: 'worker', idempotent: true },
);
export const payments: MethodOf<typeof taskd.PaymentRequests, typeof taskd.Empty> = method(
  0x0511,
  'worker.payments',
  taskd.PaymentRequests,
  taskd.Empty,
  { role: 'worker', shape: 'oneway', size: 'data' },
);
export const reportWaits: MethodOf<typeof taskd.ReportWaitsRequest, typeof taskd.Empty> = method(
  0x0512,
  'worker.reportWaits',
  taskd.ReportWaitsRequest,
  taskd.Empty,
  { role: 'worker', idempotent: true, size: 'data' },
);

// 6: security, served by the servers that hold the cluster's keys
export const joinCluster: MethodOf<typeof taskd.JoinRequest, typeof taskd.JoinResponse> = method(
  0x0601,
  'security.join',
  taskd.JoinRequest,
  taskd.JoinResponse,
  { role: 'node', idempotent: true },
);
export const issueToken: MethodOf<typeof taskd.IssueTokenRequest, typeof taskd.IssueTokenResponse> = method(
  0x0602,
  'security.issueToken',
  taskd.IssueTokenRequest,
  taskd.IssueTokenResponse,
  { role: 'admin' },
);
export const listTokens: MethodOf<typeof taskd.ListTokensRequest, typeof taskd.ListTokensResponse> = method(
  0x0603,
  'security.listTokens',
  taskd.ListTokensRequest,
  taskd.ListTokensResponse,
  { role: 'admin', idempotent: true, size: 'data' },
);
export const revokeToken: MethodOf<typeof taskd.RevokeTokenRequest, typeof taskd.RevokeTokenResponse> = method(
  0x0604,
  'security.revokeToken',
  taskd.RevokeTokenRequest,
  taskd.RevokeTokenResponse,
  { role: 'admin', idempotent: true },
);
export const listRevocations: MethodOf<typeof taskd.RevocationsRequest, typeof taskd.RevocationsResponse> = method(
  0x0605,
  'security.revocations',
  taskd.RevocationsRequest,
  taskd.RevocationsResponse,
  { role: 'node', idempotent: true, size: 'data' },
);
export const beginSession: MethodOf<typeof taskd.BeginSessionRequest, typeof taskd.IssueTokenResponse> = method(
  0x0609,
  'security.beginSession',
  taskd.BeginSessionRequest,
  taskd.IssueTokenResponse,
  { role: 'admin' },
);
export const issueLink: MethodOf<typeof taskd.IssueLinkRequest, typeof taskd.IssueLinkResponse> = method(
  0x060a,
  'security.issueLink',
  taskd.IssueLinkRequest,
  taskd.IssueLinkResponse,
  { role: 'admin' },
);
export const listSessions: MethodOf<typeof taskd.ListTokensRequest, typeof taskd.ListTokensResponse> = method(
  0x060b,
  'security.listSessions',
  taskd.ListTokensRequest,
  taskd.ListTokensResponse,
  { role: 'admin', idempotent: true, size: 'data' },
);
export const endSessions: MethodOf<typeof taskd.EndSessionsRequest, typeof taskd.ListTokensResponse> = method(
  0x060c,
  'security.endSessions',
  taskd.EndSessionsRequest,
  taskd.ListTokensResponse,
  { role: 'admin', idempotent: true, size: 'data' },
);

// The next two methods are called between replicated brokers.
export const compareTokens: MethodOf<typeof taskd.CompareTokensRequest, typeof taskd.CompareTokensResponse> = method(
  0x0606,
  'security.compareTokens',
  taskd.CompareTokensRequest,
  taskd.CompareTokensResponse,
  { role: 'node', idempotent: true, size: 'data', deadlineMs: 2_000 },
);
export const storeTokens: MethodOf<typeof taskd.StoreTokensRequest, typeof taskd.Empty> = method(
  0x0607,
  'security.storeTokens',
  taskd.StoreTokensRequest,
  taskd.Empty,
  { role: 'node', idempotent: true, size: 'data', deadlineMs: 2_000 },
);

export const locateKeys: MethodOf<typeof taskd.Empty, typeof taskd.LocateKeysResponse> = method(
  0x0608,
  'security.locateKeys',
  taskd.Empty,
  taskd.LocateKeysResponse,
  { role: 'admin', idempotent: true },
);

// 7: alarms, served by any scheduler
export const listAlarms: MethodOf<typeof taskd.ListAlarmsRequest, typeof taskd.ListAlarmsResponse> = method(
  0x0701,
  'alarms.list',
  taskd.ListAlarmsRequest,
  taskd.ListAlarmsResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const testReceiver: MethodOf<typeof taskd.TestReceiverRequest, typeof taskd.TestReceiverResponse> = method(
  0x0702,
  'alarms.testReceiver',
  taskd.TestReceiverRequest,
  taskd.TestReceiverResponse,
  { role: 'admin', deadlineMs: 60_000 },
);

// 8: the history, served by the broker
export const historyEnds: MethodOf<typeof taskd.HistoryEndsRequest, typeof taskd.HistoryEndsResponse> = method(
  0x0801,
  'history.ends',
  taskd.HistoryEndsRequest,
  taskd.HistoryEndsResponse,
  { role: 'node', idempotent: true },
);
export const searchHistory: MethodOf<typeof taskd.SearchHistoryRequest, typeof taskd.SearchHistoryResponse> = method(
  0x0802,
  'history.search',
  taskd.SearchHistoryRequest,
  taskd.SearchHistoryResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const chartHistory: MethodOf<typeof taskd.ChartHistoryRequest, typeof taskd.ChartHistoryResponse> = method(
  0x0808,
  'history.chart',
  taskd.ChartHistoryRequest,
  taskd.ChartHistoryResponse,
  { role: 'observer', idempotent: true },
);
export const searchEndedRuns: MethodOf<typeof taskd.SearchRunsRequest, typeof taskd.SearchRunsResponse> = method(
  0x0810,
  'history.searchRuns',
  taskd.SearchRunsRequest,
  taskd.SearchRunsResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const countEndedRuns: MethodOf<typeof taskd.CountRunsRequest, typeof taskd.CountRunsResponse> = method(
  0x0818,
  'history.countRuns',
  taskd.CountRunsRequest,
  taskd.CountRunsResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const readRunDetail: MethodOf<typeof taskd.ReadRunDetailRequest, typeof taskd.ReadRunDetailResponse> = method(
  0x0811,
  'history.readDetail',
  taskd.ReadRunDetailRequest,
  taskd.ReadRunDetailResponse,
  { role: 'observer', idempotent: true, size: 'data' },
);
export const askIndex: MethodOf<typeof taskd.AskIndexRequest, typeof taskd.AskIndexResponse> = method(
  0x0813,
  'history.askIndex',
  taskd.AskIndexRequest,
  taskd.AskIndexResponse,
  { role: 'node', idempotent: true, size: 'data', deadlineMs: 60_000 },
);
export const copyIndex: MethodOf<typeof taskd.CopyIndexRequest, typeof taskd.CopyIndexResponse> = method(
  0x0814,
  'history.copyIndex',
  taskd.CopyIndexRequest,
  taskd.CopyIndexResponse,
  { role: 'node', idempotent: true, size: 'data' },
);
export const wipeBrokers: MethodOf<typeof taskd.WipeRequest, typeof taskd.WipeResponse> = method(
  0x0812,
  'history.wipe',
  taskd.WipeRequest,
  taskd.WipeResponse,
  { role: 'observer', idempotent: true, deadlineMs: 600_000 },
);

// 9: artifacts, served by the broker
/** Default deadline of the calls that read many files or records. */
const longMs = 600_000;
export const findMissingArtifacts: MethodOf<
  typeof taskd.FindMissingArtifactsRequest,
  typeof taskd.FindMissingArtifactsResponse
> = method(0x0901, 'artifacts.findMissing', taskd.FindMissingArtifactsRequest, taskd.FindMissingArtifactsResponse, {
  role: 'submitter',
  idempotent: true,
});
export const putArtifacts: MethodOf<typeof taskd.PutArtifactsRequest, typeof taskd.PutArtifactsResponse> = method(
  0x0902,
  'artifacts.put',
  taskd.PutArtifactsRequest,
  taskd.PutArtifactsResponse,
  { role: 'submitter', idempotent: true, size: 'data', deadlineMs: 120_000 },
);
export const getArtifacts: MethodOf<typeof taskd.GetArtifactsRequest, typeof taskd.GetArtifactsResponse> = method(
  0x0903,
  'artifacts.get',
  taskd.GetArtifactsRequest,
  taskd.GetArtifactsResponse,
  { role: 'observer', idempotent: true, size: 'data', deadlineMs: 120_000 },
);
export const addArtifactFolder: MethodOf<typeof taskd.AddArtifactFolderRequest, typeof taskd.Empty> = method(
  0x0904,
  'artifacts.addFolder',
  taskd.AddArtifactFolderRequest,
  taskd.Empty,
  { role: 'submitter', idempotent: true, deadlineMs: 60_000 },
);
export const listArtifacts: MethodOf<typeof taskd.ListArtifactsRequest, typeof taskd.ListArtifactsResponse> = method(
  0x0905,
  'artifacts.list',
  taskd.ListArtifactsRequest,
  taskd.ListArtifactsResponse,
  { role: 'observer', idempotent: true },
);
export const collectArtifacts: MethodOf<typeof taskd.CollectArtifactsRequest, typeof taskd.CollectArtifactsResponse> =
  method(0x0906, 'artifacts.collect', taskd.CollectArtifactsRequest, taskd.CollectArtifactsResponse, {
    // The handler requires `manage`.
    role: 'observer',
    idempotent: true,
    deadlineMs: longMs,
  });
export const verifyArtifacts: MethodOf<typeof taskd.VerifyArtifactsRequest, typeof taskd.VerifyArtifactsResponse> =
  method(0x0907, 'artifacts.verify', taskd.VerifyArtifactsRequest, taskd.VerifyArtifactsResponse, {
    role: 'observer',
    idempotent: true,
    deadlineMs: longMs,
  });
/** Served by the scheduler, unlike the methods above. Lists the artifacts that an app's jobs and runs refer to. */
export const namedArtifacts: MethodOf<typeof taskd.NamedArtifactsRequest, typeof taskd.NamedArtifactsResponse> = method(
  0x0908,
  'artifacts.named',
  taskd.NamedArtifactsRequest,
  taskd.NamedArtifactsResponse,
  { role: 'node', idempotent: true, size: 'data', deadlineMs: longMs },
);
export const releaseArtifacts: MethodOf<typeof taskd.ReleaseArtifactsRequest, typeof taskd.WipeResponse> = method(
  0x0909,
  'artifacts.release',
  taskd.ReleaseArtifactsRequest,
  taskd.WipeResponse,
  { role: 'node', idempotent: true, size: 'data', deadlineMs: 600_000 },
);
export const wipeArtifacts: MethodOf<typeof taskd.FinishWipeRequest, typeof taskd.WipeResponse> = method(
  0x090a,
  'artifacts.wipe',
  taskd.FinishWipeRequest,
  taskd.WipeResponse,
  { role: 'node', idempotent: true, deadlineMs: 600_000 },
);
/** Served by the scheduler. */
export const erasedArtifacts: MethodOf<typeof taskd.ErasedArtifactsRequest, typeof taskd.ErasedArtifactsResponse> =
  method(0x090b, 'artifacts.erased', taskd.ErasedArtifactsRequest, taskd.ErasedArtifactsResponse, {
    role: 'node',
    idempotent: true,
    size: 'data',
  });

// 10: replicas, served by each replicated broker. `mirror.*` copies artifacts and history blocks.
export const meetBroker: MethodOf<typeof taskd.MeetRequest, typeof taskd.MeetResponse> = method(
  0x0a01,
  'replicas.meet',
  taskd.MeetRequest,
  taskd.MeetResponse,
  { role: 'node', idempotent: true, size: 'data' },
);
export const replicaFrame: MethodOf<typeof taskd.ReplicaFrame, typeof taskd.Empty> = method(
  0x0a02,
  'replicas.frame',
  taskd.ReplicaFrame,
  taskd.Empty,
  { role: 'node', shape: 'oneway', size: 'data' },
);
export const clusterHealth: MethodOf<typeof taskd.ClusterHealthRequest, typeof taskd.ClusterHealthResponse> = method(
  0x0a03,
  'replicas.health',
  taskd.ClusterHealthRequest,
  taskd.ClusterHealthResponse,
  { role: 'observer', idempotent: true },
);
export const moveLeader: MethodOf<typeof taskd.MoveLeaderRequest, typeof taskd.MoveLeaderResponse> = method(
  0x0a04,
  'replicas.moveLeader',
  taskd.MoveLeaderRequest,
  taskd.MoveLeaderResponse,
  { role: 'admin' },
);
export const drainBroker: MethodOf<typeof taskd.DrainBrokerRequest, typeof taskd.Empty> = method(
  0x0a05,
  'replicas.drain',
  taskd.DrainBrokerRequest,
  taskd.Empty,
  { role: 'admin', idempotent: true },
);
export const strandedClients: MethodOf<typeof taskd.StrandedClientsRequest, typeof taskd.StrandedClientsResponse> =
  method(0x0a08, 'replicas.stranded', taskd.StrandedClientsRequest, taskd.StrandedClientsResponse, {
    role: 'node',
    idempotent: true,
  });
export const mirrorStatus: MethodOf<typeof taskd.MirrorStatusRequest, typeof taskd.MirrorStatusResponse> = method(
  0x0a10,
  'mirror.status',
  taskd.MirrorStatusRequest,
  taskd.MirrorStatusResponse,
  { role: 'node', idempotent: true },
);
export const readMirrorFile: MethodOf<typeof taskd.ReadMirrorFileRequest, typeof taskd.ReadMirrorFileResponse> = method(
  0x0a11,
  'mirror.read',
  taskd.ReadMirrorFileRequest,
  taskd.ReadMirrorFileResponse,
  { role: 'node', idempotent: true, size: 'data' },
);
export const copyMirrorFiles: MethodOf<typeof taskd.CopyMirrorFilesRequest, typeof taskd.CopyMirrorFilesResponse> =
  method(0x0a12, 'mirror.copy', taskd.CopyMirrorFilesRequest, taskd.CopyMirrorFilesResponse, {
    role: 'node',
    idempotent: true,
    deadlineMs: 3_600_000,
  });
export const keepMirrorArtifacts: MethodOf<
  typeof taskd.KeepMirrorArtifactsRequest,
  typeof taskd.KeepMirrorArtifactsResponse
> = method(0x0a13, 'mirror.keepArtifacts', taskd.KeepMirrorArtifactsRequest, taskd.KeepMirrorArtifactsResponse, {
  role: 'node',
  idempotent: true,
  deadlineMs: 600_000,
});
export const listMirrorBlocks: MethodOf<typeof taskd.ListMirrorBlocksRequest, typeof taskd.Empty> = method(
  0x0a14,
  'mirror.listBlocks',
  taskd.ListMirrorBlocksRequest,
  taskd.Empty,
  { role: 'node', idempotent: true, size: 'data' },
);
export const blankLog: MethodOf<typeof taskd.BlankLogRequest, typeof taskd.WipeResponse> = method(
  0x0a20,
  'replicas.blankLog',
  taskd.BlankLogRequest,
  taskd.WipeResponse,
  { role: 'node', idempotent: true, size: 'data', deadlineMs: 600_000 },
);
export const finishWipe: MethodOf<typeof taskd.FinishWipeRequest, typeof taskd.WipeResponse> = method(
  0x0a21,
  'replicas.finishWipe',
  taskd.FinishWipeRequest,
  taskd.WipeResponse,
  { role: 'node', idempotent: true, deadlineMs: 600_000 },
);

// 11: pins, which say which data folder is the cluster's. Only name servers answer `pins.adopt`.
export const exchangePins: MethodOf<typeof taskd.ExchangePinsRequest, typeof taskd.PinList> = method(
  0x0b01,
  'pins.exchange',
  taskd.ExchangePinsRequest,
  taskd.PinList,
  { role: 'node', idempotent: true },
);
export const adoptFolder: MethodOf<typeof taskd.AdoptFolderRequest, typeof taskd.Pin> = method(
  0x0b02,
  'pins.adopt',
  taskd.AdoptFolderRequest,
  taskd.Pin,
  { role: 'admin', idempotent: true, deadlineMs: 20_000 },
);

/** All methods by id. */
export const methods: ReadonlyMap<number, Method> = new Map(rows.map((row) => [row.id, row]));
