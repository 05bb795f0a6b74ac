using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using System.Text;

namespace Cairn.Volumes.Transfer;

/// <summary>Reads an untrusted stream in the <see cref="RbdDiff"/> format.</summary>
internal sealed class RbdDiffReader(Stream input)
{
    private readonly byte[] _scratch = new byte[sizeof(ulong)];
    private long _position;
    private long _size;
    private byte _next;

    /// <summary>Reads the header. Call this first.</summary>
    /// <exception cref="VolumeException">The stream is corrupted. The message gives the position.</exception>
    public async Task<DiffHeader> ReadHeaderAsync(CancellationToken cancellationToken)
    {
        byte[] magic = new byte[RbdDiff.Magic.Length];
        await ReadExactlyAsync(magic, cancellationToken).NoContext();
        if (!RbdDiff.Magic.Span.SequenceEqual(magic))
        {
            throw new VolumeException(
                ErrorCode.WrongFileType,
                "the input is not a diff in the \"rbd diff v1\" format; "
                    + (
                        ForeignFormats.Describe(magic) is { } format
                            ? $"it is {format}"
                            : "import a raw image with 'cairn volume import'"
                    )
            );
        }

        (string? from, string? to, long? size) = (null, null, null);
        while (true)
        {
            _next = (await ReadExactlyAsync(1, cancellationToken).NoContext()).Span[0];
            switch (_next)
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
                    _size = size ?? throw CreateCorruptionError("the volume size is missing from the header");
                    return new DiffHeader(from, to, _size);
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
        for (; _next != RbdDiff.Tag.End; _next = (await ReadExactlyAsync(1, cancellationToken).NoContext()).Span[0])
        {
            if (_next is not (RbdDiff.Tag.Data or RbdDiff.Tag.Zero))
            {
                throw CreateCorruptionError($"unknown record type {_next}");
            }

            long offset = await ReadInt64Async(cancellationToken).NoContext();
            long length = await ReadInt64Async(cancellationToken).NoContext();
            if (offset > _size - length)
            {
                throw CreateCorruptionError(
                    $"the extent of {length} bytes at offset {offset} is beyond the volume size ({_size} bytes)"
                );
            }

            if (_next == RbdDiff.Tag.Zero)
            {
                yield return new DiffRecord(offset, length, null);
                continue;
            }

            while (length > 0)
            {
                byte[] data = new byte[Math.Min(length, TransferChunks.MaxBytes)];
                await ReadExactlyAsync(data, cancellationToken).NoContext();
                yield return new DiffRecord(offset, data.Length, data);
                (offset, length) = (offset + data.Length, length - data.Length);
            }
        }

        if (await TransferChunks.FillAsync(input, _scratch.AsMemory(0, 1), cancellationToken).NoContext() > 0)
        {
            throw CreateCorruptionError("data follows the end of the diff; import diffs one at a time");
        }
    }

    private async Task<string> ReadSnapshotNameAsync(CancellationToken cancellationToken)
    {
        uint length = BinaryPrimitives.ReadUInt32LittleEndian(
            (await ReadExactlyAsync(sizeof(uint), cancellationToken).NoContext()).Span
        );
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
        ulong number = BinaryPrimitives.ReadUInt64LittleEndian(
            (await ReadExactlyAsync(sizeof(ulong), cancellationToken).NoContext()).Span
        );
        return number <= long.MaxValue
            ? (long)number
            : throw CreateCorruptionError($"offset or size {number} is out of range");
    }

    private async Task<ReadOnlyMemory<byte>> ReadExactlyAsync(int bytes, CancellationToken cancellationToken)
    {
        await ReadExactlyAsync(_scratch.AsMemory(0, bytes), cancellationToken).NoContext();
        return _scratch.AsMemory(0, bytes);
    }

    private async Task ReadExactlyAsync(Memory<byte> bytes, CancellationToken cancellationToken)
    {
        int read = await TransferChunks.FillAsync(input, bytes, cancellationToken).NoContext();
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
