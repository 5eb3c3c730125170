/** Turns an invitation into a QR code. */
import { encode } from "uqr";

/** Fills version 20, whose 97 modules get three pixels each in the dialog; phones fail on finer ones. */
export const QR_CHARS = 1249;

/** The code's side in modules and its SVG path; null if the text is too long to be scanned. */
export function qr(text: string): { size: number; path: string } | null {
  if (text.length > QR_CHARS) return null;
  // Upper case takes 5.5 bits per character instead of 8, and the sidecar reads both.
  const { data, size } = encode(text.toUpperCase(), { ecc: "L", border: 3 });
  return { size, path: data.flatMap((row, y) => row.map((on, x) => (on ? `M${x} ${y}h1v1h-1z` : ""))).join("") };
}
