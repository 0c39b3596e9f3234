/** Creating, describing, moving and deleting consumer groups. */

import { type AdminOptions, type CallOptions, Calls } from "./calls.js";
import { InvalidRequestError } from "./errors.js";
import { checkNames, checkOptions } from "./options.js";
import { type GroupMember, MemberState } from "./proto/thalweg/v1/cursor.js";
import {
  type Group as GroupMessage,
  GroupServiceService as service,
  type GroupShard,
  GroupShardState,
  type GroupStart,
} from "./proto/thalweg/v1/groups.js";

/**
 * Where a consumer group starts to read: at the oldest record, at the records that arrive from now on, or at those that
 * arrived at or after a time.
 */
export type Start = "trim-horizon" | "latest" | Date;

/** A consumer group. */
export interface Group {
  name: string;
  stream: string;
  /** Where it started; absent for the oldest record. */
  startedAt: Date | undefined;
  created: Date;
  /** Rises when the group is moved to another position. */
  generation: number;
}

/** A worker of a consumer group. */
export interface Member {
  name: string;
  state: "working" | "disconnected" | "left" | "unknown";
  /** The shards that it reads. */
  shards: number[];
  /** The node that serves it. */
  node: string;
  /** How long its oldest unacknowledged record has been waiting. */
  oldestUnackedMs: number;
}

/** The position of a consumer group in one shard. */
export interface ShardProgress {
  shard: number;
  /** `free` means that no member reads it. A shard that `waits-for-parents` is read when their records are done. */
  state: "reading" | "free" | "waits-for-parents" | "finished" | "unknown";
  /** The member that reads it, or was the last to do so. */
  member: string;
  /** The last record up to which all are done; absent if none is. */
  position: string | undefined;
  /** Records that are not done. If `hasMoreRecords` is set, there are more than were counted. */
  recordsBehind: number;
  hasMoreRecords: boolean;
  /** The age of the oldest of them. */
  millisBehind: number;
  /** The time until it expires; absent if all records are done. */
  millisToLoss: number | undefined;
  /** The size of all records that are not done, as they are stored. An estimate if not all were counted. */
  bytesBehind: number;
}

/** A consumer group with its members and positions. */
export interface GroupDescription {
  group: Group;
  members: Member[];
  shards: ShardProgress[];
}

/** Options of `Groups.create`. */
export interface CreateGroupOptions extends CallOptions {
  /** Default: `trim-horizon`. */
  start?: Start | undefined;
}

/** The consumer groups of a cluster. */
export class Groups {
  readonly #calls: Calls;

  constructor(options: AdminOptions = {}) {
    checkOptions("new Groups", options);
    this.#calls = new Calls(options);
  }

  /** Creates a group. If it exists with the same start, nothing changes. */
  async create(stream: string, group: string, options: CreateGroupOptions = {}): Promise<Group> {
    checkNames({ stream, group });
    checkOptions("create of a group", options);
    const request = { streamName: stream, group, start: toStart(options.start ?? "trim-horizon"), filter: "" };
    return toGroup((await this.#calls.call(service.createGroup, request, options)).group!);
  }

  /** Returns the members of a group, its position in each shard, and how far it is behind. */
  async describe(stream: string, group: string, options: CallOptions = {}): Promise<GroupDescription> {
    checkNames({ stream, group });
    checkOptions("the call", options);
    const described = await this.#calls.call(
      service.describeGroup,
      { streamName: stream, group, ifMovedTo: undefined, ifShardMovedTo: undefined },
      options,
    );
    return {
      group: toGroup(described.group!),
      members: described.members.map(toMember),
      shards: described.shards.map(toProgress),
    };
  }

  /** Returns the groups of a stream, ordered by name. */
  async list(stream: string, options: CallOptions = {}): Promise<Group[]> {
    checkNames({ stream });
    checkOptions("the call", options);
    return (await this.#calls.call(service.listGroups, { streamName: stream }, options)).groups.map(toGroup);
  }

  /**
   * Moves a group to another position in all shards. Its workers go on there.
   *
   * After an error with `perhapsApplied`, look at the `generation` of the group before you call it again.
   */
  async seek(stream: string, group: string, start: Start, options: CallOptions = {}): Promise<Group> {
    checkNames({ stream, group });
    checkOptions("the call", options);
    const request = { streamName: stream, group, start: toStart(start), shardStart: undefined };
    // Each seek begins a new generation. A second one to `latest` would pass over the records since the first.
    const repetition = { isIdempotent: false };
    return toGroup((await this.#calls.call(service.seekGroup, request, options, repetition)).group!);
  }

  /** Deletes a group and its positions. Its workers end with an error. */
  async delete(stream: string, group: string, options: CallOptions = {}): Promise<void> {
    checkNames({ stream, group });
    checkOptions("the call", options);
    const request = { streamName: stream, group };
    const wasDone = { after: "GROUP_NOT_FOUND", response: {} };
    await this.#calls.call(service.deleteGroup, request, options, { wasDone });
  }
}

/** @internal */
export function toStart(start: Start): GroupStart {
  if (start === "trim-horizon") return { at: { $case: "trimHorizon", value: true } };
  if (start === "latest") return { at: { $case: "latest", value: true } };
  if (start instanceof Date && !Number.isNaN(start.getTime())) {
    return { at: { $case: "atTimestampMs", value: BigInt(Math.max(0, start.getTime())) } };
  }
  throw new InvalidRequestError(
    `${String(start)} is not a valid start position: expected "trim-horizon", "latest" or a valid Date`,
  );
}

const MEMBER_STATES: Readonly<Partial<Record<MemberState, Member["state"]>>> = {
  [MemberState.MEMBER_STATE_WORKING]: "working",
  [MemberState.MEMBER_STATE_DISCONNECTED]: "disconnected",
  [MemberState.MEMBER_STATE_LEFT]: "left",
};

const SHARD_STATES: Readonly<Partial<Record<GroupShardState, ShardProgress["state"]>>> = {
  [GroupShardState.GROUP_SHARD_STATE_READING]: "reading",
  [GroupShardState.GROUP_SHARD_STATE_FREE]: "free",
  [GroupShardState.GROUP_SHARD_STATE_WAITS_FOR_PARENTS]: "waits-for-parents",
  [GroupShardState.GROUP_SHARD_STATE_FINISHED]: "finished",
};

function toGroup(group: GroupMessage): Group {
  return {
    name: group.name,
    stream: group.streamName,
    startedAt: group.startMs === 0n ? undefined : new Date(Number(group.startMs)),
    created: new Date(Number(group.createdMs)),
    generation: Number(group.generation),
  };
}

function toMember(member: GroupMember): Member {
  return {
    name: member.name,
    state: MEMBER_STATES[member.state] ?? "unknown",
    shards: member.shards,
    node: member.nodeAddress,
    oldestUnackedMs: Number(member.oldestUnackedMs),
  };
}

/** @internal */
export function toProgress(shard: GroupShard): ShardProgress {
  return {
    shard: shard.shard,
    state: SHARD_STATES[shard.state] ?? "unknown",
    member: shard.member,
    position: shard.position || undefined,
    recordsBehind: Number(shard.recordsBehind),
    hasMoreRecords: shard.hasMoreRecords,
    millisBehind: Number(shard.millisBehind),
    millisToLoss: shard.millisToLoss === undefined ? undefined : Number(shard.millisToLoss),
    bytesBehind: Number(shard.bytesBehind),
  };
}
