using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using System.Text;
using Cairn.Volumes.Copying;

namespace Cairn.Volumes.Transfer;

/// <summary>Reads an untrusted stream in the <see cref="RbdDiff"/> format.</summary>
internal sealed class RbdDiffReader(Stream input)
{
    private readonly byte[] _scratch = new byte[sizeof(ulong)];
    private long _position;
    private long _volumeSize;

    /// <summary>The tag of the next record. The header ends with the first tag that does not belong to it.</summary>
    private byte _nextTag;

    /// <summary>Reads the header. Call this first.</summary>
    /// <exception cref="VolumeException">The stream is corrupted. The message gives the position.</exception>
    public async Task<DiffHeader> ReadHeaderAsync(CancellationToken cancellationToken)
    {
        byte[] magic = new byte[RbdDiff.Magic.Length];
        await ReadExactlyAsync(magic, cancellationToken).NoContext();
        if (!RbdDiff.Magic.Span.SequenceEqual(magic))
        {
            string? format = ForeignFormats.Describe(magic);
            string advice = format is null ? "import a raw image with 'cairn volume import'" : $"it is {format}";
            throw new VolumeException(
                ErrorCode.WrongFileType,
                $"the input is not a diff in the \"rbd diff v1\" format; {advice}"
            );
        }

        string? from = null;
        string? to = null;
        long? size = null;
        while (true)
        {
            _nextTag = await ReadTagAsync(cancellationToken).NoContext();
            switch (_nextTag)
            {
                case RbdDiff.Tag.From:
                    from = await ReadSnapshotNameAsync(cancellationToken).NoContext();
                    break;
                case RbdDiff.Tag.To:
                    to = await ReadSnapshotNameAsync(cancellationToken).NoContext();
                    break;
                case RbdDiff.Tag.Size:
                    size = await ReadInt64Async(cancellationToken).NoContext();
                    break;
                default:
                    // Any other tag ends the header, and stays in _nextTag for the reading of the records.
                    _volumeSize = size ?? throw CreateCorruptionError("the volume size is missing from the header");
                    return new DiffHeader(from, to, _volumeSize);
            }
        }
    }

    /// <summary>Reads the records in stream order, splitting large ones into chunks.</summary>
    /// <exception cref="VolumeException">
    /// The stream is corrupted or truncated. The message gives the position.
    /// </exception>
    public async IAsyncEnumerable<DiffRecord> ReadRecordsAsync(
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        // The tag of each record is read ahead: the first one together with the header.
        while (_nextTag != RbdDiff.Tag.End)
        {
            if (_nextTag is not (RbdDiff.Tag.Data or RbdDiff.Tag.Zero))
            {
                throw CreateCorruptionError($"unknown record type {_nextTag}");
            }

            (long offset, long length) = await ReadExtentAsync(cancellationToken).NoContext();
            if (_nextTag == RbdDiff.Tag.Zero)
            {
                yield return new DiffRecord(offset, length, Data: null);
            }
            else
            {
                while (length > 0)
                {
                    byte[] data = new byte[Math.Min(length, ExtentBatch.MaxExtentBytes)];
                    await ReadExactlyAsync(data, cancellationToken).NoContext();
                    yield return new DiffRecord(offset, data.Length, data);
                    offset += data.Length;
                    length -= data.Length;
                }
            }

            _nextTag = await ReadTagAsync(cancellationToken).NoContext();
        }

        // The input must end with the end tag.
        int extraBytes = await TransferInput.FillAsync(input, _scratch.AsMemory(0, 1), cancellationToken).NoContext();
        if (extraBytes > 0)
        {
            throw CreateCorruptionError("data follows the end of the diff; import diffs one at a time");
        }
    }

    private async Task<byte> ReadTagAsync(CancellationToken cancellationToken)
    {
        ReadOnlyMemory<byte> field = await ReadFieldAsync(sizeof(byte), cancellationToken).NoContext();
        return field.Span[0];
    }

    /// <summary>Reads the offset and length of a record, and checks that they are within the volume.</summary>
    private async Task<(long Offset, long Length)> ReadExtentAsync(CancellationToken cancellationToken)
    {
        long offset = await ReadInt64Async(cancellationToken).NoContext();
        long length = await ReadInt64Async(cancellationToken).NoContext();
        if (offset > _volumeSize - length)
        {
            throw CreateCorruptionError(
                $"the extent of {length} bytes at offset {offset} is beyond the volume size ({_volumeSize} bytes)"
            );
        }

        return (offset, length);
    }

    private async Task<string> ReadSnapshotNameAsync(CancellationToken cancellationToken)
    {
        ReadOnlyMemory<byte> field = await ReadFieldAsync(sizeof(uint), cancellationToken).NoContext();
        uint length = BinaryPrimitives.ReadUInt32LittleEndian(field.Span);
        if (length is 0 or > RbdDiff.MaxNameBytes)
        {
            throw CreateCorruptionError($"invalid snapshot name length {length}");
        }

        byte[] name = new byte[length];
        await ReadExactlyAsync(name, cancellationToken).NoContext();
        return Encoding.UTF8.GetString(name);
    }

    private async Task<long> ReadInt64Async(CancellationToken cancellationToken)
    {
        ReadOnlyMemory<byte> field = await ReadFieldAsync(sizeof(ulong), cancellationToken).NoContext();
        ulong number = BinaryPrimitives.ReadUInt64LittleEndian(field.Span);
        if (number > long.MaxValue)
        {
            throw CreateCorruptionError($"offset or size {number} is out of range");
        }

        return (long)number;
    }

    /// <summary>Reads a field of up to eight bytes. The result is valid only until the next read.</summary>
    private async Task<ReadOnlyMemory<byte>> ReadFieldAsync(int length, CancellationToken cancellationToken)
    {
        Memory<byte> field = _scratch.AsMemory(0, length);
        await ReadExactlyAsync(field, cancellationToken).NoContext();
        return field;
    }

    private async Task ReadExactlyAsync(Memory<byte> bytes, CancellationToken cancellationToken)
    {
        int read = await TransferInput.FillAsync(input, bytes, cancellationToken).NoContext();
        _position += read;
        if (read < bytes.Length)
        {
            throw new VolumeException(
                ErrorCode.FileTruncated,
                $"the diff is truncated after {_position} bytes; the export or transfer was probably interrupted"
            );
        }
    }

    private VolumeException CreateCorruptionError(string reason) =>
        new(ErrorCode.FileCorrupt, $"the diff is corrupt near byte {_position}: {reason}");
}
