using System.Buffers.Binary;
using Cairn.Store.Devices;

namespace Cairn.Store.Wal;

/// <summary>Writes batches sequentially to the WAL files. Not thread-safe unless a member states otherwise.</summary>
internal sealed class WalWriter(ulong salt, int minFileBytes, WalFileManager files) : IDisposable
{
    private IBlockFile? _file;
    private long _fileBytes;
    private int _position;

    /// <summary>The maximum record size for a standard file. Any thread may read this.</summary>
    public int MaxRecordBytes => minFileBytes / 2;

    /// <summary>Whether the current file is more than half full. Any thread may read this.</summary>
    public bool IsHalfFull => Volatile.Read(ref _position) > Volatile.Read(ref _fileBytes) / 2;

    /// <summary>
    /// The location of the last batch's data blocks: the file's segment, if any, and the offset of the first block.
    /// </summary>
    public (int? Slot, int Position) BlocksLocation { get; private set; }

    /// <summary>
    /// Adds the batch to the write group. It is durable once the group has completed and <see cref="Sync"/> has
    /// returned.
    /// </summary>
    /// <returns>The number of bytes written.</returns>
    public int Write(WalBatchBuffer batch, ulong firstSequence, WriteGroup group)
    {
        int bytes = AlignedBuffer.RoundUp(batch.Length);
        if (_file is null || _position + bytes > _fileBytes)
        {
            _file?.Dispose();
            _file = files.OpenNext(firstSequence, bytes);
            _fileBytes = _file.Length;
            _position = 0;
        }

        int position = _position;
        Reserve(batch, firstSequence);
        batch.WriteTo(_file, position, group);
        return bytes;
    }

    /// <summary>
    /// Returns the location at which this batch would be written, or null if it does not fit in the current file or a
    /// ring cannot write it.
    /// </summary>
    public FileLocation? FindNextLocation(WalBatchBuffer batch)
    {
        int bytes = AlignedBuffer.RoundUp(batch.Length);
        if (_file is null || _position + bytes > _fileBytes)
        {
            return null;
        }

        return _file.FindPhysicalLocation(_position, bytes, forWrite: true);
    }

    /// <summary>
    /// Reserves the next position in the current file for the batch and fills in its header. The caller must write it
    /// there.
    /// </summary>
    /// <returns>The number of bytes to write.</returns>
    public int Reserve(WalBatchBuffer batch, ulong firstSequence)
    {
        batch.Pad();
        FillHeader(batch, firstSequence);
        BlocksLocation = (files.Current.Slot, _position + batch.BlocksOffset);

        int bytes = AlignedBuffer.RoundUp(batch.Length);
        _position += bytes;
        return bytes;
    }

    public void Sync() => _file!.Sync();

    public void Dispose() => _file?.Dispose();

    private void FillHeader(WalBatchBuffer batch, ulong firstSequence)
    {
        Span<byte> header = batch.Header;
        BinaryPrimitives.WriteUInt32LittleEndian(header[WalHeaderOffsets.Magic..], WalFormat.BatchMagic);
        BinaryPrimitives.WriteInt32LittleEndian(header[WalHeaderOffsets.Length..], batch.Length);
        BinaryPrimitives.WriteUInt32LittleEndian(header[WalHeaderOffsets.Count..], batch.Count);
        BinaryPrimitives.WriteUInt64LittleEndian(header[WalHeaderOffsets.FileNumber..], files.Current.Number);
        BinaryPrimitives.WriteUInt64LittleEndian(header[WalHeaderOffsets.FirstSequence..], firstSequence);
        BinaryPrimitives.WriteUInt64LittleEndian(header[WalHeaderOffsets.Salt..], salt);
        BinaryPrimitives.WriteInt32LittleEndian(header[WalHeaderOffsets.BlocksOffset..], batch.BlocksOffset);
        BinaryPrimitives.WriteInt32LittleEndian(header[WalHeaderOffsets.Reserved..], 0);

        // The checksum covers the other fields, so it is computed last.
        uint checksum = batch.ComputeChecksum(WalHeaderOffsets.ChecksummedStart);
        BinaryPrimitives.WriteUInt32LittleEndian(header[WalHeaderOffsets.Checksum..], checksum);
    }
}
