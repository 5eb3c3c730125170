/** Pictures travel as bytes, so that the page needs no path: this makes them small enough, and fetches them. */
import type { Room, SharedFile } from "tauri-plugin-kukuri-api";

/** The most that `blob.add` takes and `blob.get` returns as bytes. */
export const PHOTO_BYTES = 750 * 1024;
const LONGEST_SIDE = 1600;
const QUALITY = 0.85;
/** A page cannot cancel a call, so each of these waits until its topic is left. */
export const MAX_AWAITED = 64;
const NOBODY_HAS_IT = ["unknown_blob", "source_changed", "transfer_stalled", "dial_timeout", "no_addresses", "refused", "offline"];

let awaited = 0;

/** Returns a picture from a member or a keeper. If nobody who has it is online, calls `onWait` and waits for one. */
export async function obtain(room: Pick<Room, "fetch">, photo: SharedFile, onWait: () => void): Promise<Uint8Array> {
  try {
    return (await room.fetch(photo)).bytes!;
  } catch (error) {
    if (awaited >= MAX_AWAITED || !NOBODY_HAS_IT.includes((error as { kind: string }).kind)) throw error;
  }
  onWait();
  awaited++;
  try {
    return (await room.fetch(photo, { wait: true })).bytes!;
  } finally {
    awaited--;
  }
}

/** Returns a JPEG. Drawing it anew also drops the place and time that a camera has recorded. */
export async function shrink(file: Blob): Promise<Uint8Array> {
  const bitmap = await createImageBitmap(file);
  const canvas = document.createElement("canvas");
  for (let scale = Math.min(1, LONGEST_SIDE / Math.max(bitmap.width, bitmap.height)); ; scale *= 0.75) {
    canvas.width = Math.ceil(bitmap.width * scale);
    canvas.height = Math.ceil(bitmap.height * scale);
    const context = canvas.getContext("2d")!;
    context.fillStyle = "white"; // JPEG has no transparency.
    context.fillRect(0, 0, canvas.width, canvas.height);
    context.drawImage(bitmap, 0, 0, canvas.width, canvas.height);
    const jpeg = await new Promise<Blob | null>((resolve) => canvas.toBlob(resolve, "image/jpeg", QUALITY));
    if (jpeg!.size <= PHOTO_BYTES) return new Uint8Array(await jpeg!.arrayBuffer());
  }
}
