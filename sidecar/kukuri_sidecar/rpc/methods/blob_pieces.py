"""The RPC methods that write and read a file in pieces, for hosts that have no paths."""

from __future__ import annotations

from contextlib import closing
from functools import partial
from typing import Annotated

from msgspec import Meta

from kukuri_sidecar.common_types import MAX_BLOB_BYTES, Params, Result
from kukuri_sidecar.errors import BlobTooLarge, DiskFull, FileError, SourceChanged, UnknownBlob
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.methods.blobs import MAX_INLINE_BYTES, DraftId, HashText, read_hash
from kukuri_sidecar.rpc.registry import rpc

_Offset = Annotated[int, Meta(ge=0, le=MAX_BLOB_BYTES, description="Where the piece begins, in bytes.")]
_Size = Annotated[int, Meta(ge=0, le=MAX_BLOB_BYTES, description="Size of the whole file in bytes.")]
_Draft = Annotated[DraftId, Meta(description="The id of the draft.")]


class BlobBeginParams(Params):
    """Params of `blob.begin`."""

    size: _Size


class BlobBeginResult(Result):
    """Result of `blob.begin`."""

    draft: _Draft


class BlobWriteParams(Params):
    """Params of `blob.write`."""

    draft: _Draft
    offset: _Offset
    data_b64: Annotated[bytes, Meta(description="The piece in standard base64. 750 KiB fit into a frame.")]


class BlobWriteResult(Result):
    """Result of `blob.write`."""

    written: Annotated[int, Meta(description="How many bytes the draft has, which is the next `offset`.")]


class BlobDiscardParams(Params):
    """Params of `blob.discard`."""

    draft: _Draft


class BlobDiscardResult(Result):
    """Result of `blob.discard`."""

    discarded: Annotated[bool, Meta(description="false: the draft had already ended.")]


class BlobReadParams(Params):
    """Params of `blob.read`."""

    hash: HashText
    offset: _Offset = 0
    length: Annotated[int, Meta(ge=1, le=MAX_INLINE_BYTES, description="How many bytes to read.")] = (
        MAX_INLINE_BYTES
    )


class BlobReadResult(Result):
    """Result of `blob.read`."""

    data_b64: Annotated[bytes, Meta(description="The piece. It is shorter than `length` only at the end.")]
    size: _Size


@rpc("blob.begin", errors=(DiskFull, FileError))
async def blob_begin(call: Call, params: BlobBeginParams) -> BlobBeginResult:
    """Begin a draft: a file that `blob.write` fills, and that `blob.add` then takes in place of a path.

    The store must have room for it. A draft ends with the process, and may expire after a minute without a
    write.
    """
    transfers = call.server.node.blobs.transfers
    await transfers.loaded()
    begin = partial(transfers.thread.run, transfers.drafts.begin, params.size)
    return BlobBeginResult(await transfers.thread.with_disk_space(begin))


@rpc("blob.write", errors=(UnknownBlob, BlobTooLarge, DiskFull, FileError))
async def blob_write(call: Call, params: BlobWriteParams) -> BlobWriteResult:
    """Append a piece to a draft. Wait for the answer before you write the next one."""
    transfers = call.server.node.blobs.transfers
    written = await transfers.thread.run(transfers.drafts.write, params.draft, params.offset, params.data_b64)
    return BlobWriteResult(written)


@rpc("blob.discard")
async def blob_discard(call: Call, params: BlobDiscardParams) -> BlobDiscardResult:
    """Delete a draft that will not be added."""
    transfers = call.server.node.blobs.transfers
    return BlobDiscardResult(await transfers.thread.run(transfers.drafts.discard, params.draft))


@rpc("blob.read", errors=(UnknownBlob, SourceChanged, FileError))
async def blob_read(call: Call, params: BlobReadParams) -> BlobReadResult:
    """Return a piece of a blob that this node has added or fetched. It asks no peer.

    A private file is read from the plain copy that `blob.get` without a `path` has made.
    """
    from anyio import to_thread

    from kukuri_sidecar.rooms.blobs.files import Source, typed_errors
    from kukuri_sidecar.rooms.blobs.private_files import open_plain

    blob_hash, store = read_hash(params.hash), await call.server.node.blobs.transfers.loaded()
    if not store.audiences_of(blob_hash):
        raise UnknownBlob("this node does not have the blob: fetch it with `blob.get`", providers={})

    def opened() -> Source:
        held = store.held.get(blob_hash)
        return (
            open_plain(store, blob_hash, held.size) if held and held.is_encrypted else store.open(blob_hash)
        )

    def read() -> BlobReadResult:
        with typed_errors("read"), closing(opened()) as source:
            return BlobReadResult(source.read(params.offset, params.length), source.size)

    return await to_thread.run_sync(read)
