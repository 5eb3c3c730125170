import { type SharedFile, userMessage } from "kukuri-sidecar/page";
import { useFileUrl } from "kukuri-sidecar/react";
import { useState } from "react";

import type { Group } from "../model";

const PICTURE_NAME = /\.(apng|avif|bmp|gif|heic|jpe?g|png|webp)$/i;

type Props = { room: Group; file: SharedFile; tabIndex: number };

/** A picture is shown. Any other file is a download, and so is a picture that cannot be read. */
export function Attachment({ room, file, tabIndex }: Props) {
  const { data: url, error } = useFileUrl(room, file);
  const [isBroken, setBroken] = useState(false);
  const isPicture = file.type?.startsWith("image/") || PICTURE_NAME.test(file.name);

  if (error) return <p className="placeholder hint">{userMessage(error)}</p>;
  if (!url)
    return <p className="placeholder hint">Fetching {isPicture ? "a picture" : "a file"}…</p>;
  if (isPicture && !isBroken) {
    return <img className="picture" src={url} alt={file.name} onError={() => setBroken(true)} />;
  }
  return (
    <a className="bubble" href={url} download={file.name} tabIndex={tabIndex}>
      Download {file.name}
    </a>
  );
}
