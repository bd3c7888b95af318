/** A lease's id as the command line writes it. */
export function leaseName(id: string): string {
  return BigInt(id).toString(16).padStart(16, "0");
}
