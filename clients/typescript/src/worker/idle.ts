/** What a worker waits for that has no shard, for the log. */

import type { GroupDescription, ShardProgress } from "../groups.js";

/** Says for each shard why this worker does not have it. */
export function reasonsOfIdleness({ members, shards }: GroupDescription): string {
  const connected = new Set(members.filter(({ state }) => state === "working").map(({ name }) => name));
  const open = shards.filter(({ state }) => state !== "finished");
  const numbers = new Map<string, number[]>();
  for (const shard of open) {
    const reason = reasonOf(shard, connected);
    numbers.set(reason, [...(numbers.get(reason) ?? []), shard.shard]);
  }
  const reasons = [...numbers].map(
    ([reason, of]) => `${of.length === 1 ? "shard" : "shards"} ${of.join(", ")}: ${reason}`,
  );
  if (open.length <= connected.size - 1) reasons.push("there are more workers than shards");
  return reasons.join("; ");
}

function reasonOf({ state, member }: ShardProgress, connected: ReadonlySet<string>): string {
  switch (state) {
    case "reading":
      if (connected.has(member)) return `read by \`${member}\``;
      return `reserved for up to 10 s for \`${member}\`, which has disconnected`;
    case "waits-for-parents":
      return "waiting until its parent shards have been processed";
    case "unknown":
      return "its leader is not responding";
    default:
      return "unassigned, and about to be assigned to a worker";
  }
}
