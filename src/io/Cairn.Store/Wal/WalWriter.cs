using System.Buffers.Binary;
using Cairn.Store.Devices;

namespace Cairn.Store.Wal;

/// <summary>
/// Writes batches to the WAL's files, one after the other. Only one writer may use it at a time, unless a member says otherwise.
/// </summary>
internal sealed class WalWriter(ulong salt, int fileBytesMin, WalFiles files) : IDisposable
{
    private IBlockFile? _file;
    private long _fileBytes;
    private int _position;

    /// <summary>The largest record that an ordinary file is meant for. Any thread may read this.</summary>
    public int RecordBytesMax => fileBytesMin / 2;

    /// <summary>Whether the current file is more than half full. Any thread may read this.</summary>
    public bool IsHalfFull => Volatile.Read(ref _position) > Volatile.Read(ref _fileBytes) / 2;

    /// <summary>
    /// Where the last batch written has its data blocks: the segment that its file is, if it is one, and the first block's byte in it.
    /// </summary>
    public (int? Slot, int Position) BlocksAt { get; private set; }

    /// <summary>Adds the batch to the group. It is durable once the group has ended and <see cref="Sync"/> has returned.</summary>
    /// <returns>Bytes written.</returns>
    public int Write(BatchBuffer batch, ulong firstSequence, WriteGroup group)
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
        Place(batch, firstSequence);
        batch.WriteTo(_file, position, group);
        return bytes;
    }

    /// <summary>Where this batch would be written next. Null if it does not fit in the current file, or a ring can't write it.</summary>
    public FilePlace? FindNext(BatchBuffer batch)
    {
        int bytes = AlignedBuffer.RoundUp(batch.Length);
        return _position + bytes <= _fileBytes ? _file?.Find(_position, bytes, isToWrite: true) : null;
    }

    /// <summary>Gives the batch the next place in the present file, and its header. The caller has to write it there.</summary>
    /// <returns>Bytes to be written.</returns>
    public int Place(BatchBuffer batch, ulong firstSequence)
    {
        batch.Pad();
        Span<byte> header = batch.Header;
        BinaryPrimitives.WriteUInt32LittleEndian(header, WalFormat.BatchMagic);
        BinaryPrimitives.WriteInt32LittleEndian(header[8..], batch.Length);
        BinaryPrimitives.WriteUInt32LittleEndian(header[12..], batch.Count);
        BinaryPrimitives.WriteUInt64LittleEndian(header[16..], files.Current.Number);
        BinaryPrimitives.WriteUInt64LittleEndian(header[24..], firstSequence);
        BinaryPrimitives.WriteUInt64LittleEndian(header[32..], salt);
        BinaryPrimitives.WriteInt32LittleEndian(header[40..], batch.BlocksFrom);
        BinaryPrimitives.WriteInt32LittleEndian(header[44..], 0);
        BinaryPrimitives.WriteUInt32LittleEndian(header[4..], batch.SumFrom(8));
        BlocksAt = (files.Current.Slot, _position + batch.BlocksFrom);
        int bytes = AlignedBuffer.RoundUp(batch.Length);
        _position += bytes;
        return bytes;
    }

    public void Sync() => _file!.Sync();

    public void Dispose() => _file?.Dispose();
}
