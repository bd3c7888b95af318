/** Numbers as people type them, and as the page prints them. */

const SECONDS: Record<string, number> = { "": 1, s: 1, m: 60, h: 3_600, d: 86_400 };

/** Reads `170461` or `170,461`; null = it is no positive whole number. */
export function parsePositive(text: string): number | null {
  if (!/^(\d+|\d{1,3}(,\d{3})+)$/.test(text.trim())) return null;
  const amount = Number(text.replaceAll(",", ""));
  return Number.isSafeInteger(amount) && amount > 0 ? amount : null;
}

/** Reads `60`, `60s`, `5m`, `2h` or `1d` as seconds; null = it is no positive duration. */
export function parseSeconds(text: string): number | null {
  const [, digits = "", unit = ""] = /^([\d,]+) ?([smhd]?)$/.exec(text.trim()) ?? [];
  const amount = parsePositive(digits);
  return amount === null ? null : amount * (SECONDS[unit] ?? 1);
}

/** What to tell the user about a revision that was typed. */
export function revisionProblem(text: string): string | undefined {
  return text === "" || parsePositive(text) !== null ? undefined : "Type a whole number, such as 1,207.";
}
