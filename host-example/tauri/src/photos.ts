/** Makes a chosen picture small enough to travel as bytes, so that the page needs no path. */

/** The most that `blob.add` takes and `blob.get` returns as bytes. */
export const PHOTO_BYTES = 750 * 1024;
const LONGEST_SIDE = 1600;
const QUALITY = 0.85;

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
