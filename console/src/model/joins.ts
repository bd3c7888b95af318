import type { Join } from "../api/cluster";
import { count, duration, size } from "./words";

const ENDED: Join["phase"][] = ["joined", "failed", "cancelled"];

export function hasEnded({ phase }: Join): boolean {
  return ENDED.includes(phase);
}

/** The steps in the order in which a join takes them. */
export const STEPS = [
  ["seeding", "Snapshot"],
  ["adding", "Add as learner"],
  ["catching-up", "Catch up"],
  ["promoting", "Promote"],
] as const;

/** The step at which a join is; those before it are done. -1 = it has not begun. */
export function stepOf({ phase }: Join): number {
  return STEPS.findIndex(([step]) => step === (phase === "waiting" ? "adding" : phase));
}

/** How much of the snapshot is there, from 0 to 1. */
export function shareSent({ phase, sent_bytes: sent, total_bytes: total }: Join): number {
  if (phase !== "seeding" && phase !== "expected") return 1;
  return total === 0 ? 0 : Math.min(1, sent / total);
}

/** How long the snapshot still takes, in seconds; null when nobody can say. */
function secondsLeft(join: Join): number | null {
  const { phase, sent_bytes: sent, total_bytes: total, bytes_per_second: rate } = join;
  if (phase !== "seeding" || rate === 0 || total === 0) return null;
  return (total - sent) / rate;
}

/** What happens now, for people. */
export function joinInWords(join: Join): string {
  const {
    phase,
    stage,
    sent_bytes: sent,
    total_bytes: total,
    bytes_per_second: rate,
    lag_entries: lag,
  } = join;
  const left = secondsLeft(join);
  switch (phase) {
    case "seeding": {
      const bytes = `${size(sent)} of ${size(total)}`;
      const pace = rate > 0 ? `, ${size(rate)} per second` : "";
      return `${stage}: ${bytes}${pace}${left === null ? "" : `, about ${duration(left)} left`}`;
    }
    case "waiting":
      return "It has the snapshot and is waiting to be added.";
    case "expected":
      return "It was announced and has not connected yet.";
    case "joined":
      return `It joined in ${duration(join.elapsed_ms / 1_000)}, with ${size(total)}.`;
    case "failed":
    case "cancelled":
      return join.reason ?? "No member was added.";
    default:
      return lag === null ? stage : `${count(lag, "entry", "entries")} behind the leader`;
  }
}
