import type { Role, User } from "../api/access";
import { isAllowed, type Access, type KeyRange } from "./ranges";

export interface Verdict {
  isAllowed: boolean;
  /** Why, for people. */
  reason: string;
}

/** What may this user do with these keys? The node decides by the same rules. */
export function verdictFor(user: User, roles: Role[], access: Access, keys: KeyRange): Verdict {
  if (!user.active) return { isAllowed: false, reason: `${user.name} is disabled` };
  if (user.roles.includes("root")) return { isAllowed: true, reason: "the role root has all permissions" };
  const own = roles.filter(({ name }) => user.roles.includes(name));
  const single = own.find(({ permissions }) => isAllowed(permissions, access, keys));
  if (single !== undefined) return { isAllowed: true, reason: `the role ${single.name} grants it` };
  if (
    isAllowed(
      own.flatMap(({ permissions }) => permissions),
      access,
      keys,
    )
  ) {
    return {
      isAllowed: true,
      reason: `the roles ${own.map(({ name }) => name).join(" and ")} together grant it`,
    };
  }
  const others = roles
    .filter(({ permissions }) => isAllowed(permissions, access, keys))
    .map(({ name }) => name);
  const missing = user.roles.length === 0 ? `${user.name} has no role` : "none of their roles grants it";
  return {
    isAllowed: false,
    reason: others.length === 0 ? missing : `${missing}; ${others.join(" or ")} would`,
  };
}
